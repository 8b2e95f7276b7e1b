//! Verification of a token's signature and claims.

use std::time::Duration;

use jsonwebtoken::{Algorithm, DecodingKey, Validation, errors::ErrorKind};
use serde::de::DeserializeOwned;

use crate::{VerificationKeys, keys::VerificationKey};

/// Longer tokens are refused without being parsed.
const MAX_TOKEN_BYTES: usize = 16 << 10;

/// Requirements on a token's claims. `exp` is always required, and `nbf` is checked if present.
#[derive(Debug, Clone, Default)]
pub struct ClaimRequirements {
    /// Accepted issuers; empty accepts all.
    pub issuer: Vec<String>,
    /// Accepted audiences; empty accepts all.
    pub audience: Vec<String>,
    /// Tolerated clock skew.
    pub leeway: Duration,
}

impl ClaimRequirements {
    fn to_validation(&self, algorithms: Vec<Algorithm>) -> Validation {
        let leeway = self.leeway.as_secs();
        let mut validation = Validation { algorithms, leeway, validate_nbf: true, ..Validation::default() };
        let mut required = vec!["exp"];
        if !self.issuer.is_empty() {
            validation.set_issuer(&self.issuer);
            required.push("iss");
        }
        validation.validate_aud = !self.audience.is_empty();
        if !self.audience.is_empty() {
            validation.set_audience(&self.audience);
            required.push("aud");
        }
        validation.set_required_spec_claims(&required);
        validation
    }
}

/// Why a token is refused. The messages never quote the token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The text is not a JWT.
    #[error("the token is not a JWT")]
    Form,
    /// The token exceeds the size limit.
    #[error("the token is longer than {MAX_TOKEN_BYTES} bytes")]
    TooLong,
    /// No key has this id, which the token names: it is from another issuer, or the key is newer than the known ones.
    #[error("the token was signed with an unknown key")]
    Key(String),
    /// The signature or a claim is not valid.
    #[error("{0}")]
    Wrong(String),
}

/// Verifies tokens with the keys of an issuer.
pub struct TokenVerifier(Vec<KeyValidation>);

struct KeyValidation {
    key_id: Option<String>,
    key: DecodingKey,
    validation: Validation,
}

impl std::fmt::Debug for TokenVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").field("keys", &self.0.len()).finish_non_exhaustive()
    }
}

impl TokenVerifier {
    /// For tokens that are signed with one of these keys and meet these demands.
    pub fn new(keys: VerificationKeys, demands: &ClaimRequirements) -> Self {
        crate::signatures::install();
        let with_demands = |VerificationKey { id, key, algorithms }| KeyValidation {
            key_id: id,
            key,
            validation: demands.to_validation(algorithms),
        };
        Self(keys.0.into_iter().map(with_demands).collect())
    }

    /// The claims of a valid token.
    ///
    /// # Errors
    /// The reason why the token is not valid.
    pub fn verify<C: DeserializeOwned>(&self, token: &str) -> Result<C, TokenError> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(TokenError::TooLong);
        }
        let header = jsonwebtoken::decode_header(token).map_err(|_| TokenError::Form)?;
        // A token or a key without an id may belong to any key or token.
        let may_match = |key: &&KeyValidation| match (&key.key_id, &header.kid) {
            (Some(id), Some(wanted)) => id == wanted,
            _ => true,
        };
        let mut failure = TokenError::Key(header.kid.clone().unwrap_or_default());
        for candidate in self.0.iter().filter(may_match) {
            match jsonwebtoken::decode(token, &candidate.key, &candidate.validation) {
                Ok(data) => return Ok(data.claims),
                Err(error) => failure = TokenError::Wrong(describe(error.kind())),
            }
        }
        Err(failure)
    }
}

fn describe(kind: &ErrorKind) -> String {
    match kind {
        ErrorKind::ExpiredSignature => "the token has expired (exp)".to_owned(),
        ErrorKind::ImmatureSignature => "the token is not valid yet (nbf)".to_owned(),
        ErrorKind::InvalidIssuer => "the token is from another issuer (iss)".to_owned(),
        ErrorKind::InvalidAudience => "the token is for another audience (aud)".to_owned(),
        ErrorKind::MissingRequiredClaim(claim) => format!("the token lacks the claim {claim}"),
        ErrorKind::InvalidClaimFormat(claim) => format!("the token's claim {claim} has an invalid format"),
        ErrorKind::InvalidToken => "the token's header requires an unknown extension (crit or b64)".to_owned(),
        ErrorKind::InvalidAlgorithm => "the token was signed with another algorithm".to_owned(),
        _ => "the token's signature is not valid".to_owned(),
    }
}
