//! A base in memory, for tests and simulation.

use std::{
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
};

use imbl::OrdMap;

use crate::{BaseRows, RowBytes, RowPage, Table};

/// Rows that stand for a disk. A copy is another version of them, and shares the switch and the counters.
#[derive(Debug, Clone, Default)]
pub struct FakeRows {
    rows: OrdMap<RowBytes, RowBytes>,
    is_failing: Arc<AtomicBool>,
    scanned: Arc<AtomicU64>,
    lookups: Arc<AtomicU64>,
}

impl FakeRows {
    /// Writes values, and deletes the keys without one.
    pub fn write<'a>(&mut self, changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>) {
        for (key, value) in changes {
            match value {
                Some(value) => self.rows.insert(key.into(), value.into()),
                None => self.rows.remove(key),
            };
        }
    }

    /// Writes the changes of a table over these rows, and returns it over their new version.
    pub fn flush(&mut self, table: &Table) -> Table {
        self.write(table.changes());
        table.rebase(table, Arc::new(self.clone()))
    }

    /// Deletes the rows with these keys.
    pub fn delete_where(&mut self, is_deleted: impl Fn(&[u8]) -> bool) {
        self.rows = self.rows.clone().into_iter().filter(|(key, _)| !is_deleted(key)).collect();
    }

    /// Decides whether reads fail.
    pub fn set_failing(&self, is_failing: bool) {
        self.is_failing.store(is_failing, SeqCst);
    }

    /// The number of rows that scans have read.
    pub fn scanned_rows(&self) -> u64 {
        self.scanned.load(SeqCst)
    }

    /// The number of keys that were looked up one by one.
    pub fn lookups(&self) -> u64 {
        self.lookups.load(SeqCst)
    }

    fn check(&self) -> io::Result<()> {
        if self.is_failing.load(SeqCst) { Err(io::Error::other("this disk was told to fail")) } else { Ok(()) }
    }
}

impl BaseRows for FakeRows {
    fn get(&self, key: &[u8]) -> io::Result<Option<RowBytes>> {
        self.check()?;
        self.lookups.fetch_add(1, SeqCst);
        Ok(self.rows.get(key).cloned())
    }

    fn scan(&self, range: Range<&[u8]>, max_rows: usize) -> io::Result<RowPage> {
        self.check()?;
        let mut page = RowPage::default();
        for (key, value) in self.rows.range(RowBytes::from(range.start)..RowBytes::from(range.end)) {
            page.push((key.clone(), value.clone()), max_rows);
            if page.is_full {
                break;
            }
        }
        self.scanned.fetch_add(page.rows.len() as u64, SeqCst);
        Ok(page)
    }
}
