//! One request on one connection. Its statements, its commit and the reset of the session are sent in one write, so
//! locks are never held across a round trip.

use std::io;

use bytes::{BufMut as _, Bytes, BytesMut};
use onrush_types::Code;
use postgres_protocol::message::{backend::Message, frontend};
use tokio::time::Instant;

use super::{Connection, MessageStream};
use crate::{MAX_BYTES, SqlError, SqlRequest, Statement, result_json::ResultWriter};

/// The status of a session outside of a transaction.
const IDLE: u8 = b'I';

/// What the server has answered so far. It outlives [`Self::run`], which may be interrupted at any point.
pub(crate) struct Exchange<'a> {
    request: &'a SqlRequest,
    results: ResultWriter<'a>,
    /// The first error. After it, the server skips the rest and rolls back.
    error: Option<SqlError>,
    has_answered: bool,
    /// The transaction has ended; only the reset is left.
    is_decided: bool,
}

impl<'a> Exchange<'a> {
    pub(crate) fn new(request: &'a SqlRequest) -> Self {
        Self { request, results: ResultWriter::new(request), error: None, has_answered: false, is_decided: false }
    }

    /// Returns whether the session is as new.
    pub(crate) async fn run(&mut self, connection: &mut Connection) -> bool {
        connection.is_running = true;
        if let Err(error) = self.run_request(&mut connection.stream).await {
            self.error.get_or_insert(error);
            return false;
        }
        self.is_decided = true;

        let is_reset = await_reset(&mut connection.stream).await;
        connection.is_running = false;
        connection.used_at = Instant::now();
        connection.stream.shrink_buffers();
        is_reset
    }

    pub(crate) fn into_outcome(self) -> Result<Bytes, SqlError> {
        match self.error {
            Some(error) => Err(error),
            None if self.is_decided => Ok(self.results.finish()),
            None => Err(unknown_outcome("the server did not confirm the cancellation before the deadline")),
        }
    }

    async fn run_request(&mut self, stream: &mut MessageStream) -> Result<(), SqlError> {
        let request = self.request;
        write_statements(request, &mut stream.outgoing)?;
        if request.script().is_none() {
            write_ending(request, &mut stream.outgoing)?;
        }
        let mut status = self.read_until_ready(stream, true).await?;

        if let Some(script) = request.script() {
            // Not in the pipeline: after an error, a script with its own COMMIT would still run.
            if self.error.is_none() {
                frontend::query(script, &mut stream.outgoing)?;
                self.read_until_ready(stream, false).await?;
            }
            write_ending(request, &mut stream.outgoing)?;
        }
        if request.transaction.is_some() {
            status = self.read_until_ready(stream, false).await?;
        }
        if status != IDLE {
            return Err(SqlError::bad_request("the request left a transaction open, which was rolled back"));
        }
        Ok(())
    }

    /// Returns the status of the session.
    async fn read_until_ready(&mut self, stream: &mut MessageStream, keeps_results: bool) -> Result<u8, SqlError> {
        let mut awaits_begin = self.request.transaction.is_some();
        loop {
            let message = stream.receive().await.map_err(describe_read_error)?;
            match message {
                Message::ReadyForQuery(body) => return Ok(body.status()),
                Message::ErrorResponse(body) => self.record_error(SqlError::from_server(&body))?,
                Message::CopyInResponse(_) | Message::CopyOutResponse(_) => {
                    let may_have_committed = matches!(message, Message::CopyOutResponse(_));
                    let error =
                        SqlError::bad_request("COPY with STDIN or STDOUT is not supported: use INSERT or SELECT");
                    return Err(SqlError { may_have_committed, ..error });
                }
                _ if !keeps_results => {}
                _ if awaits_begin => awaits_begin = !matches!(message, Message::CommandComplete(_)),
                _ => self.record_result(&message).map_err(describe_read_error)?,
            }
            self.has_answered = true;
        }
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

async fn await_reset(stream: &mut MessageStream) -> bool {
    loop {
        match stream.receive().await {
            Ok(Message::ReadyForQuery(_)) => return true,
            Ok(Message::ErrorResponse(_)) | Err(_) => return false,
            Ok(_) => {}
        }
    }
}

fn write_statements(request: &SqlRequest, buffer: &mut BytesMut) -> io::Result<()> {
    if let Some(transaction) = &request.transaction {
        write_statement(&Statement::plain(&transaction.begin), buffer)?;
    }
    for statement in &request.statements {
        write_statement(statement, buffer)?;
    }
    frontend::sync(buffer);
    Ok(())
}

/// Uses the unnamed statement and portal, and the text format in both directions.
fn write_statement(statement: &Statement, buffer: &mut BytesMut) -> io::Result<()> {
    frontend::parse("", &statement.text, [], buffer)?;
    let write_value = |value: &Option<String>, buffer: &mut BytesMut| {
        let Some(text) = value else { return Ok(postgres_protocol::IsNull::Yes) };
        buffer.put_slice(text.as_bytes());
        Ok(postgres_protocol::IsNull::No)
    };
    let bound = frontend::bind("", "", [], &statement.parameters, write_value, [], buffer);
    bound.map_err(|_| io::Error::other("the parameters cannot be encoded"))?;
    frontend::describe(b'P', "", buffer)?;
    frontend::execute("", 0, buffer)
}

fn write_ending(request: &SqlRequest, buffer: &mut BytesMut) -> io::Result<()> {
    if request.transaction.is_some() {
        // After an error, this rolls back.
        frontend::query("COMMIT", buffer)?;
    }
    frontend::query("DISCARD ALL", buffer)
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
