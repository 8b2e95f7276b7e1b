//! The stored form of an object's metadata:
//!
//! | bytes | content |
//! |---|---|
//! | 1 | the version of the format, 1 |
//! | 32 | the sha256 of the content |
//! | 8 | its size |
//! | 8 | when it was stored, in milliseconds since 1970 |
//! | all others | the media type |
//!
//! Numbers are big-endian. The time of expiry belongs to the entry of the key-value store.

use bytes::Bytes;
use onrush_kv::{Entry, StoreError};
use onrush_state::ObjectInfo;
use onrush_types::{ArtifactRef, Code, Digest};

const VERSION: u8 = 1;

pub(crate) fn encode(object: &ObjectInfo) -> Bytes {
    let ObjectInfo { digest, size, content_type, modified_ms, expires_ms: _ } = object;
    [&[VERSION][..], &digest.0, &size.to_be_bytes(), &modified_ms.to_be_bytes(), content_type.as_bytes()]
        .concat()
        .into()
}

pub(crate) fn decode(entry: &Entry) -> Result<ObjectInfo, StoreError> {
    let unknown = "this node cannot read the metadata of an object: it is damaged, or a newer build has written it";
    parse(entry).ok_or_else(|| StoreError::new(Code::Internal, unknown))
}

/// The content of the object that this entry of the metadata describes.
///
/// # Errors
/// The entry is damaged, or a newer build has written it.
pub fn content_of(entry: &Entry) -> Result<ArtifactRef, StoreError> {
    let ObjectInfo { digest, size, .. } = decode(entry)?;
    Ok(ArtifactRef { digest, size })
}

fn parse(entry: &Entry) -> Option<ObjectInfo> {
    let (version, rest) = entry.value.split_first()?;
    if *version != VERSION {
        return None;
    }
    let (digest, rest) = rest.split_first_chunk()?;
    let (size, rest) = rest.split_first_chunk()?;
    let (modified_ms, content_type) = rest.split_first_chunk()?;
    Some(ObjectInfo {
        digest: Digest(*digest),
        size: u64::from_be_bytes(*size),
        content_type: std::str::from_utf8(content_type).ok()?.to_owned(),
        modified_ms: u64::from_be_bytes(*modified_ms),
        expires_ms: entry.expires_ms,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(value: Bytes) -> Entry {
        Entry { value, revision: 1, expires_ms: Some(9), content_bytes: 0 }
    }

    /// What version 1 has written. Every later build must read it.
    #[test]
    fn version_1_reads_back() {
        let object = ObjectInfo {
            digest: Digest([7; 32]),
            size: 0x0102,
            content_type: "image/png".to_owned(),
            modified_ms: 0x0304,
            expires_ms: Some(9),
        };
        let stored =
            [&[1_u8][..], &[7; 32], &[0, 0, 0, 0, 0, 0, 1, 2], &[0, 0, 0, 0, 0, 0, 3, 4], b"image/png"].concat();
        assert_eq!(encode(&object), stored);
        assert_eq!(decode(&entry(stored.into())), Ok(object));
    }

    #[test]
    fn a_name_that_cluster_version_7_has_stored_is_read_and_written_alike() {
        let stored = Bytes::from_static(include_bytes!("../tests/golden/version-7/big.name"));
        let object = ObjectInfo {
            digest: "34e95fe8877d07873716a3f575a4ea908b2e776b18e0b5122d33f7a93ff012b4".parse().unwrap(),
            size: 600_000,
            content_type: "application/octet-stream".to_owned(),
            modified_ms: 0x01a2_b266_47ed,
            expires_ms: Some(9),
        };
        assert_eq!(encode(&object), stored);
        assert_eq!(decode(&entry(stored)), Ok(object));
    }

    #[test]
    fn an_unknown_version_and_damaged_values_are_errors() {
        let valid = [&[1_u8][..], &[0; 48]].concat();
        assert!(decode(&entry(valid.clone().into())).is_ok());
        for value in [vec![], valid[..40].to_vec(), [&[2_u8][..], &[0; 48]].concat(), [&valid[..], b"\xff"].concat()] {
            assert_eq!(decode(&entry(value.into())).unwrap_err().code(), Code::Internal);
        }
    }
}
