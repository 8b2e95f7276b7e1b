//! An issuer's side, for tests.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use jsonwebtoken::{Algorithm, AlgorithmFamily, EncodingKey, Header};
use ring::{
    hmac,
    rand::SystemRandom,
    signature::{self, EcdsaKeyPair, KeyPair as _, RsaEncoding, RsaKeyPair, RsaPublicKeyComponents},
};
use serde_json::{Value, json};

/// A token with these claims. `None` if the key does not fit, or for an algorithm that no test signs with.
pub fn sign(header: &Header, claims: &Value, key: &EncodingKey) -> Option<String> {
    let text = format!("{}.{}", BASE64.encode(serde_json::to_vec(header).ok()?), BASE64.encode(claims.to_string()));
    let with_hmac = |hash| hmac::sign(&hmac::Key::new(hash, key.as_bytes()), text.as_bytes()).as_ref().to_vec();
    let signature = match header.alg {
        Algorithm::HS256 => with_hmac(hmac::HMAC_SHA256),
        Algorithm::HS512 => with_hmac(hmac::HMAC_SHA512),
        Algorithm::RS256 => sign_with_rsa(&signature::RSA_PKCS1_SHA256, key, &text)?,
        Algorithm::PS384 => sign_with_rsa(&signature::RSA_PSS_SHA384, key, &text)?,
        Algorithm::ES256 => p256_pair(key)?.sign(&SystemRandom::new(), text.as_bytes()).ok()?.as_ref().to_vec(),
        _ => return None,
    };
    Some(format!("{text}.{}", BASE64.encode(signature)))
}

/// The JWK that verifies what `key` signs. `None` unless it is a secret, or a key of RSA or P-256.
pub fn public_jwk(key: &EncodingKey) -> Option<Value> {
    match key.family() {
        AlgorithmFamily::Hmac => Some(json!({ "kty": "oct", "k": BASE64.encode(key.as_bytes()) })),
        AlgorithmFamily::Rsa => {
            let pair = RsaKeyPair::from_der(key.as_bytes()).ok()?;
            let public = RsaPublicKeyComponents::<Vec<u8>>::from(pair.public());
            Some(json!({ "kty": "RSA", "n": BASE64.encode(public.n), "e": BASE64.encode(public.e) }))
        }
        AlgorithmFamily::Ec => {
            let pair = p256_pair(key)?;
            let (x, y) = pair.public_key().as_ref()[1..].split_at(32);
            Some(json!({ "kty": "EC", "crv": "P-256", "x": BASE64.encode(x), "y": BASE64.encode(y) }))
        }
        AlgorithmFamily::Ed => None,
    }
}

fn p256_pair(key: &EncodingKey) -> Option<EcdsaKeyPair> {
    EcdsaKeyPair::from_pkcs8(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, key.as_bytes(), &SystemRandom::new()).ok()
}

fn sign_with_rsa(padding: &'static dyn RsaEncoding, key: &EncodingKey, text: &str) -> Option<Vec<u8>> {
    let pair = RsaKeyPair::from_der(key.as_bytes()).ok()?;
    let mut signature = vec![0; pair.public().modulus_len()];
    pair.sign(padding, &SystemRandom::new(), text.as_bytes(), &mut signature).ok()?;
    Some(signature)
}
