//! Cluster tokens as text: `onrush-KIND.NAME.SECRET.FINGERPRINT`.
//!
//! The fingerprint is that of the cluster's certificate authority. A client verifies the server by it before it sends
//! the secret, so no certificate has to be copied, and none is accepted unverified.

use std::{fmt, str::FromStr};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use onrush_types::{Label, trim_token};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::{Secret, TrustError, pem_text::remove_byte_order_marks};

/// The sha256 of an authority's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    /// The fingerprint of a certificate in DER.
    pub fn of(certificate: &[u8]) -> Self {
        Self(Sha256::digest(certificate).into())
    }

    /// The fingerprint of the first certificate in a PEM file, such as a node's `ca.pem`.
    ///
    /// # Errors
    /// The file contains no certificate.
    pub fn of_pem(text: &[u8]) -> Result<Self, TrustError> {
        let text = remove_byte_order_marks(text);
        let certificate =
            CertificateDer::from_pem_slice(&text).map_err(TrustError::at("the authority's certificate"))?;
        Ok(Self::of(&certificate))
    }
}

/// What a token is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TokenKind {
    /// Admits a node to the cluster.
    Join,
    /// Authenticates a client.
    Access,
}

impl TokenKind {
    const fn prefix(self) -> &'static str {
        match self {
            Self::Join => "onrush-join",
            Self::Access => "onrush-token",
        }
    }
}

/// A cluster token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// What it is for.
    pub kind: TokenKind,
    /// Its name in the catalog.
    pub name: Label,
    /// Proves possession of the token.
    pub secret: Secret,
    /// The cluster's authority. The secret is sent only to servers whose certificates this authority signed.
    pub authority: Fingerprint,
}

/// Why a text is not a valid token. Never quotes the text, which may be another secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text does not have the form of a token.
    #[error(
        "is not a valid Onrush token: expected onrush-token.NAME.SECRET.FINGERPRINT, copied completely, or @FILE with \
         the token in a file"
    )]
    Form,
    /// A client presents a join token.
    #[error(
        "is a token for joining a cluster, which clients cannot use; `onrush token create NAME` creates one for clients"
    )]
    ForNodes,
    /// A node presents an access token.
    #[error("is a token for clients, which nodes cannot join with; `onrush token create --join` creates one for nodes")]
    ForClients,
}

impl Token {
    /// The text that users copy. It includes the secret.
    pub fn to_text(&self) -> String {
        let authority = URL_SAFE_NO_PAD.encode(self.authority.0);
        format!("{}.{}.{}.{authority}", self.kind.prefix(), self.name, self.secret.to_text())
    }

    /// Parses a token of one kind.
    ///
    /// # Errors
    /// The text does not have the form of a token, or is a token of the other kind.
    pub fn parse(text: &str, kind: TokenKind) -> Result<Self, TokenError> {
        let token: Self = trim_token(text).parse()?;
        match (kind, token.kind) {
            (TokenKind::Access, TokenKind::Join) => Err(TokenError::ForNodes),
            (TokenKind::Join, TokenKind::Access) => Err(TokenError::ForClients),
            (TokenKind::Join, TokenKind::Join) | (TokenKind::Access, TokenKind::Access) => Ok(token),
        }
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let parts: Vec<_> = text.splitn(5, '.').collect();
        let [prefix, name, secret, authority] = parts[..] else { return Err(TokenError::Form) };
        let kind = [TokenKind::Join, TokenKind::Access].into_iter().find(|kind| kind.prefix() == prefix);
        let authority = URL_SAFE_NO_PAD.decode(authority).ok().and_then(|bytes| bytes.try_into().ok());
        Ok(Self {
            kind: kind.ok_or(TokenError::Form)?,
            name: name.parse().map_err(|_| TokenError::Form)?,
            secret: Secret::parse(secret).ok_or(TokenError::Form)?,
            authority: Fingerprint(authority.ok_or(TokenError::Form)?),
        })
    }
}

impl fmt::Display for TokenKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.prefix())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(kind: TokenKind) -> Token {
        let authority = Fingerprint::of(b"certificate");
        Token { kind, name: "ci".parse().unwrap(), secret: Secret::random().unwrap(), authority }
    }

    #[test]
    fn a_token_parses_with_surrounding_whitespace_and_debug_hides_its_secret() {
        let token = token(TokenKind::Access);
        let text = token.to_text();
        assert!(text.starts_with("onrush-token.ci."));
        assert_eq!(Token::parse(&format!(" {text}\n"), TokenKind::Access), Ok(token.clone()));
        assert!(!format!("{token:?}").contains(&token.secret.to_text()));
    }

    #[test]
    fn a_token_of_the_other_kind_has_its_own_error() {
        assert_eq!(Token::parse(&token(TokenKind::Join).to_text(), TokenKind::Access), Err(TokenError::ForNodes));
        assert_eq!(Token::parse(&token(TokenKind::Access).to_text(), TokenKind::Join), Err(TokenError::ForClients));
    }

    #[test]
    fn incomplete_and_changed_tokens_are_refused() {
        let text = token(TokenKind::Join).to_text();
        for wrong in ["", "onrush-join", &text[..text.len() - 1], &format!("{text}.x"), &text.replace("join", "king")] {
            assert_eq!(wrong.parse::<Token>(), Err(TokenError::Form), "{wrong}");
        }
    }
}
