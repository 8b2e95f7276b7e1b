//! Fetches JSON documents of an identity provider, over authenticated connections.

use std::{
    fmt::{self, Display, Formatter},
    time::Duration,
};

use http::{Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Limited};
use onrush_egress::{HttpClient, ProxyUrl, Transport, public_tls, root_cause};
use serde_json::Value;

use crate::{OidcConfig, TrustError};

/// The timeout of a fetch, from the DNS lookup to the last byte.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The largest accepted document. A key set has a few kilobytes.
const MAX_DOCUMENT_BYTES: usize = 256 << 10;

/// A URL with `https`, or with `http` on this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DocumentUrl(Uri);

impl DocumentUrl {
    /// Accepts plain text on the loopback interface only: an attacker who can replace the provider's keys on their way
    /// can sign any token. A proxy would be on their way.
    pub(crate) fn parse(url: &str, proxy: Option<&ProxyUrl>) -> Result<Self, String> {
        let uri: Uri = url.parse().map_err(|error| format!("invalid URL {url:?}: {error}"))?;
        let loopback = ["localhost", "127.0.0.1", "[::1]"];
        match (uri.scheme_str(), uri.host()) {
            (Some("https"), Some(_)) => Ok(Self(uri)),
            (Some("http"), Some(host)) if loopback.contains(&host) && proxy.is_none() => Ok(Self(uri)),
            _ => Err(format!("invalid URL {url:?}: expected one with https, such as https://id.example.com/keys")),
        }
    }
}

impl Display for DocumentUrl {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Fetches documents.
pub(crate) struct JsonFetcher(HttpClient);

impl JsonFetcher {
    /// Trusts the public certificate authorities, and those in the operator's file.
    pub(crate) fn new(config: &OidcConfig) -> Result<Self, TrustError> {
        let tls = public_tls(config.authorities.as_deref());
        let tls = tls.map_err(|why| TrustError { what: "access.oidc.authorities", why })?;
        Ok(Self(Transport::Configured(config.proxy.clone()).into_client(tls)))
    }

    /// Fetches a document. Redirects are not followed.
    pub(crate) async fn fetch(&self, url: &DocumentUrl) -> Result<Value, String> {
        let fetched = tokio::time::timeout(TIMEOUT, self.get(url)).await;
        let fetched = fetched.unwrap_or_else(|_| Err(format!("no answer within {TIMEOUT:?}")));
        fetched.map_err(|why| format!("{url}: {why}"))
    }

    async fn get(&self, url: &DocumentUrl) -> Result<Value, String> {
        // Fetches are rare, so an idle connection would be stale by the next one.
        let request =
            Request::get(&url.0).header(header::ACCEPT, "application/json").header(header::CONNECTION, "close");
        let request = request.body(String::new()).map_err(|error| error.to_string())?;
        let response = self.0.request(request).await.map_err(|error| root_cause(&error).to_string())?;
        if response.status() != StatusCode::OK {
            return Err(format!("expected HTTP status 200, not {}", response.status()));
        }

        let body = Limited::new(response.into_body(), MAX_DOCUMENT_BYTES).collect().await;
        let body = body.map_err(|error| error.to_string())?.to_bytes();
        serde_json::from_slice(&body).map_err(|error| format!("invalid JSON: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_accepted_on_loopback_only() {
        for url in ["https://id.example.com/keys", "http://127.0.0.1:80/", "http://localhost:8080/x", "http://[::1]/"] {
            assert!(DocumentUrl::parse(url, None).is_ok(), "{url}");
        }
        for url in
            ["http://id.example.com/keys", "ftp://127.0.0.1/", "id.example.com", "", "http://127.0.0.1.example.com"]
        {
            assert!(DocumentUrl::parse(url, None).is_err(), "{url}");
        }
        let proxy = ProxyUrl::try_from("http://proxy:3128".to_owned()).unwrap();
        assert!(DocumentUrl::parse("http://localhost/keys", Some(&proxy)).is_err());
    }
}
