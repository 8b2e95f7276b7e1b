//! The map: its overlay, and how a flush moves that into the base.

use std::{
    fmt,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use imbl::{OrdMap, ordmap::DiffItem};
use parking_lot::Mutex;

use crate::{
    BaseRows, ReadError, RowBytes, Scan,
    gaps::{Gaps, HiddenMark},
    page_cache::{Page, PageCache, READ_AHEAD_ROWS},
    row_cache::RowCache,
    successor,
};

/// The memory of a row in the overlay, beside its key and its value.
const ROW_OVERHEAD: u64 = 96;

/// The range of all keys. Each begins with a byte from 1 to 0xfe, so the owner of the disk can store rows of its own.
pub fn all_keys() -> Range<RowBytes> {
    Arc::from([1])..Arc::from([0xff])
}

/// An ordered map. Without a base, all rows are in memory.
#[derive(Clone, Default)]
pub struct Table {
    /// The rows that were written after the base.
    pub(crate) overlay: OrdMap<RowBytes, RowBytes>,
    /// The keys of the base whose rows were deleted or replaced, each with the number of its mark.
    pub(crate) hidden: OrdMap<RowBytes, u64>,
    pub(crate) last_hidden: Option<HiddenMark>,
    pub(crate) base: Option<Arc<Base>>,
    overlay_bytes: u64,
}

/// The rows on disk, with what all tables over them share.
pub(crate) struct Base {
    pub(crate) rows: Arc<dyn BaseRows>,
    pub(crate) gaps: Mutex<Gaps>,
    pub(crate) pages: Mutex<PageCache>,
    hot_rows: RowCache,
    next_mark: AtomicU64,
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Table({} rows in memory, {} hidden)", self.overlay.len(), self.hidden.len())
    }
}

impl Table {
    /// The rows of a base, without changes.
    pub fn over(rows: Arc<dyn BaseRows>) -> Self {
        let base = Base {
            rows,
            gaps: Mutex::default(),
            pages: Mutex::default(),
            hot_rows: RowCache::default(),
            next_mark: AtomicU64::new(0),
        };
        Self { base: Some(Arc::new(base)), ..Self::default() }
    }

    /// Whether rows were flushed.
    pub fn has_base(&self) -> bool {
        self.base.is_some()
    }

    /// About the memory that a flush would free.
    pub fn overlay_bytes(&self) -> u64 {
        self.overlay_bytes
    }

    /// Whether reads may wait for the disk.
    pub fn may_block(&self) -> bool {
        self.base.as_ref().is_some_and(|base| base.rows.exceeds_cache())
    }

    /// Whether [`get`](Self::get) may wait for the disk.
    pub fn may_block_on(&self, key: &[u8]) -> bool {
        let Some(base) = self.base.as_deref().filter(|base| base.rows.exceeds_cache()) else { return false };
        if base.hot_rows.get(key).is_some() || self.overlay.contains_key(key) {
            return false;
        }

        // Any other error is repeated by the read that follows.
        base.rows.get_cached(key).map(|value| base.hot_rows.insert(key, value)).is_err()
    }

    /// The value of a key.
    pub fn get(&self, key: &[u8]) -> Option<RowBytes> {
        self.overlay.get(key).cloned().or_else(|| self.get_hot_row(key))
    }

    /// The same for callers that tend to use keys in order, and may wait for the disk.
    pub fn get_reading_ahead(&self, key: &[u8]) -> Option<RowBytes> {
        self.overlay.get(key).cloned().or_else(|| self.get_from_base(key))
    }

