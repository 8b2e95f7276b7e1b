//! Names of uploads and results. They cannot be guessed, so knowing a name is the permission to use its picture.

use std::fmt;

use sha2::{Digest, Sha256};

use crate::{operation::Operation, picture::Format};

/// How many characters of a client's name are kept.
const KEPT_CHARACTERS: usize = 60;

const MAX_BYTES: usize = 128;

/// The key of an object. It needs no encoding in a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileName(String);

impl FileName {
    /// Returns `None` for text that is not the name of any upload or result.
    pub fn parse(text: &str) -> Option<Self> {
        let begins_with_id = text.starts_with(|first: char| first.is_ascii_hexdigit());
        (begins_with_id && text.len() <= MAX_BYTES && text.chars().all(is_allowed)).then(|| Self(text.to_owned()))
    }

    /// A name of its own for each upload, so that clients cannot replace each other's pictures.
    pub fn for_upload(random: u128, wanted: &str) -> Self {
        let allowed: String = wanted.chars().filter(|character| is_allowed(*character)).collect();
        let end = &allowed[allowed.len().saturating_sub(KEPT_CHARACTERS)..];
        Self(format!("{random:032x}-{end}"))
    }

    /// The name of one file of a result. Names sort in the order of their indexes.
    pub fn for_result(id: ResultId, index: usize, format: Format) -> Self {
        Self(format!("{id}-{:03}.{}", index + 1, format.extension()))
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

fn is_allowed(character: char) -> bool {
    character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '.')
}

/// A hash of everything that a result depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResultId(u128);

impl ResultId {
    /// `digests` are those of the pictures that the operation reads. A new version of the package has new results.
    pub fn new(operation: &Operation, digests: &[&str]) -> Self {
        let hash = Sha256::digest(format!("{} {operation:?} {digests:?}", env!("CARGO_PKG_VERSION")));
        Self(hash.iter().take(16).fold(0, |id, byte| id << 8 | u128::from(*byte)))
    }
}

impl fmt::Display for ResultId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_wanted_name_gives_a_valid_one() {
        for wanted in ["cat.jpg", "../../a b?c#d.png", "猫.jpg", "", &"x".repeat(500)] {
            let name = FileName::for_upload(7, wanted);
            assert_eq!(FileName::parse(&name.to_string()), Some(name), "{wanted}");
        }
    }

    #[test]
    fn names_cannot_leave_their_store() {
        for text in ["", "..", "a/b", "a?sign=PUT", "a%2Fb"] {
            assert_eq!(FileName::parse(text), None, "{text}");
        }
    }

    #[test]
    fn the_id_depends_on_the_operation_and_the_pictures() {
        let id = |angle, digest| ResultId::new(&Operation::Rotate { angle }, &[digest]);
        assert_eq!(id(90.0, "a"), id(90.0, "a"));
        assert_ne!(id(90.0, "a"), id(91.0, "a"));
        assert_ne!(id(90.0, "a"), id(90.0, "b"));
    }
}
