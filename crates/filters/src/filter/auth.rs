//! `auth`: authenticates callers by API key or JWT.

mod jwt;

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{AUTHORIZATION, WWW_AUTHENTICATE},
};
use onrush_invoke::InvokeError;
use onrush_types::{Code, Digest};
use serde::Deserialize;
use sha2::Digest as _;
use subtle::{Choice, ConstantTimeEq};

use self::jwt::{JwtSettings, JwtVerifier};
use super::{FieldError, Filter, FilterParameter};
use crate::{
    FilterRejection, GatewayCount, VerifiedCaller,
    caller_key::CallerId,
    parameter_types::{HeaderParameter, OneOrMany},
};

/// All keys are compared for each request; use tokens for more callers.
const MAX_KEYS: usize = 1_024;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AuthSettings {
    #[serde(default)]
    keys: OneOrMany<Digest>,
    #[serde(default = "default_header")]
    header: HeaderParameter,
    jwt: Option<JwtSettings>,
    #[serde(default = "default_forward")]
    forward: bool,
}

fn default_header() -> HeaderParameter {
    HeaderParameter(HeaderName::from_static("x-api-key"))
}

fn default_forward() -> bool {
    true
}

#[derive(Debug)]
pub(crate) struct AuthFilter {
    /// SHA-256 of each API key.
    key_digests: Vec<Digest>,
    /// Carries the API key.
    header: HeaderName,
    jwt: Option<JwtVerifier>,
    forward: bool,
}

impl Filter for AuthFilter {
    const NAME: &'static str = "auth";
    const SUMMARY: &'static str = "Requires an API key or a JWT; other requests get 401. If both are configured, \
        either one is enough.";
    const EXAMPLE: &'static str =
        r#"{ use = "auth", keys = ["sha256:2c70e12b7a0646f92279f427c7b38e7334d8e5389cff167a1dc30e73f826b683"] }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "keys",
            form: r#"["sha256:HEX"]"#,
            default: Some("(none)"),
            meaning: "SHA-256 of each API key (`printf %s KEY | sha256sum`); at most 1024. Use long random keys: the \
                hash does not protect a key that can be guessed",
        },
        FilterParameter {
            name: "header",
            form: r#""x-api-key""#,
            default: Some("x-api-key"),
            meaning: "the header with the API key; in `authorization`, the key follows `Bearer `",
        },
        FilterParameter {
            name: "jwt",
            form: r#"{ algorithm = "ES256", key = "-----BEGIN PUBLIC KEY...", issuer = "https://id.example", audience = "shop", leeway = "30s" }"#,
            default: Some("(none)"),
            meaning: "accepts tokens in `Authorization: Bearer`. `algorithm` is one of HS256, HS384, HS512, RS256, \
                RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA; the one in the token's header is not \
                trusted. `key` is the secret (HS, at least 32 bytes) or the public key as PEM \
                (RSA: at least 2,048 bits); `jwks` is a JWK set \
                instead. `jwks-url` is not yet available. `issuer` and `audience`, each a string or a list, are \
                required in the token if they are set here. `exp` is always required and `nbf` is checked, both with \
                `leeway` (30s)",
        },
        FilterParameter {
            name: "forward",
            form: "true",
            default: Some("true"),
            meaning: "whether the function sees the headers with credentials; invalid credentials are never forwarded",
        },
    ];
    type Settings = AuthSettings;

    fn build(settings: AuthSettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let AuthSettings { keys: OneOrMany(key_digests), header: HeaderParameter(header), jwt, forward } = settings;
        if key_digests.is_empty() && jwt.is_none() {
            let reason = "set `keys`, `jwt` or both: without them the filter refuses all requests";
            return Err(vec![FieldError::new("keys", reason)]);
        }
        if key_digests.len() > MAX_KEYS {
            return Err(vec![FieldError::new("keys", format!("at most {MAX_KEYS} keys, not {}", key_digests.len()))]);
        }
        if !key_digests.is_empty() && jwt.is_some() && header == AUTHORIZATION {
            let reason = "`authorization` carries the JWT: choose another header for the API key";
            return Err(vec![FieldError::new("header", reason)]);
        }
        let jwt = jwt.map(JwtVerifier::build).transpose().map_err(|error| vec![error])?;
        Ok(Self { key_digests, header, jwt, forward })
    }
}

