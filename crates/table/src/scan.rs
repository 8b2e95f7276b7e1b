//! Iterates over a range of a table: the rows of the overlay, merged with the visible rows of the base.

use std::{iter::Peekable, ops::Range, sync::Arc};

use imbl::{ordmap::RangedIter, shared_ptr::DefaultSharedPtr};

use crate::{Row, RowBytes, Table, page_cache::Page, successor, table::Base};

/// Each page of a scan has this many times the rows of the last. Most scans need only their first row.
const PAGE_GROWTH: usize = 16;

/// Pages of this size belong to long scans, and are not cached.
const MAX_PAGE_ROWS: usize = 4_096;

/// A run of hidden rows is remembered as a gap from this length on.
const MIN_GAP_ROWS: usize = 16;

/// The rows of a range, in order.
pub struct Scan<'a> {
    overlay: Peekable<RangedIter<'a, RowBytes, RowBytes, DefaultSharedPtr>>,
    base: Option<Peekable<BaseScan<'a>>>,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(table: &'a Table, range: Range<RowBytes>) -> Self {
        let range = range.start.clone()..range.end.max(range.start);
        let base = table.base.as_deref().map(|base| BaseScan::new(table, base, range.clone()).peekable());
        Self { overlay: table.overlay.range(range).peekable(), base }
    }
}

impl Iterator for Scan<'_> {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        let next_written = self.overlay.peek().map(|(key, _)| *key);
        let is_first = |(key, _): &Row| next_written.is_none_or(|written| key < written);
        let stored = self.base.as_mut().and_then(|base| base.next_if(is_first));
        stored.or_else(|| self.overlay.next().map(|(key, value)| (key.clone(), value.clone())))
    }
}

/// The visible rows of a base.
struct BaseScan<'a> {
    table: &'a Table,
    base: &'a Base,
    range: Range<RowBytes>,
    /// The first key that is not read yet.
    position: RowBytes,
    /// With the indexes of its rows that are not returned yet.
    page: Option<(Arc<Page>, Range<usize>)>,
    page_rows: usize,
    /// The key of the last row that was returned.
    last: Option<RowBytes>,
    has_read: bool,
}

impl<'a> BaseScan<'a> {
    fn new(table: &'a Table, base: &'a Base, range: Range<RowBytes>) -> Self {
        let position = range.start.clone();
        Self { table, base, range, position, page: None, page_rows: 1, last: None, has_read: false }
    }

    /// Reads the next page outside the known gaps; false at the end of the range.
    fn read_page(&mut self) -> bool {
        if self.position >= self.range.end {
            return false;
        }
        let unread = self.position.clone()..self.range.end.clone();
        let span = self.base.gaps.lock().next_span(unread, |mark| self.table.has_mark(mark));
        if span.is_empty() {
            return false;
        }

        let cached = self.base.pages.lock().find(&span.start);
        let page = cached.unwrap_or_else(|| self.read_from_disk(span.clone()));
        self.position = span.end.min(page.range.end.clone());
        let rows = page.position(&span.start)..page.position(&self.position);
        self.page = Some((page, rows));
        self.has_read = true;
        true
    }

    fn read_from_disk(&mut self, span: Range<RowBytes>) -> Arc<Page> {
        let rows = self.base.rows.scan(&*span.start..&*span.end, self.page_rows);
        let page = Page::new(span, rows.unwrap_or_else(|error| self.table.fail(error)));
        if self.page_rows < MAX_PAGE_ROWS {
            self.base.pages.lock().insert(Arc::clone(&page));
        }
        self.page_rows = (self.page_rows * PAGE_GROWTH).min(MAX_PAGE_ROWS);
        page
    }

    fn next_in_page(&mut self) -> Option<Row> {
        let (page, rows) = self.page.as_mut()?;
        page.rows.get(rows.next()?).cloned()
    }

    /// Remembers that there is no visible row between the last one and `end`.
    fn remember_gap(&self, end: RowBytes) {
        let start = self.last.as_deref().map_or_else(|| self.range.start.clone(), successor);
        let table = self.table;
        self.base.gaps.lock().insert(start..end, table.last_hidden.as_ref(), |mark| table.has_mark(mark));
    }
}

impl Iterator for BaseScan<'_> {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        let mut skipped = 0;
        loop {
            let Some((key, value)) = self.next_in_page() else {
                if self.read_page() {
                    continue;
                }
                // Ranges without any row are polled again and again.
                if skipped >= MIN_GAP_ROWS || (self.last.is_none() && self.has_read) {
                    self.remember_gap(self.range.end.clone());
                }
                return None;
            };
            if self.table.hidden.contains_key(&key) {
                skipped += 1;
                continue;
            }

            if skipped >= MIN_GAP_ROWS {
                self.remember_gap(key.clone());
            }
            self.last = Some(key.clone());
            return Some((key, value));
        }
    }
}
