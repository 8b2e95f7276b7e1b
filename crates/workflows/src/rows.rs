//! The rows of workflows. They are in the store of asynchronous calls, so that one batch changes both:
//!
//! | key, after `workflow/` | value | exists |
//! |---|---|---|
//! | `definition/NAMESPACE/NAME` | the steps | until it is removed |
//! | `run/ID/state` | the run | until it expires after its end |
//! | `run/ID/data` | the current step's input; after the last step, the result | the same |
//! | `run/ID/input/STEP` | the input of a step, for people to read | as long as a result, from the start of the step |
//! | `run/ID/output/STEP/PART` | the response to one of several calls of a step | until the run succeeds |
//! | `run/ID/failure/ATTEMPT/PART` | why such a call has failed | the same |
//! | `run/ID/signal/NAME` | the body of a signal | the same |
//! | `due/TIME/ID` | empty | until the leader has reconciled the run |
//! | `runs/NAMESPACE/NAME/TIME/ID` | empty; the newest run comes first | as long as the run |
//! | `ended/TIME/ID` | empty | as long as the run, after its end |
//! | `live/NAMESPACE` | the number of runs that have not ended | always |

use bytes::Bytes;
use onrush_async_calls::calls_store;
use onrush_kv::{Change, Condition, Entry, Key, KeyPage, KeyRange, KeyReader, KeySpace, ReadError, StoreError, Write};
use onrush_types::{Code, InvocationId, Label, StoreName, WorkflowName};

use crate::{
    encoding::decode,
    run::{Run, StoredRun},
    step_data::StepData,
};

/// The due time of a row that is due immediately, whatever the nodes' clocks say.
const IMMEDIATELY: u64 = 0;

/// The due time of the row that the end of a run writes. Nothing else writes it, so each end is counted once.
const AFTER_END: u64 = 1;

/// The lowest due time that is a real timestamp.
pub(crate) const FIRST_TIME: u64 = 2;

/// The highest time in a key.
const MAX_TIME: u64 = (1 << 48) - 1;

pub(crate) const DUE: &str = "workflow/due/";
pub(crate) const LIVE: &str = "workflow/live/";
const ENDED: &str = "workflow/ended/";
pub(crate) const DEFINITIONS: &str = "workflow/definition/";

/// Names and numbers have a limited length.
fn key(text: String) -> Key {
    text.parse().expect("keys of workflows have less than 1,024 bytes")
}

pub(crate) fn definition_key(name: &WorkflowName) -> Key {
    key(format!("{DEFINITIONS}{}/{}", name.namespace, name.name))
}

/// The prefix of all rows of a run.
pub(crate) fn run_prefix(id: InvocationId) -> String {
    format!("workflow/run/{id}/")
}

/// The run that a row belongs to.
pub(crate) fn run_in(key: &Key) -> Option<InvocationId> {
    key.as_str().strip_prefix("workflow/run/")?.split('/').next()?.parse().ok()
}

pub(crate) fn state_key(id: InvocationId) -> Key {
    key(format!("{}state", run_prefix(id)))
}

pub(crate) fn data_key(id: InvocationId) -> Key {
    key(format!("{}data", run_prefix(id)))
}

pub(crate) fn input_prefix(id: InvocationId) -> String {
    format!("{}input/", run_prefix(id))
}

pub(crate) fn input_key(id: InvocationId, step: usize) -> Key {
    key(format!("{}{step:03}", input_prefix(id)))
}

fn output_prefix(id: InvocationId, step: usize) -> String {
    format!("{}output/{step:03}/", run_prefix(id))
}

pub(crate) fn output_key(id: InvocationId, step: usize, part: usize) -> Key {
    key(format!("{}{part:04}", output_prefix(id, step)))
}

fn failure_prefix(id: InvocationId, attempt: u32) -> String {
    format!("{}failure/{attempt:010}/", run_prefix(id))
}

pub(crate) fn failure_key(id: InvocationId, attempt: u32, part: usize) -> Key {
    key(format!("{}{part:04}", failure_prefix(id, attempt)))
}

pub(crate) fn signal_key(id: InvocationId, name: &Label) -> Key {
    key(format!("{}signal/{name}", run_prefix(id)))
}

pub(crate) fn due_key(due_ms: u64, id: InvocationId) -> Key {
    key(format!("{DUE}{due_ms:012x}/{id}"))
}