impl AuthFilter {
    /// The headers in which credentials are expected.
    pub(crate) fn credential_headers(&self) -> impl Iterator<Item = &HeaderName> {
        let key_header = (!self.key_digests.is_empty()).then_some(&self.header);
        key_header.into_iter().chain(self.jwt.is_some().then_some(&AUTHORIZATION))
    }

    pub(crate) fn forwards_credentials(&self) -> bool {
        self.forward
    }

    /// Removes credentials that the function must not see, and those that are not valid.
    pub(crate) fn remove_credentials(&self, headers: &mut HeaderMap) {
        if !self.forward {
            for name in self.credential_headers() {
                headers.remove(name);
            }
            return;
        }
        // With both methods, a request with one valid credential may carry a forged other one, which the function
        // would trust.
        let (Some(jwt), false) = (&self.jwt, self.key_digests.is_empty()) else { return };
        if self.find_key(headers).is_none() {
            headers.remove(&self.header);
        }
        if bearer_token(headers).is_none_or(|token| jwt.verify(token).is_err()) {
            headers.remove(AUTHORIZATION);
        }
    }

    pub(crate) fn authenticate(&self, headers: &HeaderMap) -> Result<CallerId, FilterRejection> {
        if let Some(caller) = self.find_key(headers) {
            return Ok(caller);
        }
        let reason = match (&self.jwt, bearer_token(headers)) {
            (Some(jwt), Some(token)) => match jwt.verify(token) {
                Ok(subject) => return Ok(CallerId::Subject(blake3::hash(subject.as_bytes()).into())),
                Err(reason) => reason,
            },
            (Some(_), None) if self.key_digests.is_empty() => {
                "this route requires a token in `Authorization: Bearer`".to_owned()
            }
            _ => format!("this route requires a valid API key in the header {}", self.header),
        };
        let error = InvokeError::refused(Code::Unauthenticated, format!("{reason} (filter auth)"));
        let challenge = (WWW_AUTHENTICATE, HeaderValue::from_static(self.challenge(headers)));
        Err(FilterRejection::Refused { error, header: Some(Box::new(challenge)), by: None })
    }

    /// Like [`Self::authenticate`], for the few requests whose caller matters after their admission.
    pub(crate) fn identify(&self, headers: &HeaderMap) -> Option<VerifiedCaller> {
        if let Some(CallerId::Key(digest)) = self.find_key(headers) {
            return Some(VerifiedCaller { name: format!("key:{}", Digest(digest)), valid_for: None });
        }
        self.jwt.as_ref()?.identify(bearer_token(headers)?)
    }

    /// How to authenticate. No scheme is registered for keys in headers of their own.
    fn challenge(&self, headers: &HeaderMap) -> &'static str {
        let accepts_tokens = self.jwt.is_some() || self.header == AUTHORIZATION;
        match (accepts_tokens, bearer_token(headers)) {
            (false, _) => "ApiKey",
            (true, None) => "Bearer",
            (true, Some(_)) => "Bearer error=\"invalid_token\"",
        }
    }

    /// Compares all keys in constant time, so that the duration does not tell how close a guess was, or which key it
    /// was close to.
    fn find_key(&self, headers: &HeaderMap) -> Option<CallerId> {
        if self.key_digests.is_empty() {
            return None;
        }
        let value = headers.get(&self.header)?.as_bytes();
        let key = if self.header == AUTHORIZATION { bearer_token(headers)?.as_bytes() } else { value };
        // Hashing an unset shell variable gives the digest of the empty key.
        if key.is_empty() {
            return None;
        }
        let digest: [u8; 32] = sha2::Sha256::digest(key).into();
        let found = self.key_digests.iter().fold(Choice::from(0), |found, known| found | digest.ct_eq(&known.0));
        bool::from(found).then_some(CallerId::Key(digest))
    }
}

/// The token of `Authorization: Bearer TOKEN`; `None` if the header is repeated.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    let (value, None) = (values.next()?, values.next()) else { return None };
    let (scheme, token) = value.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

#[cfg(test)]
mod tests;
