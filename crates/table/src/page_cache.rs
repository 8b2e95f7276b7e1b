//! Recently read pages of a base. A page has all rows of its range, so it also knows which keys are absent.
//!
//! Queues read, insert and delete keys in order. One page then answers hundreds of lookups, each of which would probe
//! the filter of every file of the database.

use std::{collections::VecDeque, ops::Range, sync::Arc};

use crate::{Row, RowBytes, RowPage, successor};

const MAX_PAGES: usize = 24;

/// The rows of a page that is read ahead of lookups.
pub(crate) const READ_AHEAD_ROWS: usize = 256;

/// Reading ahead costs this much credit. A lookup that no page answers earns one, so random keys waste little.
const READ_AHEAD_COST: u32 = 512;

/// What a lookup earns that a page answers.
const HIT_CREDIT: u32 = 8;

const MAX_CREDIT: u32 = 8 * READ_AHEAD_COST;

/// All rows of the base in a range.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) range: Range<RowBytes>,
    pub(crate) rows: Vec<Row>,
}

impl Page {
    /// The result of a scan of `range`. One that is full covers the range up to its last row.
    pub(crate) fn new(mut range: Range<RowBytes>, page: RowPage) -> Arc<Self> {
        if page.is_full {
            range.end = page.rows.last().map_or_else(|| range.start.clone(), |(key, _)| successor(key));
        }
        Arc::new(Self { range, rows: page.rows })
    }

    /// The number of rows before a key.
    pub(crate) fn position(&self, key: &[u8]) -> usize {
        self.rows.partition_point(|(row_key, _)| **row_key < *key)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<RowBytes> {
        self.rows.get(self.position(key)).filter(|(found, _)| **found == *key).map(|(_, value)| value.clone())
    }
}

#[derive(Debug, Default)]
pub(crate) struct PageCache {
    /// The most recently used one first.
    pages: VecDeque<Arc<Page>>,
    credit: u32,
}

impl PageCache {
    /// Without pages, for the next base of the same table.
    pub(crate) const fn successor(&self) -> Self {
        Self { pages: VecDeque::new(), credit: self.credit }
    }

    /// A page that covers a key.
    pub(crate) fn find(&mut self, key: &[u8]) -> Option<Arc<Page>> {
        let index = self.pages.iter().position(|page| *key < *page.range.end && *page.range.start <= *key)?;
        let page = self.pages.remove(index)?;
        self.pages.push_front(Arc::clone(&page));
        Some(page)
    }

    /// The same for a lookup, which earns credit.
    pub(crate) fn look_up(&mut self, key: &[u8]) -> Option<Arc<Page>> {
        let page = self.find(key);
        self.credit = (self.credit + if page.is_some() { HIT_CREDIT } else { 1 }).min(MAX_CREDIT);
        page
    }

    /// Takes the credit for reading ahead, if there is enough.
    pub(crate) fn take_credit(&mut self) -> bool {
        self.credit.checked_sub(READ_AHEAD_COST).map(|rest| self.credit = rest).is_some()
    }

    pub(crate) fn insert(&mut self, page: Arc<Page>) {
        self.pages.truncate(MAX_PAGES - 1);
        self.pages.push_front(page);
    }
}
