//! One HTTP/1.1 connection, with as little overhead as possible.

use anyhow::Context as _;
use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

pub(crate) struct HttpConnection {
    sender: SendRequest<Full<Bytes>>,
}

/// A reply with its whole body.
#[derive(Debug)]
pub(crate) struct HttpReply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl HttpReply {
    /// A header as text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

impl HttpConnection {
    /// Connects to the host of a URL.
    pub(crate) async fn open(url: &Uri) -> anyhow::Result<Self> {
        let authority = url.authority().with_context(|| format!("{url} has no host"))?;
        let stream = TcpStream::connect((authority.host(), authority.port_u16().unwrap_or(80))).await?;
        stream.set_nodelay(true)?;
        Self::over(stream).await
    }

    /// Uses a stream that is connected.
    pub(crate) async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> anyhow::Result<Self> {
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // This task ends when the sender is dropped.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Self { sender })
    }

    /// Whether another request can be sent.
    pub(crate) fn is_open(&self) -> bool {
        !self.sender.is_closed()
    }

    /// Sends a request and reads the whole reply.
    pub(crate) async fn send(&mut self, request: Request<Full<Bytes>>) -> anyhow::Result<HttpReply> {
        self.sender.ready().await?;
        let (parts, body) = self.sender.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        Ok(HttpReply { status: parts.status, headers: parts.headers, body })
    }

    pub(crate) async fn get(&mut self, url: &Uri) -> anyhow::Result<HttpReply> {
        self.send(build_request(Method::GET, url, Bytes::new())?).await
    }
}

/// Builds a request as HTTP/1.1 sends it: the path in the request line, and the host in a header.
pub(crate) fn build_request(method: Method, url: &Uri, body: Bytes) -> anyhow::Result<Request<Full<Bytes>>> {
    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let host = url.authority().map_or("", |authority| authority.as_str());
    let request = Request::builder().method(method).uri(path).header(header::HOST, host);
    request.body(Full::new(body)).with_context(|| format!("invalid request for {url}"))
}
