//! Handles runs whose wait starts in the future, because the clock that set it was ahead. They get a second due row,
//! for the time when the wait has passed by the current clock. The run itself is unchanged, in case the current clock
//! is wrong.

use std::collections::BTreeMap;

use bytes::Bytes;
use onrush_async_calls::{ClockStep, corrected_end_ms};
use onrush_kv::{Key, Write};
use onrush_types::InvocationId;

use crate::rows::{FIRST_TIME, RunsView, due_key, last_id, set};

/// Maximum number of rows that one round checks.
const PAGE: usize = 500;

/// Scans the rows that are not due yet, one page at a time.
#[derive(Default)]
pub(super) struct Reminders {
    /// The last row that was checked; `None` at the start of a pass.
    cursor: Option<Key>,
    /// The rows that this leader has added.
    added: BTreeMap<InvocationId, Key>,
}

impl Reminders {
    pub(super) fn next_page(&mut self, view: &RunsView<'_>, clock_step: Option<ClockStep>) -> Vec<Write> {
        if self.cursor.is_none() {
            self.added.retain(|_, row| view.get(row).is_some());
        }
        let page = view.later_rows(self.cursor.take(), PAGE);
        self.cursor = page.entries.last().filter(|_| page.has_more).map(|(key, _)| key.clone());
        page.entries.iter().filter_map(|(key, _)| self.remind(view, last_id(key)?, clock_step)).collect()
    }

    fn remind(&mut self, view: &RunsView<'_>, id: InvocationId, clock_step: Option<ClockStep>) -> Option<Write> {
        if self.added.contains_key(&id) {
            return None;
        }
        let wait = view.run(id).ok()??.run.wait()?;
        let row = due_key(corrected_end_ms(wait, view.now_ms, clock_step)?.max(FIRST_TIME), id);
        self.added.insert(id, row.clone());
        Some(set(row, Bytes::new(), None))
    }
}
