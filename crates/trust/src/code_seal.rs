//! Proof that compiled code is from a node of this cluster. A runtime executes such code unchecked, so nodes accept it
//! from each other only with an authentication tag made with one of their shared keys.
//!
//! The tag is that of XChaCha20-Poly1305 over an empty text; the authenticated data are the code's name and sha256.

use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305, XNonce,
    aead::{Aead as _, Payload},
};
use onrush_egress::crypto_provider;
use onrush_types::{Digest, EncryptedValue, KeyId};
use sha2::{Digest as _, Sha256};

use crate::{Secret, Vault};

const NONCE_LENGTH: usize = 24;
/// Separates the keys derived for this purpose from all others.
const PURPOSE: &[u8] = b"onrush compiled code 1\0";

/// Makes and verifies the proofs. Cheap to clone.
#[derive(Clone)]
pub struct CodeSeal(Vault);

impl CodeSeal {
    /// Uses the keys of this vault, which must be those of a private cluster.
    pub const fn new(keys: Vault) -> Self {
        Self(keys)
    }

    /// Makes the proof for code with this name and sha256. None while this node has no keys.
    pub fn seal(&self, name: &str, digest: Digest) -> Option<EncryptedValue> {
        let keys = self.0.keys()?;
        let key = keys.current();
        let mut nonce = XNonce::default();
        crypto_provider().secure_random.fill(&mut nonce).ok()?;
        let message = Payload { msg: &[], aad: &authenticated_data(name, digest, key.id()) };
        let tag = derive_cipher(key).encrypt(&nonce, message).ok()?;
        Some(EncryptedValue { key: key.id(), bytes: [&nonce[..], &tag].concat().into() })
    }

    /// Whether a node of this cluster made the proof for exactly this code.
    pub fn verify(&self, proof: &EncryptedValue, name: &str, digest: Digest) -> bool {
        let Some(keys) = self.0.keys() else { return false };
        let Some(key) = keys.get(proof.key) else { return false };
        let Some((nonce, tag)) = proof.bytes.split_first_chunk::<NONCE_LENGTH>() else { return false };
        let message = Payload { msg: tag, aad: &authenticated_data(name, digest, proof.key) };
        derive_cipher(key).decrypt(nonce.into(), message).is_ok_and(|text| text.is_empty())
    }
}

fn derive_cipher(key: &Secret) -> XChaCha20Poly1305 {
    let derived: [u8; 32] = Sha256::new().chain_update(PURPOSE).chain_update(key.expose()).finalize().into();
    XChaCha20Poly1305::new(&derived.into())
}

fn authenticated_data(name: &str, digest: Digest, key: KeyId) -> Vec<u8> {
    [PURPOSE, &digest.0, &key.0.to_be_bytes(), name.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SharedKeys;

    #[test]
    fn a_proof_is_valid_only_for_its_code_and_its_cluster() {
        let seal = CodeSeal::new(Vault::new(SharedKeys::random().unwrap()));
        let digest = Digest([1; 32]);
        let other = Digest([2; 32]);
        let proof = seal.seal("a.cwasm", digest).unwrap();
        assert!(seal.verify(&proof, "a.cwasm", digest));
        assert!(!seal.verify(&proof, "b.cwasm", digest) && !seal.verify(&proof, "a.cwasm", other));
        for index in 0..proof.bytes.len() {
            let mut bytes = proof.bytes.to_vec();
            bytes[index] ^= 1;
            let forged = EncryptedValue { bytes: bytes.into(), ..proof.clone() };
            assert!(!seal.verify(&forged, "a.cwasm", digest), "byte {index}");
        }
        let short = EncryptedValue { bytes: proof.bytes[..10].into(), ..proof.clone() };
        assert!(!seal.verify(&short, "a.cwasm", digest));
        let other_cluster = CodeSeal::new(Vault::insecure());
        assert!(!seal.verify(&other_cluster.seal("a.cwasm", digest).unwrap(), "a.cwasm", digest));
    }
}
