//! The standard output of a CGI program, as a reply: the head is sent as soon as it is complete, the body as it is
//! written.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use async_trait::async_trait;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame};
use http_body_util::BodyExt;
use parking_lot::Mutex;
use tokio::io::AsyncWrite;
use wasmtime_wasi::{
    cli::{IsTerminal, StdoutStream},
    p2::{OutputStream, Pollable, StreamError, StreamResult},
};
use wasmtime_wasi_http::Error as HttpError;

use super::response_head::{HeadSearch, find_head_end, parse_head};
use crate::{Config, instance::ReplySlot};

/// How many handles may fill the same buffer at once, after each has checked it. A guest that writes without checking
/// is stopped there.
const MAX_WRITERS: usize = 8;

/// Clones write to the same reply, and so does the [`CgiBody`] that reads it.
#[derive(Clone)]
pub(super) struct CgiStdout(Arc<Mutex<StdoutState>>);

struct StdoutState {
    /// `None` once the empty line was written.
    head: Option<UnfinishedHead>,
    /// Parts of the body that were not read yet.
    buffered: VecDeque<Bytes>,
    buffered_bytes: usize,
    /// Size of the buffer, and of a single write, in bytes.
    max_buffered: usize,
    max_head: usize,
    outcome: Option<Result<(), String>>,
    reader: Option<Waker>,
    writers: Vec<Waker>,
}

/// The output before the empty line.
struct UnfinishedHead {
    written: Vec<u8>,
    /// Where its last line begins.
    last_line: usize,
    reply: ReplySlot,
}

impl CgiStdout {
    pub(super) fn new(reply: ReplySlot, config: &Config) -> Self {
        Self(Arc::new(Mutex::new(StdoutState {
            head: Some(UnfinishedHead { written: Vec::new(), last_line: 0, reply }),
            buffered: VecDeque::new(),
            buffered_bytes: 0,
            max_buffered: config.reply_chunk.max(1),
            max_head: config.header_bytes,
            outcome: None,
            reader: None,
            writers: Vec::new(),
        })))
    }

    /// Ends the output. Only the first outcome counts.
    pub(super) fn end(&self, outcome: Result<(), String>) {
        let mut state = self.0.lock();
        if state.outcome.is_some() {
            return;
        }
        // The reason of a failure is reported by the code that ran the program.
        if let (Some(head), Ok(())) = (state.head.take(), &outcome) {
            let reason = "it ended without an empty line, above which a program writes the headers of its reply";
            head.reply.set(Err(reason.to_owned()));
        }
        state.outcome = Some(outcome);
        state.wake_all();
    }

    /// Takes output even if the buffer is full, because several handles may have seen the same free space.
    fn accept(&self, bytes: Bytes) -> StreamResult<()> {
        let mut guard = self.0.lock();
        let state = &mut *guard;
        if state.outcome.is_some() {
            return Err(StreamError::Closed);
        }
        let Some(head) = &mut state.head else {
            state.buffer(bytes);
            return Ok(());
        };
        head.written.extend_from_slice(&bytes);
        // Without a line end there is no new line to look at.
        let search = if bytes.contains(&b'\n') {
            find_head_end(&head.written, head.last_line)
        } else {
            HeadSearch::Incomplete { last_line: head.last_line }
        };
        let (head_end, body_start) = match search {
            HeadSearch::Found { head_end, body_start } => (head_end, body_start),
            HeadSearch::Incomplete { last_line } => {
                head.last_line = last_line;
                if head.written.len() > state.max_head {
                    state.refuse("its headers are too large, or there is no empty line below them".to_owned());
                }
                return Ok(());
            }
        };
        match parse_head(&head.written[..head_end]) {
            Ok(response) => {
                let body = Bytes::copy_from_slice(&head.written[body_start..]);
                let reply = head.reply.clone();
                state.head = None;
                state.buffer(body);
                drop(guard);
                reply.set(Ok(response.map(|()| CgiBody(self.clone()).boxed_unsync())));
            }
            Err(reason) => state.refuse(reason),
        }
        Ok(())
    }
}

impl StdoutState {
    fn buffer(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.buffered_bytes += bytes.len();
            self.buffered.push_back(bytes);
            self.wake_all();
        }
    }

    /// Fails the call because of an invalid head. The program may continue, but its output is discarded.
    fn refuse(&mut self, reason: String) {
        if let Some(head) = self.head.take() {
            head.reply.set(Err(reason.clone()));
        }
        self.outcome = Some(Err(reason));
    }

    fn wake_all(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        self.writers.drain(..).for_each(Waker::wake);
    }

    /// Ready when the buffer has free space, or the output has ended.
    fn poll_writable(&mut self, cx: &Context<'_>) -> Poll<()> {
        if self.buffered_bytes < self.max_buffered || self.outcome.is_some() {
            return Poll::Ready(());
        }
        if !self.writers.iter().any(|waker| waker.will_wake(cx.waker())) {
            self.writers.push(cx.waker().clone());
        }
        Poll::Pending
    }
}

