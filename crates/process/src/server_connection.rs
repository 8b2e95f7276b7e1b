//! A connection to a program's HTTP server, on which the server can reply before it has read the request.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

/// A connection whose reads do not fail because of the request.
///
/// A server that refuses an upload often closes the connection without reading it. The system then reports errors,
/// although the reply is there to be read, and an HTTP client ends with the first error. So the rest of such a request
/// is dropped, and a reset is the end of the reply, whose head tells whether it is complete.
pub(crate) struct ServerConnection {
    stream: TcpStream,
    /// The server reads no more of the request.
    is_request_refused: bool,
}

impl ServerConnection {
    pub(crate) const fn new(stream: TcpStream) -> Self {
        Self { stream, is_request_refused: false }
    }

    /// The result of writing `length` bytes: after an error they count as written.
    fn finish_write(&mut self, written: io::Result<usize>, length: usize) -> io::Result<usize> {
        Ok(written.unwrap_or_else(|_| {
            self.is_request_refused = true;
            length
        }))
    }
}

impl AsyncRead for ServerConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(match ready!(Pin::new(&mut self.stream).poll_read(cx, buffer)) {
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Ok(()),
            read => read,
        })
    }
}

impl AsyncWrite for ServerConnection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_request_refused {
            return Poll::Ready(Ok(bytes.len()));
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes));
        Poll::Ready(self.finish_write(written, bytes.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        if self.is_request_refused {
            return Poll::Ready(Ok(length));
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices));
        Poll::Ready(self.finish_write(written, length))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    #[tokio::test]
    async fn a_reply_can_be_read_after_the_server_has_refused_the_request() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut connection = ServerConnection::new(stream);
        connection.write_all(b"request").await.unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        // Closing a connection with unread bytes resets it.
        server.readable().await.unwrap();
        server.write_all(b"reply").await.unwrap();
        drop(server);
        connection.write_all(&vec![0; 64 << 20]).await.unwrap();
        let mut reply = String::new();
        connection.read_to_string(&mut reply).await.unwrap();
        assert_eq!(reply, "reply");
    }
}
