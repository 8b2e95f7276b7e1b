//! Fetches JSON documents of an identity provider, over authenticated connections.

use std::{
    fmt::{self, Display, Formatter},
    path::Path,
    sync::Arc,
    time::Duration,
};

use http::{Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper::{body::Bytes, client::conn::http1};
use hyper_util::rt::TokioIo;
use onrush_egress::public_tls;
use rustls::pki_types::ServerName;
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use crate::TrustError;

/// The timeout of a fetch, from the DNS lookup to the last byte.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The largest accepted document. A key set has a few kilobytes.
const MAX_DOCUMENT_BYTES: usize = 256 << 10;

/// A URL with `https`, or with `http` on this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DocumentUrl(Uri);

impl DocumentUrl {
    /// Accepts plain text on the loopback interface only: an attacker who can replace the provider's keys on their way
    /// can sign any token.
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let uri: Uri = url.parse().map_err(|error| format!("invalid URL {url:?}: {error}"))?;
        let loopback = ["localhost", "127.0.0.1", "[::1]"];
        match (uri.scheme_str(), uri.host()) {
            (Some("https"), Some(_)) => Ok(Self(uri)),
            (Some("http"), Some(host)) if loopback.contains(&host) => Ok(Self(uri)),
            _ => Err(format!("invalid URL {url:?}: expected one with https, such as https://id.example.com/keys")),
        }
    }

    fn host(&self) -> &str {
        let host = self.0.host().unwrap_or_default();
        host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
    }

    fn is_https(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }
}

impl Display for DocumentUrl {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Fetches documents.
pub(crate) struct JsonFetcher(TlsConnector);

impl JsonFetcher {
    /// Trusts the public certificate authorities, and those in the operator's file.
    pub(crate) fn new(authorities: Option<&Path>) -> Result<Self, TrustError> {
        let config = public_tls(authorities).map_err(|why| TrustError { what: "access.oidc.authorities", why })?;
        Ok(Self(TlsConnector::from(Arc::new(config))))
    }

    /// Fetches a document. Redirects are not followed.
    pub(crate) async fn fetch(&self, url: &DocumentUrl) -> Result<Value, String> {
        let fetched = tokio::time::timeout(TIMEOUT, self.connect_and_get(url)).await;
        let fetched = fetched.unwrap_or_else(|_| Err(format!("no answer within {TIMEOUT:?}")));
        fetched.map_err(|why| format!("{url}: {why}"))
    }

    async fn connect_and_get(&self, url: &DocumentUrl) -> Result<Value, String> {
        let port = url.0.port_u16().unwrap_or(if url.is_https() { 443 } else { 80 });
        let stream = TcpStream::connect((url.host(), port)).await.map_err(to_text)?;
        if !url.is_https() {
            return get(url, stream).await;
        }
        let name = ServerName::try_from(url.host().to_owned()).map_err(to_text)?;
        get(url, self.0.connect(name, stream).await.map_err(to_text)?).await
    }
}

async fn get(url: &DocumentUrl, stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<Value, String> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(to_text)?;
    let reply = async move {
        let host = url.0.authority().map(|authority| authority.as_str()).unwrap_or_default();
        let path = url.0.path_and_query().map_or("/", |path| path.as_str());
        let request = Request::get(path).header(header::HOST, host).header(header::ACCEPT, "application/json");
        let request = request.body(Empty::<Bytes>::new()).map_err(to_text)?;
        let response = sender.send_request(request).await.map_err(to_text)?;
        if response.status() != StatusCode::OK {
            return Err(format!("expected HTTP status 200, not {}", response.status()));
        }
        let body = Limited::new(response.into_body(), MAX_DOCUMENT_BYTES).collect().await.map_err(to_text)?;
        serde_json::from_slice(&body.to_bytes()).map_err(|error| format!("invalid JSON: {error}"))
    };
    tokio::pin!(reply);
    tokio::select! {
        biased;
        reply = &mut reply => reply,
        // The connection has ended, but received bytes are still to be read.
        _ = connection => reply.await,
    }
}

fn to_text(error: impl Display) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_accepted_on_loopback_only() {
        for url in ["https://id.example.com/keys", "http://127.0.0.1:80/", "http://localhost:8080/x", "http://[::1]/"] {
            assert!(DocumentUrl::parse(url).is_ok(), "{url}");
        }
        for url in
            ["http://id.example.com/keys", "ftp://127.0.0.1/", "id.example.com", "", "http://127.0.0.1.example.com"]
        {
            assert!(DocumentUrl::parse(url).is_err(), "{url}");
        }
        assert_eq!(DocumentUrl::parse("http://[::1]:80/").unwrap().host(), "::1");
    }
}
