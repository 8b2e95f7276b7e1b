//! `run`: one command in the sandbox of a function, connected to the standard streams of this process.

use std::io::{self, IsTerminal as _, Read as _};

use bytes::Bytes;
use futures::stream;
use http::header::CONTENT_TYPE;
use onrush_api::views::{CommandEventView, CommandView, TerminalView};
use onrush_client::{Body, Response};
use onrush_types::Code;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt as _},
    signal::unix::{SignalKind, signal},
    sync::mpsc,
};

use super::CommandContext;
use crate::{
    args::{OutputFormat, RunArgs},
    client::parse_function_name,
    error::CliError,
    exit::exit,
    output,
};

const CHUNK_BYTES: usize = 64 << 10;

/// The exit codes of a process that SIGPIPE or SIGTERM has ended.
const BROKEN_PIPE: u8 = 141;
const TERMINATED: u8 = 143;

pub(super) async fn run(context: &CommandContext, args: &RunArgs) -> Result<(), CliError> {
    if args.name.contains('@') {
        return Err(CliError::Usage("a command runs in the newest version: remove @ and what follows".to_owned()));
    }
    if context.format == OutputFormat::Json {
        return Err(CliError::Usage("-o json: the output of `onrush run` is the command's own".to_owned()));
    }
    let name = parse_function_name(&args.name, context.namespace.as_deref())?;
    let document = CommandView { command: args.words.clone(), timeout: args.timeout, terminal: describe_terminal() };
    let client = context.connect().await?;

    let request = http::Request::post(format!("/v1/namespaces/{}/functions/{}/run", name.namespace, name.name));
    let request = request.header(CONTENT_TYPE, "application/json").body(stream_input(output::to_json_line(&document)?));
    let request = request.map_err(|error| CliError::internal(error.to_string()))?;
    let response = client.send(request).await?;

    // The default action would leave the terminal raw.
    let mut terminate = signal(SignalKind::terminate())?;
    let outcome = tokio::select! {
        outcome = follow(response, document.terminal.is_some()) => outcome,
        _ = terminate.recv() => Ok(TERMINATED),
    };
    match outcome {
        Ok(code) => exit(code),
        // The command is stopped, so this is not a success.
        Err(CliError::OutputClosed) => exit(BROKEN_PIPE),
        Err(error) => Err(error),
    }
}

/// None unless both input and output are a terminal: a pseudo-terminal would change the bytes of a pipe.
#[allow(clippy::disallowed_methods, reason = "TERM is not a setting of a node")]
fn describe_terminal() -> Option<TerminalView> {
    let size = tcgetwinsize(io::stdout()).ok().filter(|_| io::stdin().is_terminal())?;
    let term = std::env::var("TERM").unwrap_or_else(|_| "dumb".to_owned());
    Some(TerminalView { term, rows: size.ws_row, columns: size.ws_col })
}

/// The line, and then standard input. A thread reads that, because a read cannot be cancelled.
fn stream_input(line: String) -> Body {
    let (sender, mut chunks) = mpsc::channel::<io::Result<Bytes>>(1);
    std::thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut next = Ok(Bytes::from(line + "\n"));
        while sender.blocking_send(next).is_ok() {
            next = match io::stdin().read(&mut buffer) {
                Ok(0) => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(Bytes::new()),
                read => read.map(|size| Bytes::copy_from_slice(&buffer[..size])),
            };
        }
    });
    Body::wrap_stream(stream::poll_fn(move |cx| chunks.poll_recv(cx)))
}

/// Copies the command's output, and returns its exit code.
async fn follow(mut response: Response, has_terminal: bool) -> Result<u8, CliError> {
    let mut raw_mode = None;
    let mut buffer = Vec::new();
    while let Ok(Some(chunk)) = response.chunk().await {
        buffer.extend_from_slice(&chunk);
        while let Some(end) = buffer.iter().position(|byte| *byte == b'\n') {
            let event: CommandEventView = serde_json::from_slice(&buffer[..end])
                .map_err(|error| CliError::internal(format!("the node's response is invalid: {error}")))?;
            buffer.drain(..=end);

            // Until then, Ctrl-C ends the wait.
            if event.started && has_terminal {
                raw_mode = Some(RawMode::enter()?);
            }
            write_output(tokio::io::stdout(), &event.stdout).await?;
            write_output(tokio::io::stderr(), &event.stderr).await?;
            if let Some(notice) = event.notice {
                let was_raw = raw_mode.take().is_some();
                output::print_note(format_args!("note: {notice}"));
                raw_mode = was_raw.then(RawMode::enter).transpose()?;
            }
            if let Some((code, message)) = event.code.zip(event.message) {
                return Err(CliError::new(Code::from_name(&code).unwrap_or(Code::Internal), message));
            }
            if let Some(code) = event.exit_code {
                return Ok(code);
            }
        }
    }
    let why = "the connection to the node broke. The command is stopped, and may have done a part of its work";
    Err(CliError::new(Code::OutcomeUnknown, why))
}

async fn write_output(mut stream: impl AsyncWrite + Unpin, bytes: &[u8]) -> io::Result<()> {
    if bytes.is_empty() {
        return Ok(());
    }
    stream.write_all(bytes).await?;
    stream.flush().await
}

/// Passes each key to the command's terminal, which echoes and edits. Dropping it restores this terminal.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> io::Result<Self> {
        let original = tcgetattr(io::stdin())?;
        let mut raw = original.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw)?;
        Ok(Self(original))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // Fails if the terminal is gone.
        tcsetattr(io::stdin(), OptionalActions::Drain, &self.0).ok();
    }
}
