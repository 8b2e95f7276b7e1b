//! The JSON documents of requests and responses.

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

/// A key, with its value if that was asked for.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = StoredKey)]
pub struct ListedKey {
    /// The key.
    pub key: String,
    /// The revision that wrote the value.
    pub revision: u64,
    /// Size of the value in bytes.
    pub size: usize,
    /// When the key expires, in milliseconds since the epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// The value, if it is UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Any other value, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
}

/// A page of keys.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = KeyPage)]
pub struct ListedKeys {
    /// The keys in ascending order, or in the order of the parameters `key`.
    pub keys: Vec<ListedKey>,
    /// Whether there is a further page, which starts `after` the last key.
    pub more: bool,
}

/// An object without its content.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = StoredObject)]
pub struct ListedObject {
    /// The key.
    pub key: String,
    /// Size of the content in bytes.
    pub size: u64,
    /// The media type.
    #[serde(rename = "type")]
    pub content_type: String,
    /// sha256 of the content.
    pub digest: String,
    /// When the object was stored, in milliseconds since the epoch.
    pub modified_ms: u64,
    /// When the object expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
}

/// A page of objects.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ObjectPage)]
pub struct ListedObjects {
    /// The objects in ascending order of their keys.
    pub objects: Vec<ListedObject>,
    /// Whether there is a further page, which starts `after` the last key.
    pub more: bool,
}

/// A URL that needs no token.
#[derive(Debug, Serialize, ToSchema)]
pub struct SignedUrl {
    /// Path and query, valid at every gateway.
    pub url: String,
    /// When the URL stops working.
    #[schema(format = DateTime)]
    pub expires: String,
}

/// Changes of several keys that take effect together or not at all.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AtomicRequest {
    /// From 1 to 100 entries, which are applied in order.
    pub atomic: Vec<AtomicEntry>,
}

/// One of `put`, `increment`, `delete` and `check`, which names the key, with its options.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct AtomicEntry {
    /// The key that gets the value.
    pub put: Option<String>,
    /// The counter that is changed.
    pub increment: Option<String>,
    /// The key that is deleted.
    pub delete: Option<String>,
    /// The key that only has to meet the condition.
    pub check: Option<String>,
    /// For `put`: text, or a number or boolean that is stored as text.
    pub value: Option<serde_json::Value>,
    /// For `put`: any other value, in base64.
    pub value_base64: Option<String>,
    /// For `increment`; 1 by default.
    #[serde(default, deserialize_with = "present")]
    pub amount: Option<i64>,
    /// For `increment`: the lowest sum that is allowed.
    #[serde(default, deserialize_with = "present")]
    pub min: Option<i64>,
    /// For `increment`: the highest sum that is allowed.
    #[serde(default, deserialize_with = "present")]
    pub max: Option<i64>,
    /// The seconds after which the value, or a new counter, expires.
    pub expiration_ttl: Option<f64>,
    /// The condition that the key does not exist.
    pub if_absent: Option<bool>,
    /// The condition that the key has this revision. A missing key has the revision null.
    #[serde(default, deserialize_with = "present")]
    #[schema(value_type = Option<u64>)]
    pub if_revision: Option<KeyRevision>,
}

/// The revision of a key; none if it is missing.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct KeyRevision(pub Option<u64>);

/// The result of an entry.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub enum AtomicResult {
    /// The new value of a counter.
    Sum(i64),
    /// `true`, for all other entries.
    Done(bool),
}

/// Does not take null for a missing member. JavaScript writes it for a number that is not finite.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}
