//! The stored form of an object's metadata:
//!
//! | bytes | content |
//! |---|---|
//! | 1 | the version of the format, 1 to 3 |
//! | 32 | the sha256 of the content |
//! | 8 | its size |
//! | 8 | when it was stored, in milliseconds since 1970 |
//! | 3 × (2 + n) | from version 2: `content-disposition`, `content-encoding`, `cache-control`, each after its length |
//! | 2 + n | version 3: `custom-metadata`, after its length |
//! | all others | the media type |
//!
//! Numbers are big-endian. The time of expiry belongs to the entry of the key-value store. Version 2 needs cluster
//! version 8, and is written only for objects with one of these headers. Likewise, version 3 needs cluster version 9.

use bytes::Bytes;
use http::HeaderValue;
use onrush_kv::{Entry, StoreError};
use onrush_store_api::{ObjectHeaders, ObjectInfo};
use onrush_types::{ArtifactRef, Code, Digest};

const WITHOUT_HEADERS: u8 = 1;
const WITH_HEADERS: u8 = 2;
const WITH_CUSTOM_METADATA: u8 = 3;

pub(crate) fn encode(object: &ObjectInfo) -> Bytes {
    let ObjectInfo { digest, size, content_type, headers, modified_ms, expires_ms: _ } = object;
    let ObjectHeaders { content_disposition, content_encoding, cache_control, custom_metadata } = headers;
    let (version, stored): (_, &[_]) = if custom_metadata.is_some() {
        (WITH_CUSTOM_METADATA, &[content_disposition, content_encoding, cache_control, custom_metadata])
    } else if headers.is_empty() {
        (WITHOUT_HEADERS, &[])
    } else {
        (WITH_HEADERS, &[content_disposition, content_encoding, cache_control])
    };

    let mut encoded = [&[version][..], &digest.0, &size.to_be_bytes(), &modified_ms.to_be_bytes()].concat();
    for header in stored {
        let value = header.as_ref().map_or(&[][..], HeaderValue::as_bytes);
        // Requests are limited to far less.
        let length = u16::try_from(value.len()).unwrap_or(u16::MAX);
        encoded.extend(length.to_be_bytes());
        encoded.extend(&value[..length.into()]);
    }
    // Concatenated, so that the entry has no spare capacity.
    [&encoded, content_type.as_bytes()].concat().into()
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
    let (digest, rest) = rest.split_first_chunk()?;
    let (size, rest) = rest.split_first_chunk()?;
    let (modified_ms, mut rest) = rest.split_first_chunk()?;
    let headers = match *version {
        WITHOUT_HEADERS => ObjectHeaders::default(),
        WITH_HEADERS | WITH_CUSTOM_METADATA => take_headers(&mut rest, *version)?,
        _ => return None,
    };
    Some(ObjectInfo {
        digest: Digest(*digest),
        size: u64::from_be_bytes(*size),
        content_type: std::str::from_utf8(rest).ok()?.to_owned(),
        headers,
        modified_ms: u64::from_be_bytes(*modified_ms),
        expires_ms: entry.expires_ms,
    })
}

fn take_headers(bytes: &mut &[u8], version: u8) -> Option<ObjectHeaders> {
    let mut take = || {
        let (length, rest) = bytes.split_first_chunk()?;
        let (value, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
        *bytes = rest;
        HeaderValue::from_bytes(value).ok().map(|value| Some(value).filter(|value| !value.is_empty()))
    };
    Some(ObjectHeaders {
        content_disposition: take()?,
        content_encoding: take()?,
        cache_control: take()?,
        custom_metadata: if version == WITH_CUSTOM_METADATA { take()? } else { None },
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
            headers: ObjectHeaders::default(),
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
            headers: ObjectHeaders::default(),
            modified_ms: 0x01a2_b266_47ed,
            expires_ms: Some(9),
        };
        assert_eq!(encode(&object), stored);
        assert_eq!(decode(&entry(stored)), Ok(object));
    }

    /// What version 2 has written. Every later build must read it.
    #[test]
    fn version_2_reads_back() {
        let stored = Bytes::from([&[2_u8][..], &[0; 48], b"\0\x06inline\0\0\0\x08no-store", b"text/plain"].concat());
        let object = decode(&entry(stored.clone())).unwrap();
        let headers = ObjectHeaders {
            content_disposition: Some(HeaderValue::from_static("inline")),
            content_encoding: None,
            cache_control: Some(HeaderValue::from_static("no-store")),
            custom_metadata: None,
        };
        assert_eq!((&object.headers, object.content_type.as_str()), (&headers, "text/plain"));
        assert_eq!(encode(&object), stored);
        assert!(decode(&entry(stored.slice(..60))).is_err());
    }

    /// What version 3 has written. Every later build must read it.
    #[test]
    fn version_3_reads_back() {
        let stored = Bytes::from([&[3_u8][..], &[0; 54], b"\0\x09{\"a\":\"b\"}", b"text/plain"].concat());
        let object = decode(&entry(stored.clone())).unwrap();
        let custom_metadata = Some(HeaderValue::from_static(r#"{"a":"b"}"#));
        assert_eq!(object.headers, ObjectHeaders { custom_metadata, ..ObjectHeaders::default() });
        assert_eq!((encode(&object), object.content_type.as_str()), (stored, "text/plain"));
    }

    #[test]
    fn an_unknown_version_and_damaged_values_are_errors() {
        let valid = [&[1_u8][..], &[0; 48]].concat();
        assert!(decode(&entry(valid.clone().into())).is_ok());
        for value in [vec![], valid[..40].to_vec(), [&[4_u8][..], &[0; 60]].concat(), [&valid[..], b"\xff"].concat()] {
            assert_eq!(decode(&entry(value.into())).unwrap_err().code(), Code::Internal);
        }
    }
}
