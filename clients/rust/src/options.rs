//! The address of a node, the token, and the certificate authority that the node must have.

use std::path::PathBuf;

use onrush_trust::{Fingerprint, Token, TokenKind};

use crate::ClientError;

const DEFAULT_API_PORT: u16 = 7070;

/// Where a client connects, and with which credentials. Not `Debug`, because it contains the token.
#[derive(Clone)]
pub struct ClientOptions {
    /// The API of any node: `HOST[:PORT]` or a URL.
    pub api: String,
    /// The token, for a private cluster. The cluster's own tokens also identify its certificate authority.
    pub token: Option<String>,
    /// The cluster's `ca.pem`. Only tokens of an identity provider need it.
    pub ca: Option<PathBuf>,
}

impl ClientOptions {
    /// Options without credentials, as for `onrush dev` and clusters with `--insecure`.
    pub fn new(api: impl Into<String>) -> Self {
        Self { api: api.into(), token: None, ca: None }
    }

    /// The token without the byte order mark and the line break of the file that it was read from.
    pub(crate) fn trimmed_token(&self) -> Option<&str> {
        self.token.as_deref().map(onrush_types::trim_token)
    }

    /// The certificate authority of the cluster; `None` for a cluster with `--insecure`.
    pub(crate) fn authority(&self) -> Result<Option<Fingerprint>, ClientError> {
        let Some(file) = &self.ca else { return self.trimmed_token().map_or(Ok(None), token_authority) };
        let invalid = |error: String| ClientError::InvalidAuthority(format!("{}: {error}", file.display()));
        let text = std::fs::read(file).map_err(|error| invalid(error.to_string()))?;
        Fingerprint::of_pem(&text).map(Some).map_err(|error| invalid(error.to_string()))
    }
}

/// The certificate authority of the cluster that a token is for. Clusters with `--insecure` ignore tokens, so any
/// other text is accepted.
fn token_authority(text: &str) -> Result<Option<Fingerprint>, ClientError> {
    // The beginning of every JWT: `{"` in base64.
    if text.starts_with("eyJ") {
        return Err(ClientError::AuthorityRequired);
    }
    // Also true for a token in quotes, which must not be sent in plain text either.
    if !text.contains("onrush-") {
        return Ok(None);
    }
    let token = Token::parse(text, TokenKind::Access);
    token.map(|token| Some(token.authority)).map_err(|error| ClientError::InvalidToken(error.to_string()))
}

/// Completes an address to a URL.
pub(crate) fn with_scheme(api: &str) -> Result<String, ClientError> {
    match api.split_once("://") {
        Some(("http", _)) => Ok(api.to_owned()),
        Some(("https", _)) => Err(ClientError::TokenRequired),
        Some((other, _)) => {
            Err(ClientError::InvalidAddress(format!("unknown scheme {other}://; expected http://HOST:PORT")))
        }
        None => Ok(format!("http://{}", with_port(api)?)),
    }
}

/// Adds the API's default port to an address without a port. URLs with a scheme keep the default port of their scheme.
pub(crate) fn with_port(address: &str) -> Result<String, ClientError> {
    let has_no_port = address.rsplit_once(':').is_none_or(|(_, last)| last.ends_with(']'));
    if has_no_port {
        return Ok(format!("{}:{DEFAULT_API_PORT}", address.trim_end_matches('/')));
    }
    let port = address.rsplit_once(':').map_or("", |(_, port)| port.trim_end_matches('/'));
    match port.parse::<u16>() {
        Ok(1..) => Ok(address.to_owned()),
        Ok(0) | Err(_) => Err(ClientError::InvalidAddress(format!(
            "invalid port {port:?}: expected 1 to 65535; the API's default is {DEFAULT_API_PORT}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn addresses_are_completed_to_http_urls() {
        assert_eq!(with_scheme("node:7070").unwrap(), "http://node:7070");
        assert_eq!(with_scheme("http://node:7070").unwrap(), "http://node:7070");
        for (address, expected) in
            [("node", "node:7070"), ("http://node", "node"), ("[::1]", "[::1]:7070"), ("[::1]:9", "[::1]:9")]
        {
            assert_eq!(with_scheme(address).unwrap(), format!("http://{expected}"));
        }
        assert_matches!(with_scheme("node:99999"), Err(ClientError::InvalidAddress(_)));
        assert_matches!(with_scheme("https://node"), Err(ClientError::TokenRequired));
        assert_matches!(with_scheme("ftp://node"), Err(ClientError::InvalidAddress(_)));
    }

    #[test]
    fn a_token_that_does_not_identify_its_cluster_is_refused() {
        assert_matches!(token_authority("eyJhbGciOiJSUzI1NiJ9.e30.x"), Err(ClientError::AuthorityRequired));
        assert_matches!(token_authority("\"onrush-token.ci.a.b\""), Err(ClientError::InvalidToken(_)));
    }
}
