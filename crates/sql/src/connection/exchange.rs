//! One request on one connection. Its statements, its commit and the reset of the session are one pipeline, so locks
//! are not held across a round trip, and the server responds once.

mod lists; // the exception: statements with lists

use std::{borrow::Cow, io};

use bytes::{BufMut as _, Bytes, BytesMut};
use onrush_types::Code;
use postgres_protocol::message::{backend::Message, frontend};
use tokio::time::Instant;

use super::{Connection, MessageStream};
use crate::{MAX_BYTES, Parameter, SqlError, SqlRequest, Statement, parameter::ListFormat, result_json::ResultWriter};

/// The status of a session outside of a transaction.
const IDLE: u8 = b'I';

const RESET: &str = "DISCARD ALL";

/// What the server has answered so far. It outlives [`Self::run`], which may be interrupted at any point.
pub(crate) struct Exchange<'a> {
    request: &'a SqlRequest,
    results: ResultWriter<'a>,
    /// The first error. After it, the server skips the rest of the pipeline.
    error: Option<SqlError>,
    has_answered: bool,
    /// The statements of the pipeline that the server has finished, including `BEGIN`.
    finished: usize,
    is_committed: bool,
    is_reset: bool,
}

impl<'a> Exchange<'a> {
    pub(crate) fn new(request: &'a SqlRequest) -> Self {
        let results = ResultWriter::new(request);
        Self { request, results, error: None, has_answered: false, finished: 0, is_committed: false, is_reset: false }
    }

    /// Returns whether the session is as new.
    pub(crate) async fn run(&mut self, connection: &mut Connection) -> bool {
        connection.is_running = true;
        let status = match self.run_request(&mut connection.stream).await {
            Ok(status) => status,
            Err(error) => {
                self.error.get_or_insert(error);
                return false;
            }
        };

        let is_reset = self.is_reset || reset(&mut connection.stream, status).await.is_ok();
        connection.is_running = false;
        connection.used_at = Instant::now();
        connection.stream.shrink_buffers();
        is_reset
    }

    /// An error after the commit concerns only the session.
    pub(crate) fn into_outcome(self) -> Result<Bytes, SqlError> {
        match self.error {
            _ if self.is_committed => Ok(self.results.finish()),
            Some(error) => Err(error),
            None => Err(unknown_outcome("the server did not confirm the cancellation before the deadline")),
        }
    }

    /// Returns the status of the session.
    async fn run_request(&mut self, stream: &mut MessageStream) -> Result<u8, SqlError> {
        self.write_statements(stream).await?;
        if self.error.is_none() {
            write_end(self.request, &mut stream.outgoing)?;
        }
        frontend::sync(&mut stream.outgoing);
        let status = self.read_until_ready(stream).await?;
        let Some(script) = self.request.script().filter(|_| self.error.is_none()) else { return Ok(status) };

        // Not in the pipeline, which takes only single statements.
        frontend::query(script, &mut stream.outgoing)?;
        let status = self.read_until_ready(stream).await?;
        if self.error.is_some() {
            return Ok(status);
        }
        frontend::query("COMMIT", &mut stream.outgoing)?;
        let status = self.read_until_ready(stream).await?;
        self.is_committed = self.error.is_none();
        Ok(status)
    }

    /// Stops at the first error that it learns of.
    async fn write_statements(&mut self, stream: &mut MessageStream) -> Result<(), SqlError> {
        let request = self.request;
        if let Some(transaction) = &request.transaction {
            write_command(&transaction.begin, &mut stream.outgoing)?;
        }
        for statement in &request.statements {
            let mut formats = Vec::new();
            if statement.parameters.iter().any(Parameter::is_list) {
                // Boxed, because it would enlarge the future of all requests.
                formats = Box::pin(self.find_list_formats(statement, stream)).await?;
            }
            if self.error.is_some() {
                break;
            }
            write_statement(statement, &formats, &mut stream.outgoing)?;
        }
        Ok(())
    }

    /// Returns the status of the session.
    async fn read_until_ready(&mut self, stream: &mut MessageStream) -> Result<u8, SqlError> {
        loop {
            match stream.receive().await.map_err(describe_read_error)? {
                Message::ReadyForQuery(body) => return Ok(body.status()),
                message => self.record(message)?,
            }
        }
    }

    fn record(&mut self, message: Message) -> Result<(), SqlError> {
        match message {
            Message::ErrorResponse(body) => self.record_error(SqlError::from_server(&body))?,
            Message::CopyInResponse(_) | Message::CopyOutResponse(_) => {
                let may_have_committed = matches!(message, Message::CopyOutResponse(_));
                let error = SqlError::bad_request("COPY with STDIN or STDOUT is not supported: use INSERT or SELECT");
                return Err(SqlError { may_have_committed, ..error });
            }
            _ => self.record_progress(&message).map_err(describe_read_error)?,
        }
        self.has_answered = true;
        Ok(())
    }

