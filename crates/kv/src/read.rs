//! Reads of entries: by key, by prefix, and in pages.

use std::ops::Range;

use onrush_table::{Row, RowBytes, successor};
use onrush_types::StoreName;

use crate::{
    Entry, EntryKey, Key, KeyReader, KeySpace,
    rows::{self, EntryRow},
};

/// Maximum number of keys in one page.
pub const MAX_PAGE_KEYS: usize = 1_000;

/// A page ends after this many bytes of keys and values, so that it fits into a message.
const MAX_PAGE_BYTES: usize = 1 << 20;

/// Which keys of a store are listed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyRange {
    /// Only keys that begin with this text; all if it is empty.
    pub prefix: String,
    /// Only keys after this one: the last one of the previous page.
    pub after: Option<Key>,
    /// Maximum number of keys, up to [`MAX_PAGE_KEYS`]; 0 stands for the maximum.
    pub limit: usize,
}

/// Some keys of a store, in order.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeyPage {
    /// The keys with their entries.
    pub entries: Vec<(Key, Entry)>,
    /// Whether there are further keys.
    pub has_more: bool,
}

impl<'a> KeyReader<'a> {
    /// An entry that exists at this time.
    pub fn get(self, store: &StoreName, key: &Key, now_ms: u64) -> Option<Entry> {
        self.read_entry(self.table.get(&rows::entry_key(store, key))?, now_ms)
    }

    /// The same for callers that tend to use keys in order, and may wait for the disk.
    pub fn get_reading_ahead(self, store: &StoreName, key: &Key, now_ms: u64) -> Option<Entry> {
        self.read_entry(self.table.get_reading_ahead(&rows::entry_key(store, key))?, now_ms)
    }

    fn read_entry(self, row: RowBytes, now_ms: u64) -> Option<Entry> {
        Some(self.with_cluster_time(self.decode_row(row).entry)).filter(|entry| !entry.is_expired(now_ms))
    }

    /// The entries with a prefix that exist at this time, from the key `first` on. They are read as they are needed.
    pub fn scan(
        self,
        store: &'a StoreName,
        prefix: &str,
        first: &str,
        now_ms: u64,
    ) -> impl Iterator<Item = (Key, Entry)> + use<'a> {
        self.0.table.scan(rows::entries_of_store(store, prefix, first)).filter_map(move |(row_key, row)| {
            let entry = self.read_entry(row, now_ms)?;
            Some((self.check_decoded(rows::read_key(store, &row_key)), entry))
        })
    }

    /// A page of a store's keys at this time.
    pub fn list(self, store: &StoreName, range: &KeyRange, now_ms: u64) -> KeyPage {
        let limit = if range.limit == 0 { MAX_PAGE_KEYS } else { range.limit.min(MAX_PAGE_KEYS) };
        let mut page = KeyPage::default();
        let mut bytes = 0;
        for (key, entry) in self.scan(store, &range.prefix, range.after.as_ref().map_or("", Key::as_str), now_ms) {
            if range.after.as_ref() == Some(&key) {
                continue;
            }
            bytes += key.as_str().len() + entry.value.len();
            if page.entries.len() == limit || (bytes > MAX_PAGE_BYTES && !page.entries.is_empty()) {
                page.has_more = true;
                break;
            }
            page.entries.push((key, entry));
        }
        page
    }

    /// All entries in order, including expired ones that are not deleted yet.
    pub fn entries(self) -> impl Iterator<Item = (EntryKey, Entry)> + use<'a> {
        self.entries_after(None)
    }

    /// The same, after this key.
    pub fn entries_after(self, after: Option<&EntryKey>) -> impl Iterator<Item = (EntryKey, Entry)> + use<'a> {
        let mut range = rows::all_entries();
        if let Some(EntryKey { store, key }) = after {
            range.start = successor(&rows::entry_key(store, key));
        }
        self.0.read_rows(range).map(move |(key, row)| (key, self.with_cluster_time(row.entry)))
    }
}

impl KeySpace {
    pub(crate) fn get_row(&self, store: &StoreName, key: &Key) -> Option<EntryRow> {
        self.table.get(&rows::entry_key(store, key)).map(|row| self.decode_row(row))
    }

    pub(crate) fn entry_rows(&self) -> impl Iterator<Item = (EntryKey, EntryRow)> {
        self.read_rows(rows::all_entries())
    }

    fn read_rows(&self, range: Range<RowBytes>) -> impl Iterator<Item = (EntryKey, EntryRow)> {
        let read = |(key, row): Row| (self.check_decoded(rows::read_entry_key(&key)), self.decode_row(row));
        self.table.scan(range).map(read)
    }
}