impl IsTerminal for CgiStdout {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl StdoutStream for CgiStdout {
    fn async_stream(&self) -> Box<dyn AsyncWrite + Send + Sync> {
        Box::new(self.clone())
    }

    fn p2_stream(&self) -> Box<dyn OutputStream> {
        Box::new(self.clone())
    }
}

impl OutputStream for CgiStdout {
    fn write(&mut self, bytes: Bytes) -> StreamResult<()> {
        let state = self.0.lock();
        let is_too_much =
            bytes.len() > state.max_buffered || state.buffered_bytes > state.max_buffered.saturating_mul(MAX_WRITERS);
        drop(state);
        if is_too_much {
            return Err(StreamError::trap("the program wrote more than check-write allowed"));
        }
        self.accept(bytes)
    }

    fn flush(&mut self) -> StreamResult<()> {
        Ok(())
    }

    fn check_write(&mut self) -> StreamResult<usize> {
        let state = self.0.lock();
        match state.outcome {
            Some(_) => Err(StreamError::Closed),
            None if state.buffered_bytes < state.max_buffered => Ok(state.max_buffered),
            None => Ok(0),
        }
    }
}

#[async_trait]
impl Pollable for CgiStdout {
    async fn ready(&mut self) {
        poll_fn(|cx| self.0.lock().poll_writable(cx)).await;
    }
}

impl AsyncWrite for CgiStdout {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.0.lock().poll_writable(cx));
        let accepted = self.accept(Bytes::copy_from_slice(bytes));
        Poll::Ready(accepted.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// The output after the empty line.
struct CgiBody(CgiStdout);

impl HttpBody for CgiBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let mut state = self.0.0.lock();
        if let Some(bytes) = state.buffered.pop_front() {
            state.buffered_bytes -= bytes.len();
            state.writers.drain(..).for_each(Waker::wake);
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        match &state.outcome {
            Some(Ok(())) => Poll::Ready(None),
            Some(Err(reason)) => Poll::Ready(Some(Err(HttpError::InternalError(Some(reason.clone()))))),
            None => {
                state.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn stdout() -> (CgiStdout, ReplySlot) {
        let reply = ReplySlot::default();
        let config = Config { reply_chunk: 8, header_bytes: 64, ..Config::default() };
        (CgiStdout::new(reply.clone(), &config), reply)
    }

    fn write(stdout: &CgiStdout, pieces: &[&str]) {
        pieces.iter().for_each(|piece| stdout.accept(Bytes::copy_from_slice(piece.as_bytes())).unwrap());
    }

    #[tokio::test]
    async fn the_head_is_sent_before_the_program_ends_and_the_body_streams() {
        let (mut stdout, reply) = stdout();
        write(&stdout, &["content-type: te", "xt/plain\r\n", "\r", "\nfirst"]);
        let response = reply.take().unwrap().unwrap();
        assert_eq!(response.headers()["content-type"], "text/plain");
        assert_eq!(stdout.check_write().unwrap(), 8);
        write(&stdout, &["second"]);
        assert_eq!(stdout.check_write().unwrap(), 0, "the program waits for its reader");
        let mut body = response.into_body();
        for piece in ["first", "second"] {
            assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), piece);
        }
        stdout.ready().await;
        stdout.end(Ok(()));
        assert!(body.frame().await.is_none());
        assert_matches!(stdout.check_write(), Err(StreamError::Closed));
    }

    #[test]
    fn a_program_that_ignores_the_full_buffer_is_stopped() {
        let (mut stdout, _reply) = stdout();
        write(&stdout, &["status: 200\n\n"]);
        let written = (0..100).take_while(|_| stdout.write(Bytes::from_static(b"12345678")).is_ok()).count();
        assert_eq!(written, MAX_WRITERS + 1);
        assert!(stdout.write(Bytes::from_static(b"123456789")).is_err());
    }

    #[tokio::test]
    async fn the_reply_of_a_failed_program_does_not_look_complete() {
        let (stdout, reply) = stdout();
        write(&stdout, &["status: 200\n\nhalf"]);
        stdout.end(Err("trapped".to_owned()));
        stdout.end(Ok(()));
        let body = reply.take().unwrap().unwrap().into_body();
        assert!(body.collect().await.unwrap_err().to_string().contains("trapped"));
    }

    #[test]
    fn an_invalid_reply_is_explained() {
        let refusal = |pieces: &[&str]| {
            let (stdout, reply) = stdout();
            write(&stdout, pieces);
            stdout.end(Ok(()));
            reply.take().unwrap().map(drop).unwrap_err()
        };
        assert!(refusal(&["Hello\n", "\n"]).contains("\"Hello\""));
        assert!(refusal(&["content-type: text/plain\n"]).contains("without an empty line"));
        assert!(refusal(&[&"x".repeat(65)]).contains("too large"));
        let (stdout, reply) = stdout();
        stdout.end(Err("trapped".to_owned()));
        assert!(reply.take().is_none(), "the code that ran the program reports the reason");
    }
}