    fn record_progress(&mut self, message: &Message) -> io::Result<()> {
        let statements = self.request.statements.len();
        let first = usize::from(self.request.transaction.is_some());
        if (first..first + statements).contains(&self.finished) {
            self.record_result(message)?;
        }
        if matches!(message, Message::CommandComplete(_) | Message::EmptyQueryResponse) {
            self.finished += 1;
        }
        if self.request.script().is_none() {
            // Each pipeline has one BEGIN, and ends with COMMIT and the reset.
            self.is_committed = self.finished >= statements + 2;
            self.is_reset = self.finished == statements + 3;
        }
        Ok(())
    }

    fn record_result(&mut self, message: &Message) -> io::Result<()> {
        match message {
            Message::RowDescription(description) => self.results.start_result(Some(description))?,
            Message::NoData => self.results.start_result(None)?,
            Message::DataRow(row) => self.results.write_row(row)?,
            Message::CommandComplete(body) => self.results.finish_result(body.tag()?),
            Message::EmptyQueryResponse => self.results.finish_result(""),
            _ => {}
        }
        if self.results.len() > MAX_BYTES { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(()) }
    }

    /// Fails if the error ends the session.
    fn record_error(&mut self, error: SqlError) -> Result<(), SqlError> {
        if error.field("severity") == Some("ERROR") {
            self.error.get_or_insert(error);
            return Ok(());
        }
        // The server flushes what it has answered before it ends a session. A pooler's own errors prove nothing.
        let was_idle = !self.has_answered && matches!(error.sqlstate(), Some("57P01" | "57P05"));
        if was_idle {
            return Err(error);
        }
        let cause = format!("{} ({})", error.message, error.sqlstate().unwrap_or_default());
        Err(SqlError { fields: error.fields, ..unknown_outcome(&cause) })
    }
}

/// For a session in which the pipeline has not reached its own reset.
async fn reset(stream: &mut MessageStream, status: u8) -> io::Result<()> {
    if status != IDLE {
        write_command("ROLLBACK", &mut stream.outgoing)?;
    }
    write_command(RESET, &mut stream.outgoing)?;
    frontend::sync(&mut stream.outgoing);
    loop {
        match stream.receive().await? {
            Message::ReadyForQuery(_) => return Ok(()),
            Message::ErrorResponse(_) => return Err(io::Error::other("the reset failed")),
            _ => {}
        }
    }
}

/// The commit and the reset.
fn write_end(request: &SqlRequest, buffer: &mut BytesMut) -> io::Result<()> {
    if request.transaction.is_none() {
        // The reset must follow a COMMIT. This takes over the statement's implicit transaction; before the statement,
        // it would forbid VACUUM and the like.
        write_command("BEGIN", buffer)?;
    }
    if request.script().is_none() {
        write_command("COMMIT", buffer)?;
        write_command(RESET, buffer)?;
    }
    Ok(())
}

/// A statement without parameters and rows.
fn write_command(text: &str, buffer: &mut BytesMut) -> io::Result<()> {
    write_portal(text, &[], buffer)?;
    frontend::execute("", 0, buffer)
}

fn write_statement(statement: &Statement, formats: &[ListFormat], buffer: &mut BytesMut) -> Result<(), SqlError> {
    let parameters = statement.parameters.iter().enumerate();
    let texts = parameters.map(|(index, parameter)| parameter.encode(formats.get(index).copied().unwrap_or_default()));
    write_portal(&statement.text, &texts.collect::<Result<Vec<_>, _>>()?, buffer)?;
    frontend::describe(b'P', "", buffer)?;
    Ok(frontend::execute("", 0, buffer)?)
}

/// Uses the unnamed statement and portal, and the text format in both directions.
fn write_portal(text: &str, parameters: &[Option<Cow<'_, str>>], buffer: &mut BytesMut) -> io::Result<()> {
    frontend::parse("", text, [], buffer)?;
    let write_value = |value: &Option<Cow<'_, str>>, buffer: &mut BytesMut| {
        let Some(text) = value else { return Ok(postgres_protocol::IsNull::Yes) };
        buffer.put_slice(text.as_bytes());
        Ok(postgres_protocol::IsNull::No)
    };
    let bound = frontend::bind("", "", [], parameters, write_value, [], buffer);
    bound.map_err(|_| io::Error::other("the parameters cannot be encoded"))
}

fn describe_read_error(error: io::Error) -> SqlError {
    if error.kind() != io::ErrorKind::FileTooLarge {
        return unknown_outcome(&error.to_string());
    }
    let message = format!("the result is larger than {} MiB: select fewer rows or columns", MAX_BYTES >> 20);
    SqlError { may_have_committed: true, ..SqlError::new(Code::TooLarge, message) }
}

fn unknown_outcome(cause: &str) -> SqlError {
    SqlError::new(Code::OutcomeUnknown, format!("{cause}; the request may have been committed"))
}
