//! The backlog of a function: the number of its unfinished calls, in total and per key.

use std::{cmp::Reverse, time::Duration};

use onrush_kv::{Consistency, Entry, Key, KeyRange, StoreError, Write};
use onrush_types::FunctionName;
use tokio::time::Instant;

use crate::{
    CallQueue,
    changes::delete_unchanged_row,
    rows::{CallsView, KEY_COUNTS, count_key, key_count_prefix},
};

/// Maximum number of keys in a [`Backlog`].
const MAX_LISTED: usize = 100;

/// Maximum number of keys that are scanned to find the largest.
const MAX_READ: usize = 20_000;

/// Maximum number of counters that one round of the sweep reads.
const SWEEP_PAGE: usize = 1_000;

/// How long the counter of a key stays at zero before it is deleted.
const KEEP_UNUSED: Duration = Duration::from_secs(5);

/// A function's waiting and running calls.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Backlog {
    /// The total, including calls without a key.
    pub calls: u64,
    /// The keys with the most calls, in descending order.
    pub keys: Vec<KeyBacklog>,
    /// Whether `keys` is truncated.
    pub has_more_keys: bool,
}

/// The waiting and running calls of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyBacklog {
    /// The value of `x-onrush-key`.
    pub key: String,
    /// Never zero: keys without calls are not listed.
    pub calls: u64,
}

impl CallQueue {
    /// Counts a function's unfinished calls, and lists the 100 keys that have the most.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn backlog(&self, function: &FunctionName) -> Result<Backlog, StoreError> {
        let total = self.deps.keys.get(&self.store, &[count_key(function)], Consistency::Fresh).await?;
        let total = total.into_iter().flatten().find_map(|entry| u64::try_from(entry.as_counter()?).ok());

        let mut range = KeyRange { prefix: key_count_prefix(function), after: None, limit: 0 };
        let mut keys = Vec::new();
        let mut read = 0;
        let mut has_more = true;
        while has_more && read < MAX_READ {
            let page = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;
            keys.extend(page.entries.iter().filter_map(|(row, entry)| {
                let calls = u64::try_from(entry.as_counter()?).ok().filter(|calls| *calls > 0)?;
                Some(KeyBacklog { key: row.as_str().strip_prefix(&range.prefix)?.to_owned(), calls })
            }));
            read += page.entries.len();
            range.after = page.entries.last().map(|(row, _)| row.clone());
            has_more = page.has_more && range.after.is_some();
        }

        keys.sort_by_key(|key| Reverse(key.calls));
        let has_more_keys = has_more || keys.len() > MAX_LISTED;
        keys.truncate(MAX_LISTED);
        Ok(Backlog { calls: total.unwrap_or_default(), keys, has_more_keys })
    }
}

/// Deletes the counters of keys without calls. Skips recently used counters, because a conflict fails a whole batch.
#[derive(Default)]
pub(crate) struct CounterSweep {
    /// `None` before the first pass.
    last: Option<SweepPass>,
    /// Counters that have changed after this revision are skipped.
    unused_since: u64,
    /// The last counter that was read; `None` between passes.
    cursor: Option<Key>,
}

struct SweepPass {
    at: Instant,
    revision: u64,
}

impl CounterSweep {
    /// Reads the next page of a pass.
    pub(crate) fn deletions(&mut self, view: CallsView<'_>) -> Vec<Vec<Write>> {
        if self.cursor.is_none() {
            if self.last.as_ref().is_some_and(|last| last.at.elapsed() < KEEP_UNUSED) {
                return Vec::new();
            }
            let pass = SweepPass { at: Instant::now(), revision: view.state.revision };
            let Some(previous) = self.last.replace(pass) else { return Vec::new() };
            self.unused_since = previous.revision;
        }

        let page: Vec<_> = view.entries_after(KEY_COUNTS, self.cursor.as_ref()).take(SWEEP_PAGE).collect();
        self.cursor = page.get(SWEEP_PAGE - 1).map(|(key, _)| key.clone());
        let is_unused = |entry: &Entry| entry.revision <= self.unused_since && entry.as_counter() == Some(0);
        let unused = page.into_iter().filter(|(_, entry)| is_unused(entry));
        unused.map(|(key, entry)| delete_unchanged_row(key, entry.revision)).collect()
    }
}
