//! Encodes and decodes the options of `cache` and `coalesce` for calls that share replies in the whole cluster.

use std::time::Duration;

use bytes::Bytes;
use onrush_invoke::{
    CacheOptions, CoalesceOptions, Compression, CompressionLevel, ContentCoding, SharingKey, SharingOptions,
    SharingScope,
};

use super::to_micros;
use crate::{FormatError, internal as pb};

/// Encodes the options for the node that owns the key; `None` if only calls of the same gateway share the reply.
pub(super) fn encode_sharing(sharing: &SharingOptions) -> Option<pb::SharingOptions> {
    match sharing.scope {
        SharingScope::Gateway => None,
        SharingScope::Cluster => Some(pb::SharingOptions {
            key: Bytes::copy_from_slice(&sharing.key.0),
            coalesce: sharing.coalesce.as_ref().map(|coalesce| pb::CoalesceOptions {
                waiters: coalesce.waiters,
                share_errors: coalesce.share_errors,
                lock_age_us: to_micros(coalesce.lock_age),
            }),
            cache: sharing.cache.as_ref().map(|cache| pb::CacheOptions {
                obey_request: cache.obey_request,
                ttl_us: cache.ttl.map(to_micros),
                stale_while_revalidate_us: cache.stale_while_revalidate.map(to_micros),
                stale_if_error_us: cache.stale_if_error.map(to_micros),
                hit_for_miss_us: to_micros(cache.hit_for_miss),
            }),
            largest: sharing.largest,
            timeout_us: sharing.timeout.map(to_micros),
            client_path: sharing.client_path.as_ref().map(ToString::to_string).unwrap_or_default(),
            is_for_any_host: sharing.is_for_any_host,
            compression: sharing.compression.map(|compression| pb::Compression {
                coding: compression.coding.name().to_owned(),
                level: compression.level as u32,
                min_size: compression.min_size.into(),
            }),
        }),
    }
}

/// Decodes the options.
pub(super) fn decode_sharing(sharing: pb::SharingOptions) -> Result<SharingOptions, FormatError> {
    let key = <[u8; 32]>::try_from(&*sharing.key);
    let client_path = (!sharing.client_path.is_empty()).then(|| sharing.client_path.parse()).transpose();
    Ok(SharingOptions {
        key: SharingKey(key.map_err(|_| FormatError::Field { what: "SharingOptions", field: "key" })?),
        scope: SharingScope::Cluster,
        coalesce: sharing.coalesce.map(|coalesce| CoalesceOptions {
            waiters: coalesce.waiters,
            share_errors: coalesce.share_errors,
            lock_age: Duration::from_micros(coalesce.lock_age_us),
        }),
        cache: sharing.cache.map(|cache| CacheOptions {
            obey_request: cache.obey_request,
            ttl: cache.ttl_us.map(Duration::from_micros),
            stale_while_revalidate: cache.stale_while_revalidate_us.map(Duration::from_micros),
            stale_if_error: cache.stale_if_error_us.map(Duration::from_micros),
            hit_for_miss: Duration::from_micros(cache.hit_for_miss_us),
        }),
        largest: sharing.largest,
        timeout: sharing.timeout_us.map(Duration::from_micros),
        client_path: client_path.map_err(|_| FormatError::Field { what: "SharingOptions", field: "client_path" })?,
        is_for_any_host: sharing.is_for_any_host,
        compression: sharing.compression.as_ref().and_then(decode_compression),
    })
}

/// `None` for a form that this build does not know. The gateway then compresses the reply itself.
fn decode_compression(compression: &pb::Compression) -> Option<Compression> {
    let levels = [CompressionLevel::Fast, CompressionLevel::Default, CompressionLevel::Best];
    Some(Compression {
        coding: ContentCoding::from_name(&compression.coding)?,
        level: levels.into_iter().find(|level| *level as u32 == compression.level)?,
        min_size: compression.min_size.try_into().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_options_with_cluster_scope_are_encoded_and_they_read_back() {
        let second = Duration::from_secs(1);
        let full = SharingOptions {
            key: SharingKey([7; 32]),
            scope: SharingScope::Cluster,
            coalesce: Some(CoalesceOptions { waiters: 3, share_errors: true, lock_age: second }),
            cache: Some(CacheOptions {
                obey_request: true,
                ttl: Some(second),
                stale_while_revalidate: Some(second * 2),
                stale_if_error: Some(second * 3),
                hit_for_miss: second * 4,
            }),
            largest: 5,
            timeout: Some(second * 6),
            client_path: Some("/a?b".parse().unwrap()),
            is_for_any_host: true,
            compression: Some(Compression {
                coding: ContentCoding::Brotli,
                level: CompressionLevel::Best,
                min_size: 7,
            }),
        };
        let empty =
            SharingOptions { coalesce: None, cache: None, timeout: None, client_path: None, compression: None, ..full };
        for sharing in [full.clone(), empty] {
            assert_eq!(decode_sharing(encode_sharing(&sharing).unwrap()).unwrap(), sharing);
        }
        assert!(encode_sharing(&SharingOptions { scope: SharingScope::Gateway, ..full.clone() }).is_none());
        let short_key = pb::SharingOptions { key: Bytes::from_static(&[7; 31]), ..encode_sharing(&full).unwrap() };
        assert!(decode_sharing(short_key).is_err());
    }
}
