//! One request on one connection. Its statements, its commit and the reset of the session are one pipeline, so locks
//! are not held across a round trip, and the server responds once.

mod lists; // the exception: statements with lists

use std::{borrow::Cow, io};

use bytes::{BufMut as _, Bytes, BytesMut};
use onrush_types::Code;
use postgres_protocol::message::{backend::Message, frontend};
use tokio::time::Instant;

use super::{Connection, MessageStream};
use crate::{
    MAX_BYTES, Parameter, SqlError, SqlRequest, Statement, error::FAILED_STATEMENT, parameter::ListFormat,
    result_json::ResultWriter,
};

/// The status of a session outside of a transaction.
const IDLE: u8 = b'I';

pub(super) const RESET: &str = "DISCARD ALL";

/// Releases the locks of a transaction whose node has vanished between two round trips, also behind a pooler.
const IDLE_LIMIT: &str = "SET LOCAL idle_in_transaction_session_timeout = '10s'";

/// What the server has answered so far. It outlives [`Self::run`], which may be interrupted at any point.
pub(crate) struct Exchange<'a> {
    request: &'a SqlRequest,
    results: ResultWriter<'a>,
    /// The first error. After it, the server skips the rest of the pipeline.
    error: Option<SqlError>,
    has_answered: bool,
    /// The statements of the pipeline that the server has finished, including the leading ones.
    finished: usize,
    /// The statements that precede the request's own, such as `BEGIN`.
    leading: usize,
    /// The value of `finished` at which the request is committed. The reset follows.
    commit_at: usize,
    is_committed: bool,
    is_reset: bool,
}

impl<'a> Exchange<'a> {
    pub(crate) fn new(request: &'a SqlRequest) -> Self {
        let results = ResultWriter::new(request);
        Self {
            request,
            results,
            error: None,
            has_answered: false,
            finished: 0,
            leading: 0,
            commit_at: usize::MAX,
            is_committed: false,
            is_reset: false,
        }
    }

    /// Returns whether the session is as new.
    pub(crate) async fn run(&mut self, connection: &mut Connection) -> bool {
        connection.is_running = true;
        let status = match self.run_request(&mut connection.stream, connection.pooler_reset).await {
            Ok(status) => status,
            Err(error) => {
                self.error.get_or_insert(error);
                return false;
            }
        };

        let is_reset = self.is_reset || reset(&mut connection.stream, status).await.unwrap_or(false);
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
    async fn run_request(&mut self, stream: &mut MessageStream, pooler_reset: &[&str]) -> Result<u8, SqlError> {
        let request = self.request;
        let begin = request.transaction.as_ref().map(|transaction| transaction.begin.as_str());
        for command in pooler_reset.iter().copied().chain(begin).chain(request.has_round_trips().then_some(IDLE_LIMIT))
        {
            write_command(command, &mut stream.outgoing)?;
            self.leading += 1;
        }
        self.write_statements(stream).await?;
        let mut written = self.leading + request.statements.len();

        if let Some(script) = request.script() {
            let mut status = self.synchronize(stream).await?;
            if self.error.is_none() {
                // Not in the pipeline, which takes only single statements.
                frontend::query(script, &mut stream.outgoing)?;
                status = self.read_until_ready(stream).await?;
            }
            if self.error.is_some() {
                return Ok(status);
            }
            written = self.finished;
        }
        if self.error.is_none() {
            self.write_end(written, &mut stream.outgoing)?;
        }
        if pooler_reset.is_empty() || begin.is_some() {
            return self.synchronize(stream).await;
        }

        // After an error outside of a transaction, a pooler gives the session away, unless a reset is under way.
        frontend::sync(&mut stream.outgoing);
        write_command(RESET, &mut stream.outgoing)?;
        self.synchronize(stream).await?;
        let (status, is_reset) = read_reset(stream).await.map_err(describe_read_error)?;
        self.is_reset = is_reset;
        Ok(status)
    }

    /// The commit and the reset, after this many statements.
    fn write_end(&mut self, written: usize, buffer: &mut BytesMut) -> io::Result<()> {
        self.commit_at = written + 1;
        if self.request.transaction.is_none() {
            // The reset must follow a COMMIT. This takes over the statement's implicit transaction; before the
            // statement, it would forbid VACUUM and the like.
            write_command("BEGIN", buffer)?;
            self.commit_at += 1;
        }
        write_command("COMMIT", buffer)?;
        write_command(RESET, buffer)
    }

    /// Ends a part of the pipeline. Returns the status of the session.
    async fn synchronize(&mut self, stream: &mut MessageStream) -> Result<u8, SqlError> {
        frontend::sync(&mut stream.outgoing);
        self.read_until_ready(stream).await
    }

    /// Stops at the first error that it learns of.
    async fn write_statements(&mut self, stream: &mut MessageStream) -> Result<(), SqlError> {
        let request = self.request;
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
        if (self.leading..self.leading + self.request.statements.len()).contains(&self.finished) {
            self.record_result(message)?;
        }
        if matches!(message, Message::CommandComplete(_) | Message::EmptyQueryResponse) {
            self.finished += 1;
        }
        self.is_committed = self.finished >= self.commit_at;
        self.is_reset = self.finished > self.commit_at;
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
    fn record_error(&mut self, mut error: SqlError) -> Result<(), SqlError> {
        if error.field("severity") == Some("ERROR") {
            if self.request.is_session() {
                let index = self.finished.saturating_sub(self.leading);
                error.fields.insert(FAILED_STATEMENT.to_owned(), index.to_string());
            }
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

/// For a session in which the pipeline has not reached its own reset. Returns whether it has succeeded.
async fn reset(stream: &mut MessageStream, status: u8) -> io::Result<bool> {
    if status != IDLE {
        write_command("ROLLBACK", &mut stream.outgoing)?;
    }
    write_command(RESET, &mut stream.outgoing)?;
    frontend::sync(&mut stream.outgoing);
    Ok(read_reset(stream).await?.1)
}

/// Returns the status of the session, and whether the reset has succeeded.
async fn read_reset(stream: &mut MessageStream) -> io::Result<(u8, bool)> {
    let mut is_reset = true;
    loop {
        match stream.receive().await? {
            Message::ReadyForQuery(body) => return Ok((body.status(), is_reset)),
            Message::ErrorResponse(_) => is_reset = false,
            _ => {}
        }
    }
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