pub(crate) fn due_immediately(id: InvocationId) -> Key {
    due_key(IMMEDIATELY, id)
}

pub(crate) fn due_after_end(id: InvocationId) -> Key {
    due_key(AFTER_END, id)
}

pub(crate) fn ended_key(ended_ms: u64, id: InvocationId) -> Key {
    key(format!("{ENDED}{ended_ms:012x}/{id}"))
}

pub(crate) fn live_key(namespace: &Label) -> Key {
    key(format!("{LIVE}{namespace}"))
}

/// The prefix of the index of a workflow's runs.
pub(crate) fn index_prefix(name: &WorkflowName) -> String {
    format!("workflow/runs/{}/{}/", name.namespace, name.name)
}

pub(crate) fn index_key(name: &WorkflowName, started_ms: u64, id: InvocationId) -> Key {
    key(format!("{}{:012x}/{id}", index_prefix(name), MAX_TIME.saturating_sub(started_ms)))
}

/// The id at the end of a key.
pub(crate) fn last_id(key: &Key) -> Option<InvocationId> {
    key.as_str().rsplit('/').next()?.parse().ok()
}

pub(crate) fn set(key: Key, value: Bytes, expires_ms: Option<u64>) -> Write {
    Write::new(key, Change::Set { value, expires_ms })
}

pub(crate) fn delete(key: Key) -> Write {
    Write::new(key, Change::Delete)
}

pub(crate) fn add(key: Key, amount: i64) -> Write {
    Write::new(key, Change::Add { amount, expires_ms: None })
}

/// A row that asks the leader to reconcile a run.
#[derive(Debug, Clone)]
pub(crate) struct DueRow {
    pub(crate) run: InvocationId,
    due_ms: u64,
    key: Key,
    revision: u64,
}

impl DueRow {
    fn parse((key, entry): &(Key, Entry)) -> Option<Self> {
        let (time, id) = key.as_str().strip_prefix(DUE)?.split_once('/')?;
        let due_ms = u64::from_str_radix(time, 16).ok()?;
        Some(Self { run: id.parse().ok()?, due_ms, key: key.clone(), revision: entry.revision })
    }

    /// Whether the run has ended since the leader last reconciled it.
    pub(crate) const fn is_end(&self) -> bool {
        self.due_ms == AFTER_END
    }

    /// Whether the row was scheduled for a real timestamp.
    pub(crate) const fn is_timed(&self) -> bool {
        self.due_ms >= FIRST_TIME
    }

    /// Deletes the row, unless it was written again.
    pub(crate) fn delete(&self) -> Write {
        Write { condition: Condition::Revision(self.revision), ..delete(self.key.clone()) }
    }
}

/// A copy of the state with its time, for a task that waits between its reads.
#[derive(Clone, Copy)]
pub(crate) struct RunsState<'a> {
    pub(crate) state: &'a KeySpace,
    pub(crate) now_ms: u64,
}

impl RunsState<'_> {
    pub(crate) fn read<T>(self, read: impl FnOnce(&RunsView<'_>) -> T) -> Result<T, ReadError> {
        self.state.read(|reader| read(&RunsView::new(reader, self.now_ms)))
    }
}

/// Reads runs from a copy of the state.
pub(crate) struct RunsView<'a> {
    state: KeyReader<'a>,
    store: StoreName,
    pub(crate) now_ms: u64,
}

impl<'a> RunsView<'a> {
    pub(crate) fn new(state: KeyReader<'a>, now_ms: u64) -> Self {
        Self { state, store: calls_store(), now_ms }
    }

    /// The time that decides expiry. After a clock step, the store adjusts expiries only with its next write.
    fn store_time_ms(&self) -> u64 {
        self.now_ms.min(self.state.time_ms)
    }

    pub(crate) fn get(&self, key: &Key) -> Option<Entry> {
        self.state.get(&self.store, key, self.store_time_ms())
    }

    /// All rows with this prefix.
    pub(crate) fn rows(&self, prefix: &str) -> Vec<(Key, Entry)> {
        self.state.scan(&self.store, prefix, prefix, self.store_time_ms()).collect()
    }

    /// A page of the rows that are not due yet.
    pub(crate) fn later_rows(&self, after: Option<Key>, limit: usize) -> KeyPage {
        let first = key(format!("{DUE}{:012x}", self.now_ms.saturating_add(1)));
        let range = KeyRange { prefix: DUE.to_owned(), after: after.max(Some(first)), limit };
        self.state.list(&self.store, &range, self.store_time_ms())
    }

