//! The body of a request, as the standard input of a CGI program.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use async_trait::async_trait;
use bytes::Bytes;
use http_body::Body as HttpBody;
use onrush_invoke::Body;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, ReadBuf};
use wasmtime_wasi::{
    cli::{IsTerminal, StdinStream},
    p2::{InputStream, Pollable, StreamError, StreamResult},
};

/// Clones share the position.
#[derive(Clone)]
pub(super) struct CgiStdin(Arc<Mutex<BodyReader>>);

struct BodyReader {
    /// `None` once it has ended.
    body: Option<Body>,
    /// Received, but not read yet.
    buffered: Bytes,
    /// Why the body is incomplete; reported once.
    error: Option<String>,
}

impl CgiStdin {
    pub(super) fn new(body: Body) -> Self {
        Self(Arc::new(Mutex::new(BodyReader { body: Some(body), buffered: Bytes::new(), error: None })))
    }
}

impl BodyReader {
    /// Ready when there are bytes to read, or the body has ended.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.buffered.is_empty() {
            let Some(body) = &mut self.body else { break };
            match ready!(Pin::new(body).poll_frame(cx)) {
                Some(Ok(frame)) => self.buffered = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => {
                    self.error = Some(error.message);
                    self.body = None;
                }
                None => self.body = None,
            }
        }
        Poll::Ready(())
    }

    /// Returns up to `size` bytes; none at the end.
    fn take_bytes(&mut self, size: usize) -> Result<Bytes, String> {
        let bytes = self.buffered.split_to(size.min(self.buffered.len()));
        self.error.take().map_or(Ok(bytes), Err)
    }
}

impl IsTerminal for CgiStdin {
    fn is_terminal(&self) -> bool {
        false
    }
}

impl StdinStream for CgiStdin {
    fn async_stream(&self) -> Box<dyn AsyncRead + Send + Sync> {
        Box::new(self.clone())
    }

    fn p2_stream(&self) -> Box<dyn InputStream> {
        Box::new(self.clone())
    }
}

impl InputStream for CgiStdin {
    fn read(&mut self, size: usize) -> StreamResult<Bytes> {
        let mut reader = self.0.lock();
        if reader.poll_fill(&mut Context::from_waker(Waker::noop())).is_pending() {
            return Ok(Bytes::new());
        }
        let failed = |reason| StreamError::LastOperationFailed(wasmtime::Error::msg(reason));
        let bytes = reader.take_bytes(size).map_err(failed)?;
        if bytes.is_empty() && size > 0 { Err(StreamError::Closed) } else { Ok(bytes) }
    }
}

#[async_trait]
impl Pollable for CgiStdin {
    async fn ready(&mut self) {
        poll_fn(|cx| self.0.lock().poll_fill(cx)).await;
    }
}

impl AsyncRead for CgiStdin {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut reader = self.0.lock();
        ready!(reader.poll_fill(cx));
        buffer.put_slice(&reader.take_bytes(buffer.remaining()).map_err(io::Error::other)?);
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn all_handles_share_one_position() {
        let stdin = CgiStdin::new(Body::stream(Body::from("request")));
        let mut first = stdin.p2_stream();
        let mut second = stdin.clone();
        assert_eq!(first.blocking_read(3).await.unwrap(), "req");
        let mut rest = String::new();
        second.read_to_string(&mut rest).await.unwrap();
        assert_eq!(rest, "uest");
        assert_matches!(first.blocking_read(3).await, Err(StreamError::Closed));
    }
}
