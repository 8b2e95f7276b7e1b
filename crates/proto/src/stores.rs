//! Converts requests, commands and rows of key-value stores to and from the messages of
//! `onrush/internal/v1/stores.proto`, and carries the requests of nodes without a replica to those with one.
//!
//! Values are copied out of messages: a part of a message would keep the whole message in memory.
mod command; // proposals and their outcomes
mod request; // requests between nodes
mod rows; // the state as a snapshot
mod service; // the gRPC service and its client

pub use self::{
    request::{StoreOperation, StoreReply, StoreRequest},
    rows::{decode_entries, decode_key_space, encode_entries, encode_key_space},
    service::{LocalStores, StoresClient, StoresService},
};

use onrush_kv::{Entry, Key};
use onrush_types::StoreName;

use crate::{FormatError, internal};

const fn invalid(what: &'static str, field: &'static str) -> FormatError {
    FormatError::Field { what, field }
}

fn read_key(what: &'static str, text: &str) -> Result<Key, FormatError> {
    text.parse().map_err(|_| invalid(what, "key"))
}

impl From<&StoreName> for internal::StoreName {
    fn from(name: &StoreName) -> Self {
        Self { namespace: name.namespace.to_string(), name: name.name.to_string() }
    }
}

fn read_store(what: &'static str, name: Option<internal::StoreName>) -> Result<StoreName, FormatError> {
    let name = name.ok_or_else(|| invalid(what, "store"))?;
    let label = |text: String| text.parse().map_err(|_| invalid(what, "store"));
    Ok(StoreName::new(label(name.namespace)?, label(name.name)?))
}

fn write_entry(key: &Key, entry: &Entry) -> internal::KeyEntry {
    internal::KeyEntry {
        key: key.to_string(),
        value: entry.value.clone(),
        revision: entry.revision,
        expires_ms: entry.expires_ms,
        content_bytes: entry.content_bytes,
    }
}

fn read_entry(entry: &internal::KeyEntry) -> Result<(Key, Entry), FormatError> {
    let value = bytes::Bytes::copy_from_slice(&entry.value);
    let key = read_key("KeyEntry", &entry.key)?;
    let internal::KeyEntry { revision, expires_ms, content_bytes, .. } = *entry;
    Ok((key, Entry { value, revision, expires_ms, content_bytes }))
}