    /// The rows of a range, in order. They are read as they are needed.
    pub fn scan(&self, range: Range<RowBytes>) -> Scan<'_> {
        Scan::new(self, range)
    }

    /// Inserts a row, and returns the value that it replaces.
    pub fn insert(&mut self, key: RowBytes, value: RowBytes) -> Option<RowBytes> {
        self.insert_into_overlay(key.clone(), value).or_else(|| self.hide_if_present(&key))
    }

    /// Inserts a row whose key is known to be absent, without reading the base.
    pub fn insert_absent(&mut self, key: RowBytes, value: RowBytes) {
        self.insert_into_overlay(key, value);
    }

    /// Removes a row, and returns its value.
    pub fn remove(&mut self, key: &RowBytes) -> Option<RowBytes> {
        self.remove_from_overlay(key).or_else(|| self.hide_if_present(key))
    }

    /// Removes a row that is known to be present, without reading the base.
    pub fn remove_present(&mut self, key: &RowBytes) {
        if self.remove_from_overlay(key).is_none() {
            self.hide(key);
        }
    }

    /// What a flush writes to the base: keys in order, with their new values, and `None` for deleted ones. A row that
    /// was inserted and removed since the last flush is not among them.
    pub fn changes(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        let mut hidden = self.hidden.keys().peekable();
        let mut written = self.overlay.iter().peekable();
        std::iter::from_fn(move || {
            if let Some(key) = hidden.next_if(|key| written.peek().is_none_or(|(written, _)| key < written)) {
                return Some((&**key, None));
            }
            let (key, value) = written.next()?;
            hidden.next_if_eq(&key);
            Some((&**key, Some(&**value)))
        })
    }

    /// The same rows over a new base, which has the rows of `flushed`. This table is `flushed` with later changes; the
    /// time depends only on those.
    #[must_use]
    pub fn rebase(&self, flushed: &Self, rows: Arc<dyn BaseRows>) -> Self {
        let mut rebased = Self::over(rows);
        rebased.inherit_caches(self, flushed);

        for change in flushed.hidden.diff(&self.hidden) {
            if let DiffItem::Add(key, _) = change {
                rebased.hide(key);
            }
        }
        for change in flushed.overlay.diff(&self.overlay) {
            match change {
                DiffItem::Add(key, value) => rebased.insert_absent(key.clone(), value.clone()),
                DiffItem::Remove(key, _) => rebased.hide(key),
                DiffItem::Update { new: (key, value), .. } => {
                    rebased.hide(key);
                    rebased.insert_absent(key.clone(), value.clone());
                }
            }
        }
        rebased
    }

    /// Stops the caller as a failed read does: for a row that is not what was written.
    pub fn fail(&self, why: impl fmt::Display) -> ! {
        let error = ReadError(why.to_string());
        if let Some(base) = &self.base {
            base.rows.report(&error);
        }
        error.unwind()
    }

    pub(crate) fn has_mark(&self, mark: &HiddenMark) -> bool {
        self.hidden.get(&mark.key) == Some(&mark.number)
    }

    /// Keeps the parts of each gap before and after the rows that the flush has written into it.
    fn inherit_caches(&self, previous: &Self, flushed: &Self) {
        let (Some(old), Some(new)) = (&previous.base, &self.base) else { return };
        *new.pages.lock() = old.pages.lock().successor();
        let ranges = old.gaps.lock().ranges(|mark| previous.has_mark(mark));

        let mut gaps = new.gaps.lock();
        for range in ranges {
            let written = || flushed.overlay.range(range.clone()).map(|(key, _)| key);
            let parts = match (written().next(), written().next_back()) {
                (Some(first), Some(last)) => vec![range.start.clone()..first.clone(), successor(last)..range.end],
                _ => vec![range],
            };
            for part in parts.into_iter().filter(|part| !part.is_empty()) {
                gaps.insert(part, None, |_| false);
            }
        }
    }

    /// The base, unless its row with this key is hidden.
    fn base_of(&self, key: &[u8]) -> Option<&Base> {
        self.base.as_deref().filter(|_| !self.hidden.contains_key(key))
    }

    fn get_hot_row(&self, key: &[u8]) -> Option<RowBytes> {
        let base = self.base_of(key)?;
        if let Some(row) = base.hot_rows.get(key) {
            return row.value;
        }

        let value = base.rows.get(key).unwrap_or_else(|error| self.fail(error));
        base.hot_rows.insert(key, value.clone());
        value
    }

    fn get_from_base(&self, key: &[u8]) -> Option<RowBytes> {
        let base = self.base_of(key)?;
        match self.find_page(base, key) {
            Some(page) => page.get(key),
            None => base.rows.get(key).unwrap_or_else(|error| self.fail(error)),
        }
    }

    /// A page that covers a key, if there is one or it is worth reading.
    fn find_page(&self, base: &Base, key: &[u8]) -> Option<Arc<Page>> {
        let mut pages = base.pages.lock();
        let found = pages.look_up(key);
        if found.is_some() || !pages.take_credit() {
            return found;
        }
        drop(pages);

        let range = RowBytes::from(key)..all_keys().end;
        let rows = base.rows.read_ahead(&*range.start..&*range.end, READ_AHEAD_ROWS);
        let page = Page::new(range, rows.unwrap_or_else(|error| self.fail(error)));
        (!page.range.is_empty()).then(|| {
            base.pages.lock().insert(Arc::clone(&page));
            page
        })
    }

    fn hide_if_present(&mut self, key: &RowBytes) -> Option<RowBytes> {
        let value = self.get_from_base(key)?;
        self.hide(key);
        Some(value)
    }

    fn hide(&mut self, key: &RowBytes) {
        let Some(base) = &self.base else { return };
        let number = base.next_mark.fetch_add(1, Ordering::Relaxed);
        self.hidden.insert(key.clone(), number);
        self.last_hidden = Some(HiddenMark { key: key.clone(), number });
        self.overlay_bytes += memory_of(key, &[]);
    }

    fn insert_into_overlay(&mut self, key: RowBytes, value: RowBytes) -> Option<RowBytes> {
        let key_bytes = memory_of(&key, &[]);
        self.overlay_bytes += memory_of(&key, &value);
        let replaced = self.overlay.insert(key, value)?;
        self.overlay_bytes -= key_bytes + replaced.len() as u64;
        Some(replaced)
    }

    fn remove_from_overlay(&mut self, key: &[u8]) -> Option<RowBytes> {
        let value = self.overlay.remove(key)?;
        self.overlay_bytes -= memory_of(key, &value);
        Some(value)
    }
}

const fn memory_of(key: &[u8], value: &[u8]) -> u64 {
    ROW_OVERHEAD + (key.len() + value.len()) as u64
}

#[cfg(test)]
mod tests;
