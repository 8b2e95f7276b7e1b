//! Signatures are checked by `ring`, which TLS uses too.

use jsonwebtoken::{
    Algorithm, DecodingKey, DecodingKeyKind,
    crypto::{CryptoProvider, JwtVerifier, KeyUtils},
    errors::{Error, ErrorKind},
    signature::{Error as SignatureError, Verifier},
};
use ring::{
    error::Unspecified,
    hmac,
    signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm},
};

static RING: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: new_check,
    key_utils: KeyUtils::new_unimplemented(),
};

/// Gives `jsonwebtoken` its cryptography, which it keeps for the whole process.
pub(crate) fn install() {
    // Only the first call has an effect.
    RING.install_default().ok();
}

fn new_check(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>, Error> {
    if algorithm.family() != key.family() {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    Ok(Box::new(SignatureCheck { algorithm: *algorithm, key: key.kind().clone() }))
}

struct SignatureCheck {
    algorithm: Algorithm,
    key: DecodingKeyKind,
}

enum Scheme {
    Hmac(hmac::Algorithm),
    Rsa(&'static RsaParameters),
    Curve(&'static dyn VerificationAlgorithm),
}

impl Scheme {
    fn of(algorithm: Algorithm) -> Option<Self> {
        Some(match algorithm {
            Algorithm::HS256 => Self::Hmac(hmac::HMAC_SHA256),
            Algorithm::HS384 => Self::Hmac(hmac::HMAC_SHA384),
            Algorithm::HS512 => Self::Hmac(hmac::HMAC_SHA512),
            // The length of its key is the issuer's choice, and some still have short ones.
            Algorithm::RS256 => Self::Rsa(&signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY),
            Algorithm::RS384 => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            Algorithm::RS512 => Self::Rsa(&signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY),
            Algorithm::PS256 => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            Algorithm::PS384 => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            Algorithm::PS512 => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            Algorithm::ES256 => Self::Curve(&signature::ECDSA_P256_SHA256_FIXED),
            Algorithm::ES384 => Self::Curve(&signature::ECDSA_P384_SHA384_FIXED),
            Algorithm::EdDSA => Self::Curve(&signature::ED25519),
            _ => return None,
        })
    }
}

impl Verifier<Vec<u8>> for SignatureCheck {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), SignatureError> {
        let checked = match (Scheme::of(self.algorithm), &self.key) {
            (Some(Scheme::Hmac(hash)), DecodingKeyKind::SecretOrDer(secret)) => {
                hmac::verify(&hmac::Key::new(hash, secret), message, signature)
            }
            (Some(Scheme::Curve(curve)), DecodingKeyKind::SecretOrDer(point)) => {
                UnparsedPublicKey::new(curve, point).verify(message, signature)
            }
            (Some(Scheme::Rsa(padding)), DecodingKeyKind::SecretOrDer(der)) => {
                UnparsedPublicKey::new(padding, der).verify(message, signature)
            }
            (Some(Scheme::Rsa(padding)), DecodingKeyKind::RsaModulusExponent { n, e }) => {
                let key = RsaPublicKeyComponents { n: without_leading_zeros(n), e: without_leading_zeros(e) };
                key.verify(padding, message, signature)
            }
            _ => Err(Unspecified),
        };
        checked.map_err(|Unspecified| SignatureError::new())
    }
}

impl JwtVerifier for SignatureCheck {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

/// Some issuers publish their modulus with a sign byte (RFC 7518, 6.3.1.1), which `ring` refuses.
fn without_leading_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use crate::{AcceptedAlgorithms, ClaimRequirements, SigningAlgorithm, TokenError, TokenVerifier, VerificationKeys};

    /// OpenSSL has signed the tokens. The second key of RSA is short, and has a sign byte.
    #[test]
    fn each_algorithm_accepts_only_what_was_signed() {
        let issuers: Vec<Value> = serde_json::from_str(include_str!("signatures/tokens.json")).unwrap();
        for issuer in &issuers {
            for (name, token) in issuer["tokens"].as_object().unwrap() {
                let algorithm = AcceptedAlgorithms::One(SigningAlgorithm::named(name).unwrap());
                let keys = VerificationKeys::set(issuer, algorithm).unwrap();
                let verifier = TokenVerifier::new(keys, &ClaimRequirements::default());
                let token = token.as_str().unwrap();
                assert_eq!(verifier.verify::<Value>(token).unwrap()["exp"], 40_000_000_000_u64, "{name}");

                let parts: Vec<_> = token.split('.').collect();
                let refused = Err(TokenError::Wrong("the token's signature is not valid".to_owned()));
                // {"exp":50000000000}
                let other_claims = format!("{}.eyJleHAiOjUwMDAwMDAwMDAwfQ.{}", parts[0], parts[2]);
                assert_eq!(verifier.verify::<Value>(&other_claims), refused, "{name}");
                assert_eq!(verifier.verify::<Value>(&format!("{}.{}.", parts[0], parts[1])), refused, "{name}");
            }
        }
    }
}
