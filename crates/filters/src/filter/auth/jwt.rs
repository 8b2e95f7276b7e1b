//! Verification of JSON web tokens with the algorithm from the route's settings.

use std::time::{Duration, SystemTime};

use onrush_jwt::{AcceptedAlgorithms, ClaimRequirements, SigningAlgorithm, TokenVerifier, VerificationKeys};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::{Value, json};

use crate::{
    VerifiedCaller,
    filter::FieldError,
    parameter_types::{PositiveDuration, StringList},
};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct JwtSettings {
    algorithm: String,
    key: Option<String>,
    jwks: Option<Value>,
    jwks_url: Option<Value>,
    #[serde(default)]
    issuer: StringList,
    #[serde(default)]
    audience: StringList,
    #[serde(default = "default_leeway")]
    leeway: PositiveDuration,
}

fn default_leeway() -> PositiveDuration {
    PositiveDuration(Duration::from_secs(30))
}

#[derive(Debug)]
pub(crate) struct JwtVerifier {
    verifier: TokenVerifier,
    /// A hash of the keys. It stands for the issuer of tokens that name none.
    keys_hash: String,
    leeway: Duration,
}

#[derive(Deserialize)]
struct TokenClaims {
    #[serde(default, deserialize_with = "read_subject")]
    sub: Option<String>,
    iss: Option<Value>,
    /// The verifier requires a number, and has the better message for anything else.
    #[serde(default)]
    exp: Value,
}

/// RFC 7519 asks for a string, but many issuers send the number of a user.
fn read_subject<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::Number(number) => Ok(Some(number.to_string())),
        other => serde_json::from_value(other).map_err(D::Error::custom),
    }
}

impl JwtVerifier {
    pub(crate) fn build(settings: JwtSettings) -> Result<Self, FieldError> {
        if settings.jwks_url.is_some() {
            let reason = "not yet available: set `jwks` to the JWK set itself";
            return Err(FieldError::new("jwt.jwks-url", reason));
        }
        let unknown_algorithm = || {
            let reason = format!(
                "unknown algorithm {:?}: expected one such as HS256, RS256, PS256, ES256 or EdDSA",
                settings.algorithm
            );
            FieldError::new("jwt.algorithm", reason)
        };
        let algorithm = SigningAlgorithm::named(&settings.algorithm).ok_or_else(unknown_algorithm)?;
        let keys_hash = blake3::hash(json!([settings.key, settings.jwks]).to_string().as_bytes()).to_string();
        let keys = match (settings.key, settings.jwks) {
            (Some(key), None) => {
                VerificationKeys::one(&key, algorithm).map_err(|error| FieldError::new("jwt.key", error.to_string()))?
            }
            (None, Some(jwks)) => {
                let jwks = match jwks {
                    Value::String(text) => serde_json::from_str(&text).unwrap_or_default(),
                    object => object,
                };
                VerificationKeys::set(&jwks, AcceptedAlgorithms::One(algorithm))
                    .map_err(|error| FieldError::new("jwt.jwks", error.to_string()))?
            }
            _ => return Err(FieldError::new("jwt.key", "set either `key` or `jwks`")),
        };
        let issuer = settings.issuer.into_vec();
        let audience = settings.audience.into_vec();
        let leeway = settings.leeway.0;
        Ok(Self {
            verifier: TokenVerifier::new(keys, &ClaimRequirements { issuer, audience, leeway }),
            keys_hash,
            leeway,
        })
    }

    /// Returns the token's subject, or the token itself if it has none.
    pub(crate) fn verify(&self, token: &str) -> Result<String, String> {
        let claims: TokenClaims = self.verifier.verify(token).map_err(|error| error.to_string())?;
        Ok(claims.sub.unwrap_or_else(|| token.to_owned()))
    }

    /// The bearer of a valid token. A subject is unique only together with its issuer.
    pub(crate) fn identify(&self, token: &str) -> Option<VerifiedCaller> {
        let claims: TokenClaims = self.verifier.verify(token).ok()?;
        let name = match claims.sub.filter(|subject| !subject.is_empty()) {
            Some(subject) => format!("jwt:{}", json!([claims.iss.unwrap_or_else(|| json!(self.keys_hash)), subject])),
            None => format!("jwt:{token}"),
        };

        let left_s = claims.exp.as_f64()? - SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        // Only a token that needs the leeway gets it.
        let left_s = if left_s > 0.0 { left_s } else { (left_s + self.leeway.as_secs_f64()).max(0.0) };
        Some(VerifiedCaller { name, valid_for: Duration::try_from_secs_f64(left_s).ok() })
    }
}
