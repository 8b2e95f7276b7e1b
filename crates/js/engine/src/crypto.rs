//! The primitives behind `crypto.subtle` and password hashes. `library/web/crypto/primitives.d.ts` has their contracts.
//!
//! Bad input gives `undefined`, because the library knows which exception each operation must throw.

mod aes; // GCM and CBC
mod ecdsa;
mod ed25519;
mod hash; // digests, HMAC and key derivation
mod key_pair; // what the signature algorithms have in common
mod password; // bcrypt, scrypt and Argon2
mod rsa;

use rquickjs::{Ctx, IntoJs, Object, Result, TypedArray, Value};
use subtle::ConstantTimeEq;

use self::key_pair::{KeyFamily, KeyParts, Scheme};
use crate::convert::{Bytes, define};

/// Becomes a `Uint8Array`.
struct Output(Vec<u8>);

impl<'js> IntoJs<'js> for Output {
    fn into_js(self, ctx: &Ctx<'js>) -> Result<Value<'js>> {
        TypedArray::new_copy(ctx.clone(), self.0).map(TypedArray::into_value)
    }
}

pub(crate) fn install(host: &Object<'_>) -> Result<()> {
    let crypto = Object::new(host.ctx().clone())?;
    define(&crypto, "isEqual", |left: Bytes, right: Bytes| bool::from(left.0.ct_eq(&right.0)))?;
    install_hashes(&crypto)?;
    install_password_hashes(&crypto)?;
    install_ciphers(&crypto)?;
    install_keys(&crypto)?;
    install_signatures(&crypto)?;
    host.set("crypto", crypto)
}

fn install_hashes(crypto: &Object<'_>) -> Result<()> {
    define(crypto, "digest", |name: String, data: Bytes| hash::digest(&name, &data.0).map(Output))?;
    define(crypto, "hmac", |name: String, key: Bytes, data: Bytes| hash::hmac(&name, &key.0, &data.0).map(Output))?;
    define(crypto, "hkdf", |name: String, key: Bytes, salt: Bytes, info: Bytes, length: usize| {
        hash::hkdf(&name, &key.0, &salt.0, &info.0, length).map(Output)
    })?;
    define(crypto, "pbkdf2", |name: String, password: Bytes, salt: Bytes, iterations: u32, length: usize| {
        hash::pbkdf2(&name, &password.0, &salt.0, iterations, length).map(Output)
    })
}

fn install_password_hashes(crypto: &Object<'_>) -> Result<()> {
    define(crypto, "bcrypt", |key: Bytes, salt: Bytes, cost: u32| password::bcrypt(&key.0, &salt.0, cost).map(Output))?;
    define(crypto, "scrypt", |password: Bytes, salt: Bytes, log_n: u8, r: u32, p: u32, length: usize| {
        password::scrypt(&password.0, &salt.0, log_n, r, p, length).map(Output)
    })?;
    define(crypto, "argon2", |input: password::Argon2Input| password::argon2(&input).map(Output))
}

fn install_ciphers(crypto: &Object<'_>) -> Result<()> {
    define(crypto, "encryptCbc", |key: Bytes, iv: Bytes, data: Bytes| {
        aes::encrypt_cbc(&key.0, &iv.0, &data.0).map(Output)
    })?;
    define(crypto, "decryptCbc", |key: Bytes, iv: Bytes, data: Bytes| {
        aes::decrypt_cbc(&key.0, &iv.0, &data.0).map(Output)
    })?;
    define(crypto, "encryptGcm", |key: Bytes, iv: Bytes, data: Bytes, additional: Bytes, tag_length: usize| {
        aes::Gcm::new(&key.0, &iv.0)?.encrypt(data.0, &additional.0, tag_length).map(Output)
    })?;
    define(crypto, "decryptGcm", |key: Bytes, iv: Bytes, data: Bytes, additional: Bytes, tag_length: usize| {
        aes::Gcm::new(&key.0, &iv.0)?.decrypt(data.0, &additional.0, tag_length).map(Output)
    })
}

fn install_keys(crypto: &Object<'_>) -> Result<()> {
    define(crypto, "generateRsaKey", |bits: usize, exponent: u32| rsa::generate(bits, exponent).map(to_outputs))?;
    define(crypto, "completeKey", |family: String, key: Vec<Bytes>| {
        find_family(&family)?.complete(&to_parts(key)).map(to_outputs)
    })?;
    define(crypto, "decodeSpki", |family: String, der: Bytes| {
        find_family(&family)?.decode_spki(&der.0).map(to_outputs)
    })?;
    define(crypto, "decodePkcs8", |family: String, der: Bytes| {
        find_family(&family)?.decode_pkcs8(&der.0).map(to_outputs)
    })?;
    define(crypto, "encodeSpki", |family: String, key: Vec<Bytes>| {
        find_family(&family)?.encode_spki(&to_parts(key)).map(Output)
    })?;
    define(crypto, "encodePkcs8", |family: String, key: Vec<Bytes>| {
        find_family(&family)?.encode_pkcs8(&to_parts(key)).map(Output)
    })
}

fn install_signatures(crypto: &Object<'_>) -> Result<()> {
    define(crypto, "sign", |family: String, key: Vec<Bytes>, scheme: Scheme, data: Bytes| {
        find_family(&family)?.sign(&to_parts(key), &scheme, &data.0).map(Output)
    })?;
    define(crypto, "verify", |family: String, key: Vec<Bytes>, scheme: Scheme, data: Bytes, signature: Bytes| {
        find_family(&family).and_then(|family| family.verify(&to_parts(key), &scheme, &data.0, &signature.0)).is_some()
    })
}

fn find_family(name: &str) -> Option<&'static dyn KeyFamily> {
    match name {
        "RSA" => Some(&rsa::Rsa),
        "P-256" => Some(&ecdsa::P256),
        "P-384" => Some(&ecdsa::P384),
        "Ed25519" => Some(&ed25519::Ed25519),
        _ => None,
    }
}

fn to_parts(key: Vec<Bytes>) -> KeyParts {
    key.into_iter().map(|part| part.0).collect()
}

fn to_outputs(key: KeyParts) -> Vec<Output> {
    key.into_iter().map(Output).collect()
}
