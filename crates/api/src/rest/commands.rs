//! One-off commands in the sandbox of a function.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, BodyDataStream},
    extract::{Request, State},
    response::{IntoResponse as _, Response},
};
use bytes::{Bytes, BytesMut};
use futures::{Stream, StreamExt as _, stream};
use http::header::CONTENT_TYPE;
use onrush_runtime::{CommandEvent, CommandHandle, CommandIo, CommandLine, CommandSpec, Terminal};
use onrush_types::Code;
use tokio::{sync::mpsc, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{
    endpoint::endpoints,
    input::{DOCUMENT_TIMEOUT, PathParams, parse_document},
    openapi::schemas::Errors,
};
use crate::{
    Api, ApiError, Operation,
    operations::{COMMAND_TIMEOUT, KEEP_ALIVE_INTERVAL},
    parse,
    views::{CommandEventView, CommandView, TerminalView},
};

endpoints! {
    run_command => RunCommand,
}

/// Maximum length of the document, which is Linux's limit for one argument.
const MAX_DOCUMENT_BYTES: usize = 128 << 10;

const MAX_TIMEOUT: Duration = Duration::from_hours(24);

/// Runs a command in the sandbox of a program's newest version, with its environment and secrets.
///
/// The first line of the body is the document, and the rest is the command's standard input. The response has one JSON
/// document per line. The command waits for other commands of the function, and is stopped if the client disconnects.
#[utoipa::path(
    post, path = "/v1/namespaces/{namespace}/functions/{name}/run",
    request_body = CommandView,
    responses(
        (status = 200, body = CommandEventView, content_type = "application/x-ndjson"),
        Errors<400, 404, 409, 413, 500, 502, 503, 504>,
    ),
)]
async fn run_command(
    State(api): State<Arc<Api>>,
    PathParams((namespace, name)): PathParams<(String, String)>,
    request: Request,
) -> Result<Response, ApiError> {
    let name = parse::function_name(&namespace, &name)?;
    api.allow_command(&name)?;
    let mut body = request.into_body().into_data_stream();
    let late = |_| ApiError::bad_request(format!("the first line was not complete within {DOCUMENT_TIMEOUT:?}"));
    let (line, rest) = timeout(DOCUMENT_TIMEOUT, read_first_line(&mut body)).await.map_err(late)??;
    let command = parse_command(&line)?;

    let namespace = name.namespace.clone();
    let (io, CommandHandle { input, mut events, stop }) = CommandIo::channel();
    let outcome = api.start_command(name, command, io)?;
    // An error before the first event is the status of the response.
    let Some(first) = events.recv().await else {
        return Err(outcome.await.err().unwrap_or_else(|| ApiError::new(Code::Internal, "the command never started")));
    };
    tokio::spawn(copy_input(rest, body, input, stop));

    let end = stream::once(async move { outcome.await.map_or_else(|error| describe_error(&error), describe_exit) });
    let lines = stream::iter([CommandEventView::from(first)]).chain(follow(events)).chain(end);
    let lines = api.stream_while_allowed(lines, Some(&namespace), Operation::RunCommand).map(|line| {
        let mut text = serde_json::to_vec(&line.unwrap_or_else(|error| describe_error(&error)))?;
        text.push(b'\n');
        Ok::<_, serde_json::Error>(Bytes::from(text))
    });
    Ok(([(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(lines)).into_response())
}

/// Returns the line, and what has arrived after it.
async fn read_first_line(body: &mut BodyDataStream) -> Result<(BytesMut, Bytes), ApiError> {
    let mut line = BytesMut::new();
    while let Some(chunk) = body.next().await {
        let chunk = chunk.map_err(|error| ApiError::bad_request(format!("the body broke off: {error}")))?;
        let end = chunk.iter().position(|byte| *byte == b'\n');
        line.extend_from_slice(&chunk[..end.unwrap_or(chunk.len())]);
        if line.len() > MAX_DOCUMENT_BYTES {
            return Err(ApiError::new(Code::TooLarge, "the command is longer than 128KiB; pass data as its input"));
        }
        if let Some(end) = end {
            return Ok((line, chunk.slice(end + 1..)));
        }
    }
    Ok((line, Bytes::new()))
}

fn parse_command(line: &[u8]) -> Result<CommandSpec, ApiError> {
    let CommandView { command, timeout, terminal } = parse_document(line)
        .map_err(|why| ApiError::bad_request(format!("document, which must be the first line of the body: {why}")))?;
    if command.first().is_none_or(String::is_empty) || command.iter().any(|word| word.contains('\0')) {
        return Err(ApiError::bad_request("command: expected a program and its arguments, without NUL"));
    }
    let timeout = timeout.unwrap_or(COMMAND_TIMEOUT);
    if !(Duration::from_millis(1)..=MAX_TIMEOUT).contains(&timeout) {
        return Err(ApiError::bad_request("timeout: must be between 1ms and 24h"));
    }
    let terminal = terminal.map(|TerminalView { term, rows, columns }| Terminal { term, rows, columns });
    Ok(CommandSpec { line: CommandLine::Run(command), terminal, timeout })
}

/// Ends with the body or the command.
async fn copy_input(first: Bytes, body: BodyDataStream, input: mpsc::Sender<Bytes>, stop: CancellationToken) {
    let mut chunks = stream::iter([Ok(first)]).chain(body);
    let copy = async {
        while let Some(chunk) = chunks.next().await {
            let Ok(chunk) = chunk else {
                // The input stays open, or the command would take a part of it for the whole.
                stop.cancel();
                return input.closed().await;
            };
            if input.send(chunk).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = copy => {}
        () = input.closed() => {}
    }
}

fn follow(events: mpsc::Receiver<CommandEvent>) -> impl Stream<Item = CommandEventView> + Send {
    stream::unfold(events, |mut events| async move {
        let line = match timeout(KEEP_ALIVE_INTERVAL, events.recv()).await {
            Ok(event) => CommandEventView::from(event?),
            Err(_) => CommandEventView::default(),
        };
        Some((line, events))
    })
}

fn describe_exit(code: u8) -> CommandEventView {
    CommandEventView { exit_code: Some(code), ..CommandEventView::default() }
}

fn describe_error(error: &ApiError) -> CommandEventView {
    let code = Some(error.code.name().to_owned());
    CommandEventView { code, message: Some(error.message.clone()), ..CommandEventView::default() }
}
