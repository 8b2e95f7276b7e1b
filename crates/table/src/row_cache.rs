//! Recently read rows of a base. A hot key then costs one comparison, instead of a probe of each file of the database.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use parking_lot::Mutex;

use crate::RowBytes;

/// Each key has one slot, and replaces the row that is there.
const SLOTS: usize = 2_048;

/// Larger values are not cached.
const MAX_VALUE_BYTES: usize = 2_048;

/// The result of a lookup.
#[derive(Debug, Clone)]
pub(crate) struct CachedRow {
    key: RowBytes,
    /// `None` if the base has no such row.
    pub(crate) value: Option<RowBytes>,
}

#[derive(Debug)]
pub(crate) struct RowCache(Box<[Mutex<Option<CachedRow>>]>);

impl Default for RowCache {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| Mutex::default()).collect())
    }
}

impl RowCache {
    pub(crate) fn get(&self, key: &[u8]) -> Option<CachedRow> {
        self.slot(key).lock().as_ref().filter(|row| *row.key == *key).cloned()
    }

    pub(crate) fn insert(&self, key: &[u8], value: Option<RowBytes>) {
        if value.as_ref().is_none_or(|value| value.len() <= MAX_VALUE_BYTES) {
            *self.slot(key).lock() = Some(CachedRow { key: key.into(), value });
        }
    }

    fn slot(&self, key: &[u8]) -> &Mutex<Option<CachedRow>> {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
        &self.0[usize::try_from(hash % SLOTS as u64).unwrap_or_default()]
    }
}
