//! Encrypts functions' secrets for the catalog with XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha-03). The keys are not
//! in the catalog.
//!
//! ```text
//! nonce (24 random bytes)   |   encrypted value   |   tag (16)
//! ```
//!
//! Namespace, name and the key's id are authenticated: a value that was moved to another name does not decrypt.

use onrush_egress::crypto_provider;
use std::sync::Arc;

use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305, XNonce,
    aead::{Aead as _, Payload},
};
use onrush_types::{Code, EncryptedValue, KeyId, SecretName, SecretValue};
use sha2::{Digest as _, Sha256};

use crate::{Secret, SharedKeys};

const NONCE_LENGTH: usize = 24;
/// Separates the keys derived for this purpose from those for gossip.
const PURPOSE: &[u8] = b"onrush secrets 1\0";

/// The public key of clusters with `--insecure`. Encryption protects nothing there, since every client can deploy a
/// function that prints the secrets. Values are encrypted all the same, so that there is one code path, and backups do
/// not show them by accident.
const INSECURE_KEY: [u8; 32] = *b"onrush --insecure: known to all!";

/// Encrypts and decrypts secrets with the present keys. Cheap to clone.
#[derive(Clone)]
pub struct Vault(Arc<dyn Fn() -> Option<SharedKeys> + Send + Sync>);

/// Why a secret was not encrypted or decrypted. Never contains a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    /// The node has not received the key yet, or has dropped it.
    #[error("this node does not have the cluster's key {0} yet; try again in a moment")]
    NoKey(KeyId),
    /// The node does not belong to a cluster yet.
    #[error("this node has no keys yet; try again in a moment")]
    NoKeys,
    /// The value was encrypted for another name or with another key, or was changed.
    #[error("secret {0} cannot be decrypted: its stored value is damaged. Set it again with `onrush secret set`")]
    Damaged(SecretName),
    /// The operating system provides no random numbers, or a defect.
    #[error("secret {0} cannot be encrypted")]
    EncryptionFailed(SecretName),
}

impl VaultError {
    /// The error code for clients.
    pub const fn code(&self) -> Code {
        match self {
            Self::NoKey(_) | Self::NoKeys => Code::Unavailable,
            Self::Damaged(_) | Self::EncryptionFailed(_) => Code::Internal,
        }
    }
}

impl Vault {
    /// A vault with these keys.
    pub fn new(keys: SharedKeys) -> Self {
        Self::with_key_source(move || Some(keys.clone()))
    }

    /// A vault whose keys may change.
    pub(crate) fn with_key_source(keys: impl Fn() -> Option<SharedKeys> + Send + Sync + 'static) -> Self {
        Self(Arc::new(keys))
    }

    /// The vault of clusters with `--insecure`. It protects nothing.
    pub fn insecure() -> Self {
        Self::new(Secret::from(INSECURE_KEY).into())
    }

    /// The present keys; none before the node belongs to a cluster.
    pub(crate) fn keys(&self) -> Option<SharedKeys> {
        (self.0)()
    }

    /// Encrypts a value for this name, with `key` or, before the cluster's first key rotation, with its first key.
    ///
    /// # Errors
    /// The node does not have the key.
    pub fn seal(
        &self,
        name: &SecretName,
        value: &SecretValue,
        key: Option<KeyId>,
    ) -> Result<EncryptedValue, VaultError> {
        let keys = self.keys().ok_or(VaultError::NoKeys)?;
        let key = key.unwrap_or_else(|| keys.current().id());
        let secret = keys.get(key).ok_or(VaultError::NoKey(key))?;
        let mut nonce = XNonce::default();
        let failed = || VaultError::EncryptionFailed(name.clone());
        crypto_provider().secure_random.fill(&mut nonce).map_err(|_| failed())?;
        let message = Payload { msg: value.expose().as_bytes(), aad: &authenticated_data(name, key) };
        let text = derive_cipher(secret).encrypt(&nonce, message).map_err(|_| failed())?;
        Ok(EncryptedValue { key, bytes: [&nonce[..], &text].concat().into() })
    }

