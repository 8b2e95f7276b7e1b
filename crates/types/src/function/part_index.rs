//! Large code is stored in parts, so that a deploy sends only those that have changed. The version's artifact is then
//! an index of them.

use crate::ArtifactRef;

const HEADER: &str = "onrush-parts 1\n";

/// The parts of a program's package, which are zips with different files, or of a script's bundle, which is their
/// concatenation. Written as a header, and a line `SHA256 SIZE` for each part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartIndex {
    /// At least one, and at most [`Self::MAX_PARTS`].
    pub parts: Vec<ArtifactRef>,
}

impl PartIndex {
    /// Each part takes space in the catalog, and a request to each voter.
    pub const MAX_PARTS: usize = 128;
    /// A larger artifact is not an index.
    pub const MAX_BYTES: u64 = 16 << 10;

    /// `None` for an artifact that is not an index.
    ///
    /// # Errors
    /// It starts like an index, but is not valid.
    pub fn parse(bytes: &[u8]) -> Result<Option<Self>, String> {
        let Some(lines) = bytes.strip_prefix(HEADER.as_bytes()).filter(|_| bytes.len() as u64 <= Self::MAX_BYTES)
        else {
            return Ok(None);
        };
        let parse_line = |line: &str| {
            let (digest, size) = line.split_once(' ')?;
            Some(ArtifactRef { digest: digest.parse().ok()?, size: size.parse().ok().filter(|size| *size > 0)? })
        };
        let parts: Option<Vec<_>> = String::from_utf8_lossy(lines).lines().map(parse_line).collect();
        match parts {
            Some(parts) if (1..=Self::MAX_PARTS).contains(&parts.len()) => Ok(Some(Self { parts })),
            Some(_) | None => {
                Err(format!("the index of the code is invalid: expected 1 to {} lines SHA256 SIZE", Self::MAX_PARTS))
            }
        }
    }

    /// The content of the artifact.
    pub fn to_bytes(&self) -> Vec<u8> {
        let lines = self.parts.iter().map(|part| format!("{} {}\n", part.digest, part.size));
        std::iter::once(HEADER.to_owned()).chain(lines).collect::<String>().into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Digest;

    fn index(count: usize, size: u64) -> PartIndex {
        PartIndex { parts: vec![ArtifactRef { digest: Digest([0xab; 32]), size }; count] }
    }

    #[test]
    fn the_stored_format_does_not_change() {
        let text = format!("onrush-parts 1\n{} 7\n", "ab".repeat(32));
        assert_eq!(index(1, 7).to_bytes(), text.as_bytes());
        assert_eq!(PartIndex::parse(text.as_bytes()), Ok(Some(index(1, 7))));
    }

    #[test]
    fn the_largest_index_is_read_and_invalid_ones_are_refused() {
        let largest = index(PartIndex::MAX_PARTS, u64::MAX);
        assert_eq!(PartIndex::parse(&largest.to_bytes()), Ok(Some(largest)));
        assert_eq!(PartIndex::parse(b"PK\x03\x04"), Ok(None));
        for invalid in [index(0, 1), index(1, 0), index(PartIndex::MAX_PARTS + 1, 1)] {
            assert!(PartIndex::parse(&invalid.to_bytes()).is_err());
        }
        assert!(PartIndex::parse(b"onrush-parts 1\nab 1\n").is_err());
    }
}
