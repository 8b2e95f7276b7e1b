//! An open key-value store and its operations. Guests hold it as a resource, which `wasi:keyvalue` calls a bucket and
//! Spin a store. All reads are linearizable.

use std::sync::Arc;

use onrush_kv::{
    Change, Consistency, Entry, InvalidKey, Key, KeyRange, KeyValueStore, MAX_WRITES, StoreError, Write, Written,
};
use onrush_store_api::MAX_VALUE_BYTES;
use onrush_types::{Code, StoreName};
use parking_lot::Mutex;
use wasmtime::component::{ComponentType, Lower};

use super::list_cursors::ListCursors;

/// How many values are read at once, because each may have 1 MiB.
const VALUES_PER_READ: usize = 16;

/// Maximum size of all keys or values that one call returns, in bytes.
pub(super) const MAX_RESULT_BYTES: usize = 16 << 20;

/// A key and its value; none if the key does not exist.
pub(super) type KeyValue = (String, Option<Vec<u8>>);

/// An open key-value store.
#[derive(Clone)]
pub(crate) struct Bucket {
    keys: Arc<dyn KeyValueStore>,
    store: StoreName,
    cursors: Arc<Mutex<ListCursors>>,
}

/// A page of keys in order, as `wasi:keyvalue` defines it.
#[derive(ComponentType, Lower)]
#[component(record)]
pub(super) struct ListedKeys<C> {
    pub(super) keys: Vec<String>,
    /// Where the next page begins; none if there are no further keys.
    pub(super) cursor: Option<C>,
}

impl Bucket {
    pub(super) fn new(keys: Arc<dyn KeyValueStore>, store: StoreName) -> Self {
        Self { keys, store, cursors: Arc::default() }
    }

    pub(super) async fn get(self, key: String) -> Result<Option<Vec<u8>>, StoreError> {
        let entry = self.read(&parse_key(&key)?).await?;
        Ok(entry.map(|entry| entry.value.into()))
    }

    pub(super) async fn exists(self, key: String) -> Result<bool, StoreError> {
        Ok(self.read(&parse_key(&key)?).await?.is_some())
    }

    pub(super) async fn set(self, key: String, value: Vec<u8>) -> Result<(), StoreError> {
        self.set_many(vec![(key, value)]).await
    }

    pub(super) async fn delete(self, key: String) -> Result<(), StoreError> {
        self.delete_many(vec![key]).await
    }

    /// Adds to a counter and returns its new value.
    pub(super) async fn increment(self, key: String, amount: i64) -> Result<i64, StoreError> {
        let write = Write::new(parse_key(&key)?, Change::Add { amount, expires_ms: None });
        let written = self.write(write).await?;
        let missing = || StoreError::new(Code::Internal, "the store returned no counter");
        written.counters.first().copied().ok_or_else(missing)
    }

    /// The same for an interface without negative counters. An increment that it cannot report changes nothing.
    pub(super) async fn increment_unsigned(self, key: String, amount: u64) -> Result<u64, StoreError> {
        let refusal =
            |reason: &str| StoreError::new(Code::BadRequest, format!("cannot add {amount} to {key:?}: {reason}"));
        let negative = || refusal("the counter would be negative, which needs wasi:keyvalue@0.2.0-draft2");
        let amount = i64::try_from(amount).map_err(|_| refusal("counters are signed numbers of 64 bits"))?;
        let current = self.read(&parse_key(&key)?).await?.and_then(|entry| entry.as_counter());
        if current.is_some_and(|current| current < -amount) {
            return Err(negative());
        }

        // Without a condition, so that concurrent increments do not fail each other.
        if let Ok(total) = u64::try_from(self.clone().increment(key.clone(), amount).await?) {
            return Ok(total);
        }
        // Another interface has lowered the counter since the read.
        self.increment(key.clone(), -amount).await?;
        Err(negative())
    }

    pub(super) async fn get_many(self, names: Vec<String>) -> Result<Vec<KeyValue>, StoreError> {
        let keys = names.iter().map(|name| parse_key(name)).collect::<Result<Vec<_>, _>>()?;
        let mut values: Vec<Option<Vec<u8>>> = Vec::new();
        let mut bytes = 0;
        for some in keys.chunks(VALUES_PER_READ) {
            for entry in self.keys.get(&self.store, some, Consistency::Fresh).await? {
                bytes += entry.as_ref().map_or(0, |entry| entry.value.len());
                values.push(entry.map(|entry| entry.value.into()));
            }
            check_result(bytes, "values", "read fewer keys at once")?;
        }
        Ok(names.into_iter().zip(values).collect())
    }