    /// Decrypts a value that was encrypted for this name.
    ///
    /// # Errors
    /// The node does not have the key, or the value is not for this name.
    pub fn open(&self, name: &SecretName, sealed: &EncryptedValue) -> Result<SecretValue, VaultError> {
        let keys = self.keys().ok_or(VaultError::NoKeys)?;
        let secret = keys.get(sealed.key).ok_or(VaultError::NoKey(sealed.key))?;
        let opened = sealed.bytes.split_first_chunk::<NONCE_LENGTH>().and_then(|(nonce, text)| {
            let message = Payload { msg: text, aad: &authenticated_data(name, sealed.key) };
            let text = derive_cipher(secret).decrypt(nonce.into(), message).ok()?;
            SecretValue::new(std::str::from_utf8(&text).ok()?).ok()
        });
        opened.ok_or_else(|| VaultError::Damaged(name.clone()))
    }
}

fn derive_cipher(key: &Secret) -> XChaCha20Poly1305 {
    let derived: [u8; 32] = Sha256::new().chain_update(PURPOSE).chain_update(key.expose()).finalize().into();
    XChaCha20Poly1305::new(&derived.into())
}

/// Labels contain no NUL, so different names never have the same encoding.
fn authenticated_data(name: &SecretName, key: KeyId) -> Vec<u8> {
    let SecretName { namespace, name } = name;
    [PURPOSE, namespace.as_str().as_bytes(), &[0], name.as_str().as_bytes(), &[0], &key.0.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(namespace: &str, name: &str) -> SecretName {
        SecretName::new(namespace.parse().unwrap(), name.parse().unwrap())
    }

    #[test]
    fn a_value_decrypts_only_with_its_own_name_and_key() {
        let keys = SharedKeys::random().unwrap();
        let vault = Vault::new(keys.clone());
        let own = name("shop", "s3-key");
        let value = SecretValue::new("hunter2").unwrap();
        let sealed = vault.seal(&own, &value, None).unwrap();
        assert_eq!(vault.open(&own, &sealed), Ok(value.clone()));
        assert_ne!(vault.seal(&own, &value, None).unwrap(), sealed, "equal values have different ciphertexts");
        for other in [name("other", "s3-key"), name("shop", "s3"), name("s3-key", "shop")] {
            assert_eq!(vault.open(&other, &sealed), Err(VaultError::Damaged(other)));
        }
        for index in 0..sealed.bytes.len() {
            let mut bytes = sealed.bytes.to_vec();
            bytes[index] ^= 1;
            let changed = EncryptedValue { bytes: bytes.into(), ..sealed.clone() };
            assert_eq!(vault.open(&own, &changed), Err(VaultError::Damaged(own.clone())), "byte {index}");
        }
        let short = EncryptedValue { bytes: sealed.bytes[..10].into(), ..sealed.clone() };
        assert_eq!(vault.open(&own, &short), Err(VaultError::Damaged(own.clone())));

        let other_key = Secret::random().unwrap();
        let other_cluster = Vault::new(other_key.clone().into());
        assert_eq!(other_cluster.open(&own, &sealed), Err(VaultError::NoKey(sealed.key)));
        let relabelled = EncryptedValue { key: other_key.id(), ..sealed.clone() };
        assert_eq!(Vault::new(keys.with(other_key)).open(&own, &relabelled), Err(VaultError::Damaged(own.clone())));
        assert_eq!(Vault::with_key_source(|| None).open(&own, &sealed), Err(VaultError::NoKeys));
    }

    #[test]
    fn debug_output_and_errors_contain_no_value_and_no_key() {
        let keys = SharedKeys::random().unwrap();
        let value = SecretValue::new("hunter2").unwrap();
        let sealed = Vault::new(keys.clone()).seal(&name("shop", "s3-key"), &value, None).unwrap();
        let printed = format!("{keys:?} {value:?} {sealed:?} {} {:?}", sealed.key, VaultError::NoKey(sealed.key));
        assert!(!printed.contains("hunter2") && !printed.contains(&keys.current().to_text()), "{printed}");
    }
}
