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

use crate::http_client::ServerKind;

/// A connection whose reads do not fail because of the request.
///
/// A server that refuses an upload often closes the connection without reading it. The system then reports errors,
/// although the reply is there to be read, and an HTTP client ends with the first error. So the rest of such a request
/// is dropped, and a reset is the end of the reply, whose head tells whether it is complete.
pub(crate) struct ServerConnection {
    stream: TcpStream,
    /// The server reads no more of the request.
    is_request_refused: bool,
    kind: ServerKind,
    /// Something was written since the last read, after which the system delays its acknowledgements.
    is_reply_due: bool,
}

impl ServerConnection {
    pub(crate) const fn new(stream: TcpStream, kind: ServerKind) -> Self {
        Self { stream, is_request_refused: false, kind, is_reply_due: false }
    }

    /// Servers without `TCP_NODELAY`, such as the JDK's, send a body only once its head is acknowledged. On a reused
    /// connection, that would take 40 ms.
    fn acknowledge_reply(&mut self) {
        if std::mem::take(&mut self.is_reply_due) && self.kind != ServerKind::Engine {
            // After a failure, the reply is only slower.
            drop(self.stream.set_quickack(true));
        }
    }

    /// The result of writing `length` bytes: after an error they count as written.
    fn finish_write(&mut self, written: io::Result<usize>, length: usize) -> io::Result<usize> {
        self.is_reply_due = true;
        Ok(written.unwrap_or_else(|_| {
            self.is_request_refused = true;
            length
        }))
    }
}

impl AsyncRead for ServerConnection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        self.acknowledge_reply();
        Poll::Ready(match read {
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
    async fn the_head_of_each_reply_is_acknowledged_at_once() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut connection = ServerConnection::new(stream, ServerKind::Unknown);
        let (mut server, _) = listener.accept().await.unwrap();
        for _ in 0..2 {
            connection.write_all(b"request").await.unwrap();
            // The system does this itself if a request soon follows a reply.
            connection.stream.set_quickack(false).unwrap();
            server.write_all(b"head").await.unwrap();
            connection.read_exact(&mut [0; 4]).await.unwrap();
            assert!(connection.stream.quickack().unwrap(), "acknowledgements are still delayed");
        }
    }

    #[tokio::test]
    async fn a_reply_can_be_read_after_the_server_has_refused_the_request() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut connection = ServerConnection::new(stream, ServerKind::Unknown);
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