    /// Takes effect as a whole for up to [`MAX_WRITES`] keys.
    pub(super) async fn set_many(self, values: Vec<(String, Vec<u8>)>) -> Result<(), StoreError> {
        let writes = values.into_iter().map(|(key, value)| Ok(Write::new(parse_key(&key)?, store_value(value)?)));
        self.write_all(writes.collect::<Result<_, StoreError>>()?).await
    }

    /// Takes effect as a whole for up to [`MAX_WRITES`] keys.
    pub(super) async fn delete_many(self, keys: Vec<String>) -> Result<(), StoreError> {
        let writes = keys.iter().map(|key| Ok(Write::new(parse_key(key)?, Change::Delete)));
        self.write_all(writes.collect::<Result<_, StoreError>>()?).await
    }

    /// A page of keys. The cursor is the last key of the previous page.
    pub(super) async fn list(self, cursor: Option<String>) -> Result<ListedKeys<String>, StoreError> {
        let after = cursor.as_deref().map(parse_key).transpose()?;
        let page = self.list_after(after).await?;
        Ok(ListedKeys { keys: page.keys, cursor: page.cursor.map(|key| key.to_string()) })
    }

    /// A page of keys. The cursor is a number that stands for the last key of the previous page.
    pub(super) async fn list_numbered(self, cursor: Option<u64>) -> Result<ListedKeys<u64>, StoreError> {
        let after = match cursor {
            None | Some(0) => None,
            Some(number) => Some(self.cursors.lock().find(number)?),
        };
        let page = self.list_after(after).await?;
        Ok(ListedKeys { keys: page.keys, cursor: page.cursor.map(|key| self.cursors.lock().add(key)) })
    }

    /// All keys, for interfaces without pages.
    pub(super) async fn list_all(self) -> Result<Vec<String>, StoreError> {
        let mut all = Vec::new();
        let mut bytes = 0;
        let mut after = None;
        loop {
            let page = self.list_after(after).await?;
            bytes += page.keys.iter().map(String::len).sum::<usize>();
            check_result(bytes, "keys", "list them in pages with wasi:keyvalue, or with $ONRUSH_STATE_URL")?;
            all.extend(page.keys);
            after = page.cursor;
            if after.is_none() {
                return Ok(all);
            }
        }
    }

    async fn list_after(&self, after: Option<Key>) -> Result<ListedKeys<Key>, StoreError> {
        let range = KeyRange { after, ..KeyRange::default() };
        let page = self.keys.list(&self.store, &range, Consistency::Fresh).await?;
        let last = page.entries.last().map(|(key, _)| key.clone());
        let keys = page.entries.iter().map(|(key, _)| key.to_string()).collect();
        Ok(ListedKeys { keys, cursor: last.filter(|_| page.has_more) })
    }

    pub(super) async fn read(&self, key: &Key) -> Result<Option<Entry>, StoreError> {
        let entries = self.keys.get(&self.store, std::slice::from_ref(key), Consistency::Fresh).await?;
        Ok(entries.into_iter().next().flatten())
    }

    pub(super) async fn write(&self, write: Write) -> Result<Written, StoreError> {
        self.keys.write(&self.store, vec![write]).await
    }

    async fn write_all(&self, writes: Vec<Write>) -> Result<(), StoreError> {
        for some in writes.chunks(MAX_WRITES) {
            self.keys.write(&self.store, some.to_vec()).await?;
        }
        Ok(())
    }
}

pub(super) fn parse_key(text: &str) -> Result<Key, StoreError> {
    text.parse().map_err(|error: InvalidKey| StoreError::new(Code::BadRequest, format!("invalid key: {error}")))
}

pub(super) fn store_value(value: Vec<u8>) -> Result<Change, StoreError> {
    if value.len() > MAX_VALUE_BYTES {
        let message = format!("a value has at most {MAX_VALUE_BYTES} bytes; store larger ones as objects");
        return Err(StoreError::new(Code::TooLarge, message));
    }
    Ok(Change::Set { value: value.into(), expires_ms: None })
}

/// Refuses a result that would need too much memory.
fn check_result(bytes: usize, what: &str, advice: &str) -> Result<(), StoreError> {
    if bytes <= MAX_RESULT_BYTES {
        return Ok(());
    }
    let message = format!("these {what} have more than {} MiB: {advice}", MAX_RESULT_BYTES >> 20);
    Err(StoreError::new(Code::TooLarge, message))
}

#[cfg(test)]
mod tests;
