//! 256 random bits: the secret of a token, or a key.

use onrush_egress::crypto_provider;
use std::fmt;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use onrush_types::Digest;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::TrustError;

/// A secret from the operating system's random number generator. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Secret([u8; 32]);

impl Secret {
    /// Generates a secret.
    ///
    /// # Errors
    /// The operating system provides no random numbers.
    pub fn random() -> Result<Self, TrustError> {
        let mut bytes = [0; 32];
        let filled = crypto_provider().secure_random.fill(&mut bytes);
        let failed =
            |_| TrustError { what: "a new secret", why: "the operating system provides no random numbers".to_owned() };
        filled.map_err(failed)?;
        Ok(Self(bytes))
    }

    /// A hash for the catalog. It needs no salt and no slow hash function, since 256 random bits cannot be guessed.
    pub fn hash(&self) -> Digest {
        Digest(Sha256::digest(self.0).into())
    }

    /// The bits themselves.
    pub const fn expose(&self) -> &[u8; 32] {
        &self.0
    }

    /// The secret as 43 characters of base64url (RFC 4648, section 5).
    pub fn to_text(&self) -> String {
        URL_SAFE_NO_PAD.encode(self.0)
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        URL_SAFE_NO_PAD.decode(text).ok()?.try_into().ok().map(Self)
    }
}

impl From<[u8; 32]> for Secret {
    fn from(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }
}

impl TryFrom<String> for Secret {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::parse(&text).ok_or("invalid secret: expected 43 characters of base64url")
    }
}

impl From<Secret> for String {
    fn from(secret: Secret) -> Self {
        secret.to_text()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}
