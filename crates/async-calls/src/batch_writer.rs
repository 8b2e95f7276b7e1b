//! Group commit: while one batch replicates to a majority, the writes of other clients collect in the next.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Add,
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use onrush_kv::{Change, Condition, Key, KeyValueStore, StoreError, Write};
use onrush_types::{Code, StoreName};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};

/// Maximum number of waiting clients. One namespace gets at most two thirds of the queue.
pub(crate) const MAX_PENDING_CLIENTS: usize = 24_576;

/// Maximum total size of the values that waiting clients write.
pub(crate) const MAX_PENDING_BYTES: usize = 96 << 20;

/// How long a client waits for its batch. Without a majority, each earlier batch takes seconds to fail.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// Slightly below what a store accepts in one batch.
pub(crate) const MAX_BATCH: BatchSize = BatchSize { writes: 900, bytes: 768 << 10 };

/// A batch with this many clients does not wait for more.
const MAX_GATHERED: usize = 256;

/// A batch stops waiting after this many yields to the runtime without a new write.
const IDLE_TURNS: u32 = 2;

/// The two dimensions in which a store limits a batch.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct BatchSize {
    pub(crate) writes: usize,
    /// Counts only values, not keys.
    pub(crate) bytes: usize,
}

impl BatchSize {
    pub(crate) fn of(writes: &[Write]) -> Self {
        Self { writes: writes.len(), bytes: value_bytes(writes) }
    }

    /// Whether either dimension is above its limit.
    pub(crate) const fn exceeds(self, limit: Self) -> bool {
        self.writes > limit.writes || self.bytes > limit.bytes
    }
}

impl Add for BatchSize {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { writes: self.writes + other.writes, bytes: self.bytes + other.bytes }
    }
}

/// Batches concurrent writes to one store.
pub(crate) struct BatchWriter {
    keys: Arc<dyn KeyValueStore>,
    store: StoreName,
    pending: Mutex<PendingWrites>,
}

#[derive(Default)]
struct PendingWrites {
    queue: VecDeque<PendingWrite>,
    /// The size of all values in the queue.
    bytes: usize,
    /// Whether a task is draining the queue.
    is_writing: bool,
}

struct PendingWrite {
    writes: Vec<Write>,
    bytes: usize,
    since: Instant,
    reply: oneshot::Sender<Result<Vec<i64>, StoreError>>,
}

/// The number of bytes in the values of some writes.
pub(crate) fn value_bytes(writes: &[Write]) -> usize {
    let size = |write: &Write| if let Change::Set { value, .. } = &write.change { value.len() } else { 0 };
    writes.iter().map(size).sum()
}

/// Merges additions to the same counter into one write. No other write in the batch may change that counter.
pub(crate) fn join_additions(writes: impl IntoIterator<Item = Write>) -> Vec<Write> {
    let mut joined: Vec<Write> = Vec::new();
    let mut counters: BTreeMap<Key, usize> = BTreeMap::new();
    for write in writes {
        if let (Condition::None, Change::Add { amount, .. }) = (write.condition, &write.change) {
            let first = counters.get(&write.key).and_then(|position| joined.get_mut(*position));
            if let Some(Write { change: Change::Add { amount: total, .. }, .. }) = first {
                *total = total.saturating_add(*amount);
                continue;
            }
            counters.insert(write.key.clone(), joined.len());
        }
        joined.push(write);
    }
    joined
}

/// Derives the counter values before a batch from the values after it.
fn counters_before(joined: &[Write], after: &[i64]) -> BTreeMap<Key, i64> {
    let addition = |write: &Write| match write.change {
        Change::Add { amount, .. } => Some((write.key.clone(), amount)),
        Change::Set { .. } | Change::SetReference { .. } | Change::Delete | Change::Check { .. } => None,
    };
    let additions = joined.iter().filter_map(addition).zip(after);
    additions.map(|((key, amount), after)| (key, after.saturating_sub(amount))).collect()
}

/// Applies one client's additions, and returns the new values.
fn apply_additions(counters: &mut BTreeMap<Key, i64>, writes: &[Write]) -> Vec<i64> {
    let add = |write: &Write| {
        let Change::Add { amount, .. } = write.change else { return None };
        let total = counters.get_mut(&write.key)?;
        *total = total.saturating_add(amount);
        Some(*total)
    };
    writes.iter().filter_map(add).collect()
}

impl BatchWriter {
    pub(crate) fn new(keys: Arc<dyn KeyValueStore>, store: StoreName) -> Arc<Self> {
        Arc::new(Self { keys, store, pending: Mutex::default() })
    }

