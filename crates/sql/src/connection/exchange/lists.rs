//! Asks the server whether a statement takes its lists as arrays or as JSON. This interrupts the pipeline, because
//! earlier statements of a transaction can change the answer.

use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::{backend::Message, frontend};

use super::{Exchange, MessageStream, describe_read_error, write_portal};
use crate::{
    SqlError, Statement,
    parameter::ListFormat,
    value_json::{Encoding, Scalar},
};

/// One character: the delimiter of an array, or `j` for JSON. A domain has the output function of its base type.
const FORMAT_QUERY: &str = "select case when typoutput = 'pg_catalog.array_out'::regproc then typdelim::text else 'j' \
                            end from pg_catalog.pg_type where oid = $1 and typoutput in \
                            ('pg_catalog.array_out'::regproc, 'pg_catalog.json_out'::regproc, \
                            'pg_catalog.jsonb_out'::regproc)";

impl Exchange<'_> {
    /// The format for each parameter. Records an error if the server has failed, or expects a single value for a list.
    pub(super) async fn find_list_formats(
        &mut self,
        statement: &Statement,
        stream: &mut MessageStream,
    ) -> Result<Vec<ListFormat>, SqlError> {
        let mut formats = vec![ListFormat::default(); statement.parameters.len()];
        let types = self.describe(&statement.text, stream).await?;
        for (index, (parameter, type_id)) in statement.parameters.iter().zip(types).enumerate() {
            if !parameter.is_list() {
                continue;
            }
            let Some(format) = self.look_up_format(type_id, stream).await? else {
                let name = format!("${}", index + 1);
                self.error.get_or_insert(SqlError::bad_request(format!(
                    "{name} is a list, but the statement expects a single value: compare with `= any({name})`, or \
                     cast it to an array or to jsonb"
                )));
                break;
            };
            formats[index] = format;
        }
        Ok(formats)
    }

    /// The types of a statement's placeholders; none after an error.
    async fn describe(&mut self, text: &str, stream: &mut MessageStream) -> Result<Vec<u32>, SqlError> {
        frontend::parse("", text, [], &mut stream.outgoing)?;
        frontend::describe(b'S', "", &mut stream.outgoing)?;
        self.request_responses(stream);

        let mut types = None;
        while self.error.is_none() {
            match (stream.receive().await.map_err(describe_read_error)?, types.take()) {
                (Message::ParameterDescription(body), _) => {
                    types = Some(body.parameters().collect().map_err(describe_read_error)?);
                }
                (Message::RowDescription(_) | Message::NoData, Some(known)) => {
                    types = Some(known);
                    break;
                }
                (message, known) => {
                    types = known;
                    self.record(message)?;
                }
            }
        }
        self.finish_responses(stream).await?;
        Ok(types.filter(|_| self.error.is_none()).unwrap_or_default())
    }

    /// A transaction may hold locks, and only `Sync` starts the server's timer for idle transactions. Outside of one,
    /// it would let a pooler change the session.
    fn request_responses(&self, stream: &mut MessageStream) {
        match self.request.transaction {
            Some(_) => frontend::sync(&mut stream.outgoing),
            None => frontend::flush(&mut stream.outgoing),
        }
    }

    async fn finish_responses(&mut self, stream: &mut MessageStream) -> Result<(), SqlError> {
        if self.request.transaction.is_some() {
            self.read_until_ready(stream).await?;
        }
        Ok(())
    }

    /// `None` for a type that is not a list, and after an error.
    async fn look_up_format(
        &mut self,
        type_id: u32,
        stream: &mut MessageStream,
    ) -> Result<Option<ListFormat>, SqlError> {
        match Encoding::of_type(type_id) {
            Encoding::Scalar(Scalar::Json) => return Ok(Some(ListFormat::Json)),
            Encoding::Array(_) => return Ok(Some(ListFormat::default())),
            Encoding::Scalar(_) => {}
        }
        write_portal(FORMAT_QUERY, &[Some(type_id.to_string().into())], &mut stream.outgoing)?;
        frontend::execute("", 0, &mut stream.outgoing)?;
        self.request_responses(stream);

        let mut format = None;
        while self.error.is_none() {
            match stream.receive().await.map_err(describe_read_error)? {
                Message::DataRow(row) => {
                    format = row.buffer().last().map(|last| match last {
                        b'j' => ListFormat::Json,
                        _ => ListFormat::Array { delimiter: char::from(*last) },
                    });
                }
                Message::CommandComplete(_) => break,
                message => self.record(message)?,
            }
        }
        self.finish_responses(stream).await?;
        Ok(format.filter(|_| self.error.is_none()))
    }
}