    /// The first due rows.
    pub(crate) fn due_rows(&self, limit: usize) -> Vec<DueRow> {
        let rows = self.state.scan(&self.store, DUE, DUE, self.store_time_ms()).filter_map(|row| DueRow::parse(&row));
        rows.take_while(|row| row.due_ms <= self.now_ms).take(limit).collect()
    }

    pub(crate) fn run(&self, id: InvocationId) -> Result<Option<StoredRun>, StoreError> {
        self.get(&state_key(id)).map(|entry| read_run(id, &entry)).transpose()
    }

    /// The input of the current step.
    pub(crate) fn data(&self, id: InvocationId) -> Result<StepData, StoreError> {
        let missing = || StoreError::new(Code::Internal, "the input of the step is missing");
        StepData::decode(&self.get(&data_key(id)).ok_or_else(missing)?.value)
    }

    pub(crate) fn signal(&self, id: InvocationId, name: &Label) -> Result<Option<StepData>, StoreError> {
        self.get(&signal_key(id, name)).map(|entry| StepData::decode(&entry.value)).transpose()
    }

    /// The responses to the calls of a step, by their positions.
    pub(crate) fn outputs(&self, id: InvocationId, step: usize) -> Vec<(usize, Entry)> {
        self.read_numbered(&output_prefix(id, step))
    }

    /// The failed calls of an attempt, by position.
    pub(crate) fn failures(&self, id: InvocationId, attempt: u32) -> Vec<(usize, Entry)> {
        self.read_numbered(&failure_prefix(id, attempt))
    }

    fn read_numbered(&self, prefix: &str) -> Vec<(usize, Entry)> {
        let part = |(key, entry): (Key, Entry)| {
            let index = key.as_str().strip_prefix(prefix)?.parse::<usize>().ok()?;
            Some((index, entry))
        };
        self.rows(prefix).into_iter().filter_map(part).collect()
    }
}

/// Decodes a run's state row.
pub(crate) fn read_run(id: InvocationId, entry: &Entry) -> Result<StoredRun, StoreError> {
    Ok(StoredRun { id, run: decode::<Run>(&entry.value)?, revision: entry.revision })
}

#[cfg(test)]
mod tests {
    use onrush_kv::fake::proposal;

    use super::*;

    fn state(writes: Vec<Write>) -> KeySpace {
        let mut state = KeySpace::default();
        state.apply(&onrush_kv::Proposal { store: calls_store(), ..proposal(1, writes) }).unwrap();
        state
    }

    #[test]
    fn rows_are_due_by_their_time_and_deleted_unless_written_again() {
        let ids = [(); 4].map(|()| InvocationId::new());
        let keys = [due_immediately(ids[0]), due_after_end(ids[1]), due_key(7, ids[2]), due_key(8, ids[3])];
        let mut state = state(keys.map(|key| set(key, Bytes::new(), None)).into());
        let due = RunsView::new(state.reader(), 7).due_rows(9);
        assert_eq!(due.iter().map(|row| row.run).collect::<Vec<_>>(), [ids[0], ids[1], ids[2]]);
        assert_eq!(due.iter().map(DueRow::is_end).collect::<Vec<_>>(), [false, true, false]);
        let again = proposal(1, vec![set(due_immediately(ids[0]), Bytes::new(), None)]);
        state.apply(&onrush_kv::Proposal { store: calls_store(), ..again }).unwrap();
        let outcome =
            state.apply(&onrush_kv::Proposal { store: calls_store(), ..proposal(1, vec![due[0].delete()]) }).unwrap();
        assert!(matches!(outcome, onrush_kv::Outcome::Conflict(_)), "{outcome:?}");
    }

    #[test]
    fn the_newest_run_comes_first() {
        let name = WorkflowName::new("shop".parse().unwrap(), "order".parse().unwrap());
        let ids = [InvocationId::new(), InvocationId::new()];
        let state = state(vec![
            set(index_key(&name, 1, ids[0]), Bytes::new(), None),
            set(index_key(&name, 2, ids[1]), Bytes::new(), None),
        ]);
        let rows = RunsView::new(state.reader(), 1).rows(&index_prefix(&name));
        assert_eq!(rows.iter().filter_map(|(key, _)| last_id(key)).collect::<Vec<_>>(), [ids[1], ids[0]]);
    }
}
