//! The credentials of a node that joins a cluster, and what the cluster issues to it.

use std::{fs, io, path::Path};

use onrush_types::Label;
use sha2::{Digest as _, Sha256};

use crate::{
    Secret, SharedKeys, TrustError,
    authority::{generate_key, public_key_of},
    private_file::write_private_file,
};

/// Written before the first request, so that an interrupted node repeats the request with the same key.
pub(crate) const KEY_FILE: &str = "newcomer.pem";

/// How many bytes of a request id are random. The other 12 are a hash: at 96 bits, finding a second key with the same
/// hash is infeasible.
const RANDOM_BYTES: usize = 4;

/// What a joining node presents to the cluster.
#[derive(Debug, Clone)]
pub struct JoinCredentials {
    /// The name of its join token.
    pub token: Label,
    /// The token's secret.
    pub secret: Secret,
    /// The key for its certificate.
    pub public_key: Vec<u8>,
}

/// What the cluster issues to a node that it admits.
#[derive(Clone)]
pub struct IssuedIdentity {
    /// The authority's certificate in DER.
    pub authority: Vec<u8>,
    /// The authority's key in PEM, for nodes with the role `control`.
    pub authority_key: Option<String>,
    /// The node's certificate in DER.
    pub certificate: Vec<u8>,
    /// The keys for gossip and functions' secrets.
    pub shared: SharedKeys,
}

/// The key pair of a node that has no certificate yet.
pub(crate) struct JoinKey {
    /// The private key in PEM.
    pub(crate) key: String,
    pub(crate) public_key: Vec<u8>,
}

impl JoinKey {
    /// Reads the key of an interrupted join, or generates one.
    pub(crate) fn open(dir: &Path) -> Result<Self, TrustError> {
        let key = match fs::read_to_string(dir.join(KEY_FILE)) {
            Ok(key) => key,
            Err(error) if error.kind() == io::ErrorKind::NotFound => generate_key()?.serialize_pem(),
            Err(error) => return Err(file_error(&error)),
        };
        let public_key = public_key_of(&key)?;
        Ok(Self { key, public_key })
    }

    /// Writes the key to disk. Must be called before the key is sent to the cluster.
    pub(crate) fn store(&self, dir: &Path) -> Result<(), TrustError> {
        let file = dir.join(KEY_FILE);
        if file.is_file() { Ok(()) } else { write_private_file(&file, self.key.as_bytes()) }
    }

    /// Removes the key from disk, once the node has stored that it belongs to a cluster.
    pub(crate) fn remove(dir: &Path) -> Result<(), TrustError> {
        match fs::remove_file(dir.join(KEY_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(file_error(&error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }
}

fn file_error(error: &io::Error) -> TrustError {
    TrustError { what: "the key of a joining node", why: format!("{KEY_FILE}: {error}") }
}

/// Derives the id of a join request from the key in it. The reply to the request is a certificate, and the request may
/// be repeated. An attacker who has read the id cannot repeat it with another key.
pub fn bind_request_id(random: [u8; 4], public_key: &[u8]) -> [u8; 16] {
    let hash = Sha256::new().chain_update(b"onrush admission").chain_update(random).chain_update(public_key).finalize();
    let mut id = [0; 16];
    id[..RANDOM_BYTES].copy_from_slice(&random);
    id[RANDOM_BYTES..].copy_from_slice(&hash[..16 - RANDOM_BYTES]);
    id
}

/// Whether a request id was derived from this key.
pub fn is_bound_to(id: &[u8; 16], public_key: &[u8]) -> bool {
    let [a, b, c, d, ..] = *id;
    *id == bind_request_id([a, b, c, d], public_key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_id_is_valid_with_its_own_key_only() {
        let id = bind_request_id([1, 2, 3, 4], b"one");
        assert!(is_bound_to(&id, b"one") && !is_bound_to(&id, b"other"));
        assert!(!is_bound_to(&[7; 16], b"one"));
        assert_ne!(id, bind_request_id([1, 2, 3, 5], b"one"), "after a refusal, the next request has another id");
    }

    #[test]
    fn an_interrupted_join_continues_with_the_same_key() {
        let dir = tempfile::tempdir().unwrap();
        let first = JoinKey::open(dir.path()).unwrap();
        assert_ne!(JoinKey::open(dir.path()).unwrap().public_key, first.public_key, "it was not stored");
        first.store(dir.path()).unwrap();
        assert_eq!(JoinKey::open(dir.path()).unwrap().public_key, first.public_key);
        JoinKey::remove(dir.path()).unwrap();
        JoinKey::remove(dir.path()).unwrap();
        assert_ne!(JoinKey::open(dir.path()).unwrap().public_key, first.public_key);
    }
}
