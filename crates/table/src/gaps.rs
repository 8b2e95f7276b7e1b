//! Remembers ranges in which a base has no visible row, so that a scan starts after them.
//!
//! A queue is read and deleted at its head. Without this, each scan would skip all deletions so far: first those in the
//! overlay, then the tombstones of the database until they are compacted.

use std::{collections::BTreeMap, ops::Range};

use crate::RowBytes;

/// Beyond this number, gaps that no scan has used since the last eviction are forgotten.
const MAX_GAPS: usize = 4_096;

/// The last row of the base that a table has hidden. Another table has hidden all that this one has if it has the same
/// mark, because marks are never removed, and their numbers are unique among all copies of a table.
#[derive(Debug, Clone)]
pub(crate) struct HiddenMark {
    pub(crate) key: RowBytes,
    pub(crate) number: u64,
}

#[derive(Debug)]
struct Gap {
    end: RowBytes,
    /// The gap holds for the tables with this mark; `None` for all.
    since: Option<HiddenMark>,
    is_used: bool,
}

/// Disjoint gaps by their first key. All copies of a table share them.
#[derive(Debug, Default)]
pub(crate) struct Gaps(BTreeMap<RowBytes, Gap>);

impl Gaps {
    /// The next part of `range` that must be read, which may be empty. `has_mark` describes the reading table.
    pub(crate) fn next_span(
        &mut self,
        range: Range<RowBytes>,
        has_mark: impl Fn(&HiddenMark) -> bool,
    ) -> Range<RowBytes> {
        let Range { mut start, end } = range;
        if let Some((_, gap)) = self.0.range_mut(..=start.clone()).next_back()
            && gap.end > start
            && gap.since.as_ref().is_none_or(has_mark)
        {
            gap.is_used = true;
            start = gap.end.clone();
        }

        let next_gap = self.0.range(start.clone()..).map(|(first, _)| first).find(|first| **first > start);
        let end = next_gap.filter(|first| **first < end).cloned().unwrap_or(end);
        start..end
    }

    /// Adds a gap that a table with the mark `since` has found. Gaps of newer tables take precedence.
    pub(crate) fn insert(
        &mut self,
        range: Range<RowBytes>,
        since: Option<&HiddenMark>,
        has_mark: impl Fn(&HiddenMark) -> bool,
    ) {
        let number = |mark: Option<&HiddenMark>| mark.map(|mark| mark.number);
        let touching = self.0.range(..=range.end.clone()).rev().take_while(|(_, gap)| gap.end >= range.start);
        let touching: Vec<_> = touching.collect();
        if touching.iter().any(|(_, gap)| number(gap.since.as_ref()) > number(since)) {
            return;
        }

        let Range { mut start, mut end } = range;
        for first in touching.into_iter().map(|(first, _)| first.clone()).collect::<Vec<_>>() {
            if let Some(gap) = self.0.remove(&first).filter(|gap| gap.since.as_ref().is_none_or(&has_mark)) {
                start = start.min(first);
                end = end.max(gap.end);
            }
        }
        self.evict_if_full();
        self.0.insert(start, Gap { end, since: since.cloned(), is_used: false });
    }

    fn evict_if_full(&mut self) {
        if self.0.len() >= MAX_GAPS {
            self.0.retain(|_, gap| std::mem::take(&mut gap.is_used));
        }
    }

    /// The gaps that hold for a table.
    pub(crate) fn ranges(&self, has_mark: impl Fn(&HiddenMark) -> bool) -> Vec<Range<RowBytes>> {
        let valid = self.0.iter().filter(|(_, gap)| gap.since.as_ref().is_none_or(&has_mark));
        valid.map(|(first, gap)| first.clone()..gap.end.clone()).collect()
    }
}
