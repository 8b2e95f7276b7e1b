//! AWS access keys, derived from one key that all nodes share, so that none has to be stored. The id contains a
//! MAC, which tells an id that was never issued from a wrong secret.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;

/// Minimum length of the shared key, in bytes.
pub const MIN_KEY_BYTES: usize = 32;

const PREFIX: &str = "AKIA";
const RANDOM_LETTERS: usize = 10;
const MAC_LETTERS: usize = 6;
/// The base32 alphabet of AWS key ids.
const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// The shared key from which access keys are derived.
pub struct KeyRing(Vec<u8>);

/// A key pair with which clients sign requests.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessKey {
    /// The public key id.
    pub id: String,
    /// The secret access key.
    pub secret: String,
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccessKey({})", self.id)
    }
}

impl fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyRing(..)")
    }
}

impl KeyRing {
    /// Reads the shared key from a file's bytes; trailing white space is ignored.
    ///
    /// # Errors
    /// The key is too short.
    pub fn new(bytes: &[u8]) -> Result<Self, String> {
        let bytes = bytes.trim_ascii_end();
        if bytes.len() < MIN_KEY_BYTES {
            return Err(format!("has {} bytes; expected at least {MIN_KEY_BYTES}", bytes.len()));
        }
        Ok(Self(bytes.to_vec()))
    }

    /// Derives an access key; its id contains the lowest 50 bits of `random`.
    pub fn make(&self, random: u64) -> AccessKey {
        let letters = base32(&random.to_le_bytes(), RANDOM_LETTERS);
        let id = format!("{PREFIX}{letters}{}", self.id_mac(&letters));
        AccessKey { secret: self.secret(&id), id }
    }

    /// The secret that belongs to an id; none if the id was not derived from this key.
    pub(crate) fn secret_of(&self, id: &str) -> Option<String> {
        let rest = id.strip_prefix(PREFIX)?;
        if !rest.is_ascii() || rest.len() != RANDOM_LETTERS + MAC_LETTERS {
            return None;
        }
        let (letters, mac) = rest.split_at(RANDOM_LETTERS);
        let is_issued: bool = self.id_mac(letters).as_bytes().ct_eq(mac.as_bytes()).into();
        is_issued.then(|| self.secret(id))
    }

    fn id_mac(&self, letters: &str) -> String {
        base32(&hmac_sha256(&self.0, format!("onrush access key id {letters}").as_bytes()), MAC_LETTERS)
    }

    /// 40 letters, as long as AWS's own secrets.
    fn secret(&self, id: &str) -> String {
        STANDARD.encode(&hmac_sha256(&self.0, format!("onrush access key secret {id}").as_bytes())[..30])
    }
}

pub(crate) fn hmac_sha256(key: &[u8], message: &[u8]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.update(message);
    mac.finalize().into_bytes().into()
}

/// The first `letters` letters of the base32 form: five bits each.
fn base32(bytes: &[u8], letters: usize) -> String {
    let bit = |at: usize| bytes.get(at / 8).is_some_and(|byte| byte >> (7 - at % 8) & 1 == 1);
    let letter = |at: usize| BASE32[(0..5).fold(0, |value, more| value << 1 | usize::from(bit(at * 5 + more)))];
    (0..letters).map(|at| char::from(letter(at))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_secret_is_derived_from_the_id() {
        let ring = KeyRing::new(&[7; 32]).unwrap();
        let key = ring.make(42);
        assert_eq!((key.id.len(), key.secret.len()), (20, 40));
        assert_eq!(ring.secret_of(&key.id), Some(key.secret.clone()));
        assert_ne!(ring.make(43), key);
        assert_eq!(KeyRing::new(&[8; 32]).unwrap().secret_of(&key.id), None, "derived from another key");
        let last = if key.id.ends_with('A') { "B" } else { "A" };
        for unknown in
            [format!("{}{last}", &key.id[..19]), "AKIDEXAMPLE".to_owned(), "AKIA\u{e9}".to_owned() + &"A".repeat(14)]
        {
            assert_eq!(ring.secret_of(&unknown), None, "{unknown}");
        }
        assert!(!format!("{key:?}").contains(&key.secret));
    }

    #[test]
    fn a_short_key_is_refused() {
        assert!(KeyRing::new(b"secret\n").is_err());
        assert!(KeyRing::new(&[[b'x'; 31].as_slice(), b"\n\n"].concat()).is_err());
    }
}
