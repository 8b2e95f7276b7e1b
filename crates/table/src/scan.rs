//! Iterates over a range of a table: the rows of the overlay, merged with those of the base that are not hidden.

use std::{iter::Peekable, ops::Range, vec};

use imbl::{ordmap::RangedIter, shared_ptr::DefaultSharedPtr};

use crate::{Row, RowBytes, Table, successor, table::Base};

/// Each page of a scan has this many times the rows of the last. Most scans need only their first row.
const PAGE_GROWTH: usize = 8;

const MAX_PAGE_ROWS: usize = 2_048;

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
    page: vec::IntoIter<Row>,
    page_rows: usize,
    /// The key of the last row that was returned.
    last: Option<RowBytes>,
    has_read: bool,
}

impl<'a> BaseScan<'a> {
    fn new(table: &'a Table, base: &'a Base, range: Range<RowBytes>) -> Self {
        let position = range.start.clone();
        Self { table, base, range, position, page: Vec::new().into_iter(), page_rows: 1, last: None, has_read: false }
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

        let page = self.base.rows.scan(&*span.start..&*span.end, self.page_rows);
        let page = page.unwrap_or_else(|error| self.table.fail(error));
        self.position = page.rows.last().filter(|_| page.is_full).map_or(span.end, |(key, _)| successor(key));
        self.page = page.rows.into_iter();
        self.page_rows = (self.page_rows * PAGE_GROWTH).min(MAX_PAGE_ROWS);
        self.has_read = true;
        true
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
            let Some((key, value)) = self.page.next() else {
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
