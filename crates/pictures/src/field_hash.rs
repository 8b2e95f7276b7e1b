//! The keys of sources, results and fonts.

/// A hash of several fields, whose boundaries count.
pub(crate) fn hash_fields(fields: &[&[u8]]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    for field in fields {
        hasher.update(&(field.len() as u64).to_le_bytes()).update(field);
    }
    hasher.finalize()
}
