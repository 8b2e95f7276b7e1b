//! Conversions of key-value stores and their keys.

use onrush_kv::{Condition, Entry, Key, KeyRange, StoreUsage};
use onrush_proto::v1::{self, set_key_request};

use crate::{ApiError, parse::field};

/// The condition of a write.
pub(crate) const fn condition(wire: Option<&set_key_request::Condition>) -> Condition {
    match wire {
        Some(set_key_request::Condition::IfAbsent(true)) => Condition::Absent,
        Some(set_key_request::Condition::IfRevision(revision)) => Condition::Revision(*revision),
        Some(set_key_request::Condition::IfAbsent(false)) | None => Condition::None,
    }
}

/// Which keys a request lists.
pub(crate) fn key_range(request: &v1::ListKeysRequest) -> Result<KeyRange, ApiError> {
    let after = (!request.after.is_empty()).then(|| field("after", &request.after)).transpose()?;
    let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
    Ok(KeyRange { prefix: request.prefix.clone(), after, limit })
}

/// A key without its value.
pub(crate) fn key_to_wire(key: &Key, entry: &Entry) -> v1::StoredKey {
    v1::StoredKey {
        key: key.to_string(),
        revision: entry.revision,
        size: entry.value.len() as u64,
        expires_ms: entry.expires_ms,
    }
}

/// A store and its size.
pub(crate) fn store_to_wire(store: &StoreUsage) -> v1::Store {
    v1::Store {
        namespace: store.name.namespace.to_string(),
        name: store.name.name.to_string(),
        keys: store.keys,
        bytes: store.bytes,
    }
}
