//! The interface to the rows on disk.

use std::{io, ops::Range, sync::Arc};

use crate::ReadError;

/// A key or a value.
pub type RowBytes = Arc<[u8]>;

/// A key and its value.
pub type Row = (RowBytes, RowBytes);

/// A page ends with the row that reaches this size.
const MAX_PAGE_BYTES: usize = 256 << 10;

/// Consecutive rows.
#[derive(Debug, Default)]
pub struct RowPage {
    /// In the order of their keys.
    pub rows: Vec<Row>,
    /// Whether the page ended at a limit. The range may have no further row even so.
    pub is_full: bool,
    bytes: usize,
}

impl RowPage {
    /// Appends a row, and notes whether the page has reached `max_rows` or 256 KiB.
    pub fn push(&mut self, row: Row, max_rows: usize) {
        self.bytes += row.0.len() + row.1.len();
        self.rows.push(row);
        self.is_full = self.rows.len() >= max_rows || self.bytes >= MAX_PAGE_BYTES;
    }
}

/// One version of the rows on disk. It never changes.
pub trait BaseRows: Send + Sync + 'static {
    /// The value of a key.
    ///
    /// # Errors
    /// The disk's.
    fn get(&self, key: &[u8]) -> io::Result<Option<RowBytes>>;

    /// The first rows of a range. Reads nothing beyond them, since that may mean skipping many deleted rows.
    ///
    /// # Errors
    /// The disk's.
    fn scan(&self, range: Range<&[u8]>, max_rows: usize) -> io::Result<RowPage>;

    /// The same for rows that may not be needed. The page may be full early, even without a row, where many deleted
    /// rows follow.
    ///
    /// # Errors
    /// The disk's.
    fn read_ahead(&self, range: Range<&[u8]>, max_rows: usize) -> io::Result<RowPage> {
        self.scan(range, max_rows)
    }

    /// Whether there are more rows than the cache holds, so that reads may wait for the disk.
    fn exceeds_cache(&self) -> bool {
        false
    }

    /// Like [`get`](Self::get), but never waits for the disk.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the cache cannot answer.
    fn get_cached(&self, key: &[u8]) -> io::Result<Option<RowBytes>> {
        self.get(key)
    }

    /// Tells the owner of the rows that they cannot be trusted any more.
    fn report(&self, _error: &ReadError) {}
}

/// The smallest key after this one.
pub fn successor(key: &[u8]) -> RowBytes {
    [key, &[0]].concat().into()
}
