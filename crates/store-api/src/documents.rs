//! The JSON documents of responses.

use serde::Serialize;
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