    /// Applies the writes atomically, and returns the new values of their counters. Dropping the future does not cancel
    /// the write.
    pub(crate) async fn write(self: &Arc<Self>, writes: Vec<Write>) -> Result<Vec<i64>, StoreError> {
        let (reply, outcome) = oneshot::channel();
        let must_spawn = {
            let bytes = value_bytes(&writes);
            let mut pending = self.pending.lock();
            if pending.queue.len() >= MAX_PENDING_CLIENTS || pending.bytes + bytes > MAX_PENDING_BYTES {
                return Err(StoreError::new(Code::Overloaded, "too many calls are being accepted; try again"));
            }
            pending.queue.push_back(PendingWrite { writes, bytes, since: Instant::now(), reply });
            pending.bytes += bytes;
            !std::mem::replace(&mut pending.is_writing, true)
        };

        if must_spawn {
            tokio::spawn(Arc::clone(self).write_pending());
        }

        let stopped = || StoreError::new(Code::OutcomeUnknown, "this node stopped while the call was being accepted");
        outcome.await.unwrap_or_else(|_| Err(stopped()))
    }

    async fn write_pending(self: Arc<Self>) {
        while let Some(batch) = self.next_batch() {
            let completed = batch.len();
            self.write_batch(batch).await;
            self.gather(completed).await;
        }
    }

    /// Yields while calls keep arriving, so that the clients of the last batch can join the next one. Otherwise they
    /// and the waiting clients would form two alternating batches. Uses no timer.
    async fn gather(&self, completed: usize) {
        let count_waiting = || self.pending.lock().queue.len();
        let mut waiting = count_waiting();
        let expected = (waiting + completed).min(MAX_GATHERED);
        let mut idle_turns = 0;
        while expected > 1 && waiting < expected && idle_turns < IDLE_TURNS {
            tokio::task::yield_now().await;
            let before = std::mem::replace(&mut waiting, count_waiting());
            idle_turns = if waiting == before { idle_turns + 1 } else { 0 };
        }
    }

    /// Takes the next batch; `None` if the queue is empty. Fails the writes that have waited too long.
    fn next_batch(&self) -> Option<Vec<PendingWrite>> {
        let mut pending = self.pending.lock();
        let mut batch: Vec<PendingWrite> = Vec::new();
        let mut size = BatchSize::default();

        while let Some(next) = pending.queue.front() {
            let is_late = next.since.elapsed() > MAX_WAIT;
            if !is_late {
                size = size + BatchSize { writes: next.writes.len(), bytes: next.bytes };
                if !batch.is_empty() && size.exceeds(MAX_BATCH) {
                    break;
                }
            }

            let Some(next) = pending.queue.pop_front() else { break };
            pending.bytes -= next.bytes;
            if is_late {
                let why = "the calls before this one could not be written in time; try again";
                let _received = next.reply.send(Err(StoreError::new(Code::Unavailable, why))).is_ok();
            } else {
                batch.push(next);
            }
        }

        pending.is_writing = !batch.is_empty();
        pending.is_writing.then_some(batch)
    }

    async fn write_batch(&self, batch: Vec<PendingWrite>) {
        let Some((refused, error)) = self.write_together(batch).await else { return };
        // One client's write was refused, which must not fail the other clients.
        let is_suspect = |one: &PendingWrite| match &error {
            StoreError::Conflict(conflict) => one.writes.iter().any(|write| write.key == conflict.key),
            StoreError::Failed { .. } => true,
        };
        let (suspects, others): (Vec<_>, Vec<_>) = refused.into_iter().partition(is_suspect);

        let write_others = async {
            if let Some((refused, _)) = self.write_together(others).await {
                self.write_each(refused).await;
            }
        };
        tokio::join!(self.write_each(suspects), write_others);
    }

    /// Writes a batch. If the store refuses it and parts of it may be valid, returns it with the error.
    async fn write_together(&self, batch: Vec<PendingWrite>) -> Option<(Vec<PendingWrite>, StoreError)> {
        if batch.is_empty() {
            return None;
        }

        let joined = join_additions(batch.iter().flat_map(|one| one.writes.iter().cloned()));
        let additions: Vec<_> =
            joined.iter().filter(|write| matches!(write.change, Change::Add { .. })).cloned().collect();

        match self.keys.write(&self.store, joined).await {
            Ok(written) => {
                let mut counters = counters_before(&additions, &written.counters);
                for PendingWrite { writes, reply, .. } in batch {
                    // Fails if the client has given up.
                    let _received = reply.send(Ok(apply_additions(&mut counters, &writes))).is_ok();
                }
                None
            }
            Err(error) if batch.len() > 1 && is_refusal(&error) => Some((batch, error)),
            Err(error) => {
                for PendingWrite { reply, .. } in batch {
                    let _received = reply.send(Err(error.clone())).is_ok();
                }
                None
            }
        }
    }

