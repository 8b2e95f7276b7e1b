//! Password hashes. A cost that needs more than the function's memory traps, and the node then names that limit.

use argon2::{Algorithm, Argon2, AssociatedData, ParamsBuilder, Version};
use rquickjs::{Ctx, FromJs, Object, Result, Value};

use super::hash::allocate;
use crate::convert::Bytes;

const MAX_BCRYPT_KEY_BYTES: usize = 72;
const MAX_BCRYPT_COST: u32 = 31;

/// The inputs of RFC 9106, under their names in `node:crypto`.
pub(super) struct Argon2Input {
    algorithm: String,
    version: u32,
    message: Bytes,
    nonce: Bytes,
    secret: Bytes,
    associated_data: Bytes,
    /// In KiB.
    memory: u32,
    passes: u32,
    parallelism: u32,
    tag_length: usize,
}

impl<'js> FromJs<'js> for Argon2Input {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self> {
        let input = Object::from_js(ctx, value)?;
        Ok(Self {
            algorithm: input.get("algorithm")?,
            version: input.get("version")?,
            message: input.get("message")?,
            nonce: input.get("nonce")?,
            secret: input.get("secret")?,
            associated_data: input.get("associatedData")?,
            memory: input.get("memory")?,
            passes: input.get("passes")?,
            parallelism: input.get("parallelism")?,
            tag_length: input.get("tagLength")?,
        })
    }
}

pub(super) fn bcrypt(key: &[u8], salt: &[u8], cost: u32) -> Option<Vec<u8>> {
    if key.is_empty() || key.len() > MAX_BCRYPT_KEY_BYTES || cost > MAX_BCRYPT_COST {
        return None;
    }
    Some(bcrypt::bcrypt(cost, salt.try_into().ok()?, key).to_vec())
}

pub(super) fn scrypt(password: &[u8], salt: &[u8], log_n: u8, r: u32, p: u32, length: usize) -> Option<Vec<u8>> {
    let mut output = allocate(length)?;
    scrypt::scrypt(password, salt, &scrypt::Params::new(log_n, r, p).ok()?, &mut output).ok()?;
    Some(output)
}

pub(super) fn argon2(input: &Argon2Input) -> Option<Vec<u8>> {
    let algorithm = Algorithm::new(&input.algorithm).ok()?;
    let version = Version::try_from(input.version).ok()?;
    let parameters = ParamsBuilder::new()
        .m_cost(input.memory)
        .t_cost(input.passes)
        .p_cost(input.parallelism)
        .data(AssociatedData::new(&input.associated_data.0).ok()?)
        .output_len(input.tag_length)
        .build()
        .ok()?;

    let mut output = allocate(input.tag_length)?;
    let hasher = Argon2::new_with_secret(&input.secret.0, algorithm, version, parameters).ok()?;
    hasher.hash_password_into(&input.message.0, &input.nonce.0, &mut output).ok()?;
    Some(output)
}
