//! Verification keys, as PEM, as a shared secret, or as a JWK set.

use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey,
    jwk::{Jwk, PublicKeyUse},
};
use serde::Deserialize;
use serde_json::Value;

/// An HMAC secret should have at least the length of the hash (RFC 7518, 3.2). This is the shortest of the three,
/// SHA-256.
const MIN_SECRET_BYTES: usize = 32;

/// Far more keys than an issuer uses at the same time.
const MAX_KEYS: usize = 64;

/// A signature algorithm that the operator has configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SigningAlgorithm(Algorithm);

impl SigningAlgorithm {
    /// By its name in RFC 7518, such as `RS256` or `ES256`. `None` if the name is unknown.
    pub fn named(name: &str) -> Option<Self> {
        name.parse().ok().map(Self)
    }
}

/// The accepted signature algorithms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcceptedAlgorithms {
    /// Only this one.
    One(SigningAlgorithm),
    /// All that fit the type of the key, except HMAC, where every verifier could also sign.
    Asymmetric,
}

impl AcceptedAlgorithms {
    /// The accepted algorithms for keys of this family.
    fn for_family(self, family: AlgorithmFamily) -> Vec<Algorithm> {
        match self {
            Self::One(SigningAlgorithm(algorithm)) if algorithm.family() == family => vec![algorithm],
            Self::Asymmetric if family != AlgorithmFamily::Hmac => family.algorithms().to_vec(),
            Self::One(_) | Self::Asymmetric => Vec::new(),
        }
    }
}

/// Why keys cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct KeysError(String);

/// The keys of an issuer.
#[derive(Clone)]
pub struct VerificationKeys(pub(crate) Vec<VerificationKey>);

#[derive(Clone)]
pub(crate) struct VerificationKey {
    /// `kid` in the JWK set.
    pub(crate) id: Option<String>,
    pub(crate) key: DecodingKey,
    pub(crate) algorithms: Vec<Algorithm>,
}

impl VerificationKeys {
    /// A single key: the secret for HS algorithms, otherwise a public key as PEM.
    ///
    /// # Errors
    /// The secret is too short, or the text is not a public key for this algorithm.
    pub fn one(key: &str, SigningAlgorithm(algorithm): SigningAlgorithm) -> Result<Self, KeysError> {
        let bytes = key.as_bytes();
        let parsed = match algorithm.family() {
            AlgorithmFamily::Hmac if bytes.len() < MIN_SECRET_BYTES => {
                return Err(KeysError(format!("the secret must have at least {MIN_SECRET_BYTES} bytes")));
            }
            AlgorithmFamily::Hmac => DecodingKey::from_secret(bytes),
            AlgorithmFamily::Rsa => DecodingKey::from_rsa_pem(bytes),
            AlgorithmFamily::Ec => DecodingKey::from_ec_pem(bytes),
            AlgorithmFamily::Ed => DecodingKey::from_ed_pem(bytes),
        };
        let key =
            parsed.map_err(|_| KeysError(format!("invalid key: expected a public key for {algorithm:?} as PEM")))?;
        Ok(Self(vec![VerificationKey { id: None, key, algorithms: vec![algorithm] }]))
    }

    /// The signature keys of a JWK set (RFC 7517) for these algorithms. Keys for other purposes or of unknown types
    /// are ignored.
    ///
    /// # Errors
    /// The value is not a JWK set, or has no usable key, or too many.
    pub fn set(set: &Value, algorithms: AcceptedAlgorithms) -> Result<Self, KeysError> {
        #[derive(Deserialize)]
        struct JwkSet {
            keys: Vec<Value>,
        }
        let set = JwkSet::deserialize(set).map_err(|error| KeysError(format!("invalid JWK set: {error}")))?;
        let is_for_signatures = |jwk: &Jwk| !matches!(jwk.common.public_key_use, Some(PublicKeyUse::Encryption));
        let known = set.keys.iter().filter_map(|key| Jwk::deserialize(key).ok()).filter(is_for_signatures);
        let keys = known.filter_map(|jwk| {
            let key = DecodingKey::from_jwk(&jwk).ok()?;
            let algorithms = algorithms.for_family(key.family());
            (!algorithms.is_empty()).then_some(VerificationKey { id: jwk.common.key_id, key, algorithms })
        });
        let keys: Vec<_> = keys.take(MAX_KEYS + 1).collect();
        if keys.is_empty() || keys.len() > MAX_KEYS {
            let wanted = match algorithms {
                AcceptedAlgorithms::One(SigningAlgorithm(algorithm)) => format!("{algorithm:?}"),
                AcceptedAlgorithms::Asymmetric => "RS, PS, ES or EdDSA".to_owned(),
            };
            let found = if keys.is_empty() { "none" } else { "more" };
            return Err(KeysError(format!("the JWK set must have 1 to {MAX_KEYS} keys for {wanted}, and has {found}")));
        }
        Ok(Self(keys))
    }
}