    /// Sends each client's writes separately and concurrently.
    async fn write_each(&self, batch: Vec<PendingWrite>) {
        join_all(batch.into_iter().map(|one| self.write_alone(one))).await;
    }

    async fn write_alone(&self, one: PendingWrite) {
        let written = self.keys.write(&self.store, one.writes).await;
        let _received = one.reply.send(written.map(|written| written.counters)).is_ok();
    }
}

/// Whether the store has rejected the write for good, so that nothing was written.
fn is_refusal(error: &StoreError) -> bool {
    matches!(error.code(), Code::Conflict | Code::TooLarge | Code::BadRequest)
}

#[cfg(test)]
mod tests {
    use onrush_kv::fake::FakeKeyValueStore;

    use super::*;
    use crate::rows::calls_store;

    /// Takes this name, which must be free, and counts.
    fn lock(name: &str) -> Vec<Write> {
        let change = Change::Set { value: "x".into(), expires_ms: None };
        vec![
            Write { condition: Condition::Absent, ..Write::new(name.parse().unwrap(), change) },
            Write::new("total".parse().unwrap(), Change::Add { amount: 1, expires_ms: None }),
        ]
    }

    #[tokio::test]
    async fn one_refused_write_does_not_harm_the_others() {
        let keys = Arc::new(FakeKeyValueStore::default());
        let writer = BatchWriter::new(keys.clone(), calls_store());
        assert_eq!(writer.write(lock("a")).await, Ok(vec![1]));
        let (b, again, c) = tokio::join!(writer.write(lock("b")), writer.write(lock("a")), writer.write(lock("c")));
        assert_eq!(again.unwrap_err().code(), Code::Conflict);
        let mut totals = [b.unwrap(), c.unwrap()].concat();
        totals.sort_unstable();
        assert_eq!(totals, [2, 3]);
    }

    #[tokio::test]
    async fn a_batch_changes_a_counter_once_and_each_client_gets_its_own_value() {
        let keys = Arc::new(FakeKeyValueStore::default());
        let writer = BatchWriter::new(keys.clone(), calls_store());
        let names: Vec<_> = (0..50).map(|number| format!("n{number}")).collect();
        let totals = join_all(names.iter().map(|name| writer.write(lock(name)))).await;
        let mut totals: Vec<_> = totals.into_iter().flat_map(Result::unwrap).collect();
        totals.sort_unstable();
        assert_eq!(totals, (1..=50).collect::<Vec<i64>>());
        assert!(keys.state().revision <= 2, "{} writes to the store", keys.state().revision);
    }

    #[tokio::test]
    async fn clients_that_return_immediately_share_the_next_batch_with_one_that_waits() {
        let keys = Arc::new(FakeKeyValueStore::default());
        let writer = BatchWriter::new(keys.clone(), calls_store());
        let (reply, outcome) = oneshot::channel();
        {
            let mut pending = writer.pending.lock();
            pending.queue.push_back(PendingWrite { writes: lock("waits"), bytes: 0, since: Instant::now(), reply });
            pending.is_writing = true;
        }
        let write_next = async {
            writer.gather(2).await;
            Arc::clone(&writer).write_pending().await;
        };
        let ((), first, second) =
            tokio::join!(biased; write_next, writer.write(lock("first")), writer.write(lock("second")));
        assert!(first.is_ok() && second.is_ok() && outcome.await.unwrap().is_ok());
        assert_eq!(keys.state().revision, 1, "one write to the store");
    }

    #[tokio::test(start_paused = true)]
    async fn clients_do_not_wait_for_long_behind_others() {
        let writer = BatchWriter::new(Arc::new(FakeKeyValueStore::default()), calls_store());
        let (reply, outcome) = oneshot::channel();
        let late = PendingWrite { writes: lock("a"), bytes: 1, since: Instant::now(), reply };
        tokio::time::advance(MAX_WAIT * 2).await;
        {
            let mut pending = writer.pending.lock();
            pending.queue.push_back(late);
            pending.bytes = 1;
        }
        assert!(writer.next_batch().is_none());
        assert_eq!(outcome.await.unwrap().unwrap_err().code(), Code::Unavailable);
        assert_eq!(writer.write(lock("a")).await, Ok(vec![1]));
    }
}
