//! Handles calls whose delay or backoff starts in the future, because the clock that set it was ahead. They get a
//! second waiting row, which is due when the delay has passed by the current clock.
//!
//! The call itself is unchanged. If the current clock turns out to be wrong, the second row goes stale once the clock
//! is corrected, and the call starts at its original time.

use std::collections::BTreeMap;

use onrush_kv::Key;
use onrush_types::InvocationId;

use super::{Effect, Transition};
use crate::{
    ClockStep,
    changes::reminder_writes,
    corrected_end_ms,
    record::{CallRecord, IMMEDIATELY},
    rows::{CallsView, WaitingRow, call_key},
};

/// Maximum number of rows that one round checks.
const PAGE: usize = 1_000;

/// Scans the waiting rows that are not due yet, one page at a time.
#[derive(Default)]
pub(super) struct Reminders {
    /// The last row that was checked; `None` at the start of a pass.
    cursor: Option<Key>,
    /// The rows that this leader has added.
    added: BTreeMap<InvocationId, Key>,
}

impl Reminders {
    pub(super) fn next_page(&mut self, view: CallsView<'_>, clock_step: Option<ClockStep>) -> Vec<Transition> {
        if self.cursor.is_none() {
            self.added.retain(|_, row| view.has(row));
        }

        let mut transitions = Vec::new();
        for _ in 0..PAGE {
            let Some(row) = view.next_waiting_row(self.cursor.take().as_ref()) else { break };
            if row.due_ms <= view.now_ms {
                // A backlog is skipped as a whole.
                let queue = row.queue();
                self.cursor = Some(if row.flow().is_some() { queue.end() } else { queue.end_of_due_rows(view.now_ms) });
                continue;
            }
            self.cursor = Some(row.key.clone());
            transitions.extend(self.remind(view, &row, clock_step));
        }
        transitions
    }

    fn remind(&mut self, view: CallsView<'_>, row: &WaitingRow, clock_step: Option<ClockStep>) -> Option<Transition> {
        if self.added.contains_key(&row.id) {
            return None;
        }
        let (call, _) =
            view.read::<CallRecord>(&call_key(row.id)).ok()?.filter(|(call, _)| call.due_ms == row.due_ms)?;

        let due_ms = corrected_end_ms(call.backoff(), view.now_ms, clock_step)?.max(IMMEDIATELY + 1);
        self.added.insert(row.id, row.queue().row(due_ms, row.id));
        Some(Transition { id: row.id, writes: reminder_writes(row.id, &call, due_ms), effect: Effect::Nothing })
    }
}
