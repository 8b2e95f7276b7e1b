//! Documents of key-value stores and their keys.

use onrush_proto::v1;
use serde::Serialize;
use utoipa::ToSchema;

/// A key-value store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Store)]
pub struct StoreView {
    /// The name.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// Number of keys, including those that have expired and are not deleted yet.
    pub keys: u64,
    /// Size of keys and values with their overhead, as the quota counts it.
    pub bytes: u64,
}

impl From<v1::Store> for StoreView {
    fn from(store: v1::Store) -> Self {
        let v1::Store { namespace, name, keys, bytes } = store;
        Self { name, namespace, keys, bytes }
    }
}

/// A key without its value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct KeyView {
    /// The key.
    pub key: String,
    /// The revision that wrote the value.
    pub revision: u64,
    /// Number of bytes of the value.
    pub size: u64,
    /// When the key expires, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
}

impl From<v1::StoredKey> for KeyView {
    fn from(stored: v1::StoredKey) -> Self {
        let v1::StoredKey { key, revision, size, expires_ms } = stored;
        Self { key, revision, size, expires_ms }
    }
}
