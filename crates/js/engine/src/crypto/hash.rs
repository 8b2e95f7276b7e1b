//! SHA-1 and SHA-2, and what is built from them: HMAC, HKDF and PBKDF2.

use hkdf::Hkdf;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Digest;

/// The program chooses the length, and an allocation above the memory limit traps. HKDF's own limit is lower.
const MAX_DERIVED_BYTES: usize = 64 << 10;

/// Evaluates an `Option` with `$hash` as the type of the hash function that has this Web Crypto name.
macro_rules! with_hash {
    ($name:expr, $hash:ident => $body:expr) => {
        with_hash!($name, $hash, $body, "SHA-1" sha1::Sha1, "SHA-256" sha2::Sha256, "SHA-384" sha2::Sha384,
            "SHA-512" sha2::Sha512)
    };
    ($name:expr, $hash:ident, $body:expr, $($label:literal $type:ty),+) => {
        match $name {
            $($label => {
                type $hash = $type;
                $body
            })+
            _ => None,
        }
    };
}
pub(super) use with_hash;

pub(super) fn digest(name: &str, data: &[u8]) -> Option<Vec<u8>> {
    with_hash!(name, Hash => Some(Hash::digest(data).to_vec()))
}

pub(super) fn hmac(name: &str, key: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    with_hash!(name, Hash => {
        let mac = Hmac::<Hash>::new_from_slice(key).ok()?;
        Some(mac.chain_update(data).finalize().into_bytes().to_vec())
    })
}

pub(super) fn hkdf(name: &str, key: &[u8], salt: &[u8], info: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut output = allocate(length)?;
    with_hash!(name, Hash => Hkdf::<Hash>::new(Some(salt), key).expand(info, &mut output).ok())?;
    Some(output)
}

pub(super) fn pbkdf2(name: &str, password: &[u8], salt: &[u8], iterations: u32, length: usize) -> Option<Vec<u8>> {
    let mut output = allocate(length)?;
    with_hash!(name, Hash => pbkdf2::pbkdf2::<Hmac<Hash>>(password, salt, iterations, &mut output).ok())?;
    Some(output)
}

pub(super) fn allocate(length: usize) -> Option<Vec<u8>> {
    (length <= MAX_DERIVED_BYTES).then(|| vec![0; length])
}
