//! Runs that a restored cluster holds until the operator releases them.
//!
//! A held run has a `held/run/ID` row instead of its `workflow/due/` rows. The value lists their keys, one per line.
//! The run accepts signals and can be cancelled, but starts no step.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use onrush_async_calls::HeldWork;
use onrush_kv::{Consistency, Entry, Key, KeyRange, KeyReader, StoreError, Write};
use onrush_types::InvocationId;

use crate::{
    Workflows,
    rows::{DUE, RunsView, delete, due_immediately, last_id, read_run, set, state_key},
    run::RunState,
};

const HELD_RUNS: &str = "held/run/";

/// Maximum number of runs that one write releases. Their states are read in one message.
const PAGE: usize = 50;

/// A decoded `held/run/` row.
struct HeldRun {
    id: InvocationId,
    due_rows: Vec<Key>,
    is_running: bool,
}

fn held_key(id: InvocationId) -> Key {
    format!("{HELD_RUNS}{id}").parse().expect("an id has 36 bytes")
}

fn parse_due_rows(marker: &Entry) -> Vec<Key> {
    String::from_utf8_lossy(&marker.value).lines().filter_map(|line| line.parse().ok()).collect()
}

impl RunsView<'_> {
    pub(crate) fn is_held(&self, id: InvocationId) -> bool {
        self.get(&held_key(id)).is_some()
    }
}

/// Returns the writes that hold all unfinished runs of a restored state, and the number of those runs. Pure.
pub fn hold_runs(state: KeyReader<'_>) -> (Vec<Write>, u64) {
    let view = RunsView::new(state, 0);
    // Each run that has not ended has a due row for its time limit, or was held already at the time of the backup.
    let due = view.rows(DUE).into_iter().map(|(key, _)| key);
    let held_before = view.rows(HELD_RUNS).into_iter().flat_map(|(_, marker)| parse_due_rows(&marker));
    let mut runs: BTreeMap<InvocationId, BTreeSet<Key>> = BTreeMap::new();
    for key in due.chain(held_before) {
        let Some(id) = last_id(&key) else { continue };
        runs.entry(id).or_default().insert(key);
    }
    runs.retain(|id, _| matches!(view.run(*id), Ok(Some(stored)) if stored.run.state == RunState::Running));

    let mut writes = Vec::new();
    for (id, due_rows) in &runs {
        let lines: Vec<_> = due_rows.iter().map(Key::as_str).collect();
        writes.push(set(held_key(*id), lines.join("\n").into(), None));
        writes.extend(due_rows.iter().cloned().map(delete));
    }
    (writes, runs.len() as u64)
}

fn release_writes(held: &HeldRun) -> Vec<Write> {
    // The leader has dropped the rows that became due meanwhile, such as the row of a signal.
    let mut writes = vec![delete(held_key(held.id)), set(due_immediately(held.id), Bytes::new(), None)];
    if held.is_running {
        writes.extend(held.due_rows.iter().map(|key| set(key.clone(), Bytes::new(), None)));
    }
    writes
}

impl Workflows {
    /// Counts the held calls, runs and triggers, up to about `limit` of each.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn count_held(&self, limit: u64) -> Result<HeldWork, StoreError> {
        let mut held = self.deps.calls.count_held(limit).await?;
        let mut after = None;
        while held.runs < limit {
            let page = self.read_held_runs(after).await?;
            let Some(last) = page.last() else { return Ok(held) };
            after = Some(held_key(last.id));
            held.runs += count_running(&page);
        }
        Ok(HeldWork { has_more: true, ..held })
    }

    /// Releases about `limit` held runs. Once no run is left, releases as many calls, then the triggers. Safe to retry.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn release_held(&self, limit: u64) -> Result<HeldWork, StoreError> {
        let mut runs = 0;
        while runs < limit {
            let page = self.read_held_runs(None).await?;
            if page.is_empty() {
                return Ok(HeldWork { runs, ..self.deps.calls.release_held(limit).await? });
            }
            self.write(page.iter().flat_map(release_writes).collect()).await?;
            runs += count_running(&page);
        }
        Ok(HeldWork { runs, has_more: true, ..HeldWork::default() })
    }

    async fn read_held_runs(&self, after: Option<Key>) -> Result<Vec<HeldRun>, StoreError> {
        let range = KeyRange { prefix: HELD_RUNS.to_owned(), after, limit: PAGE };
        let markers = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?.entries;
        let markers: Vec<_> = markers.iter().filter_map(|(key, marker)| Some((last_id(key)?, marker))).collect();
        if markers.is_empty() {
            return Ok(Vec::new());
        }

        let keys: Vec<_> = markers.iter().map(|(id, _)| state_key(*id)).collect();
        let states = self.get(&keys, Consistency::Fresh).await?;
        let mut page = Vec::new();
        for ((id, marker), state) in markers.into_iter().zip(states) {
            let stored = state.map(|entry| read_run(id, &entry)).transpose()?;
            let is_running = stored.is_some_and(|stored| stored.run.state == RunState::Running);
            page.push(HeldRun { id, due_rows: parse_due_rows(marker), is_running });
        }
        Ok(page)
    }
}

fn count_running(page: &[HeldRun]) -> u64 {
    page.iter().filter(|held| held.is_running).count() as u64
}
