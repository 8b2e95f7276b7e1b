//! Asks a port of a program whether it speaks HTTP.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use http::StatusCode;
use onrush_sandbox::ProgramHandle;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{sleep, timeout},
};

/// How long `OPTIONS *` may go without a response before `GET /` is sent too.
const OPTIONS_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the rest of a response is read.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of bytes that are read from it.
const MAX_DRAINED_BYTES: u64 = 4 << 20;

/// The length of `HTTP/1.1 200`.
const STATUS_END: u64 = 12;

/// Whether the processes of a version survive `OPTIONS *`. Servers that parse each target as a URL may not.
#[derive(Default)]
pub(crate) struct OptionsTolerance {
    is_unanswered: AtomicBool,
    is_fatal: AtomicBool,
}

impl OptionsTolerance {
    /// Records that a process has exited before it was ready.
    pub(crate) fn record_exit(&self) {
        self.is_fatal.fetch_or(self.is_unanswered.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    pub(crate) fn is_fatal(&self) -> bool {
        self.is_fatal.load(Ordering::Relaxed)
    }
}

enum ProbeOutcome {
    Http(StatusCode),
    OtherProtocol,
    /// The connection ended without a response.
    Closed,
}

impl ProbeOutcome {
    const fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Http(status) => Some(*status),
            Self::OtherProtocol | Self::Closed => None,
        }
    }
}

/// The status of the response; none if the port does not speak HTTP. Waits as long as the port is silent.
///
/// The request is `GET ready_path` or else `OPTIONS *`, which matches no route. Some hand-written servers drop or
/// ignore that request, or crash on it, so they are asked for `/`.
pub(crate) async fn probe_http(
    program: Arc<ProgramHandle>,
    port: u16,
    ready_path: Option<String>,
    tolerance: Arc<OptionsTolerance>,
) -> Option<StatusCode> {
    if let Some(path) = ready_path {
        return send(&program, port, &format!("GET {path}")).await.status();
    }
    if tolerance.is_fatal() {
        return send(&program, port, "GET /").await.status();
    }

    tolerance.is_unanswered.store(true, Ordering::Relaxed);
    let outcome = probe_with_options(&program, port).await;
    if outcome.is_some() {
        tolerance.is_unanswered.store(false, Ordering::Relaxed);
    }
    outcome
}

async fn probe_with_options(program: &ProgramHandle, port: u16) -> Option<StatusCode> {
    let mut options = std::pin::pin!(send(program, port, "OPTIONS *"));
    let is_pending = tokio::select! {
        outcome = &mut options => match outcome {
            ProbeOutcome::Closed => false,
            ProbeOutcome::Http(_) | ProbeOutcome::OtherProtocol => return outcome.status(),
        },
        () = sleep(OPTIONS_TIMEOUT) => true,
    };
    tokio::select! {
        ProbeOutcome::Http(status) = options, if is_pending => Some(status),
        outcome = send(program, port, "GET /") => outcome.status(),
    }
}

async fn send(program: &ProgramHandle, port: u16, method_and_target: &str) -> ProbeOutcome {
    let Ok(mut connection) = program.connect(port).await else { return ProbeOutcome::Closed };
    let request = format!("{method_and_target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
    // A server may have responded and closed the connection already.
    connection.write_all(request.as_bytes()).await.ok();

    let mut start = Vec::new();
    (&mut connection).take(STATUS_END).read_to_end(&mut start).await.ok();
    if start.is_empty() {
        return ProbeOutcome::Closed;
    }
    let code = start.strip_prefix(b"HTTP/").and_then(|rest| rest.get("1.1 ".len()..));
    let Some(Ok(status)) = code.map(StatusCode::from_bytes) else { return ProbeOutcome::OtherProtocol };
    tokio::spawn(timeout(DRAIN_TIMEOUT, drain(connection)));
    ProbeOutcome::Http(status)
}

/// Closing a connection with unread bytes resets it, which servers log as an error.
async fn drain(mut connection: TcpStream) {
    // Frees a server with one thread that waits for a further request.
    connection.shutdown().await.ok();
    tokio::io::copy(&mut connection.take(MAX_DRAINED_BYTES), &mut tokio::io::sink()).await.ok();
}
