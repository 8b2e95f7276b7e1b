//! Group commit for hot counters: additions that arrive while a proposal for their key is in flight share the next one.
//!
//! That proposal consists of ordinary additions, so replicas of every cluster version apply it. It has one request id,
//! which makes its retries safe for all callers.

use std::{
    collections::{BTreeMap, VecDeque, btree_map},
    sync::Arc,
    time::Duration,
};

use onrush_kv::{Change, Condition, EntryKey, MAX_WRITES, Outcome, StoreError, Write, Written};
use onrush_types::{Code, StoreName};
use parking_lot::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

/// A log entry costs the replicas as much as several calls of a script, whatever it contains. So the proposal for a hot
/// key lingers for up to this many additions, and at most this long.
const FULL_BATCH: usize = 64;
const MAX_LINGER: Duration = Duration::from_millis(40);

/// Commits writes as one proposal, within a timeout.
pub(crate) trait Propose: Send + Sync + 'static {
    fn propose(&self, store: &StoreName, writes: Vec<Write>) -> impl Future<Output = Proposed> + Send;
}

type Proposed = Result<Outcome, StoreError>;

/// The additions that wait on this node.
pub(crate) struct SharedAdditions<P> {
    proposer: Arc<P>,
    /// Has a key as long as a task proposes for it.
    queues: Mutex<BTreeMap<EntryKey, KeyQueue>>,
    max_waiting: usize,
}

struct KeyQueue {
    waiters: VecDeque<Waiter>,
    /// While the task lingers: the number of additions that it expects, and a sender that wakes it when dropped.
    lingering: Option<(usize, oneshot::Sender<()>)>,
}

#[derive(Clone, Copy)]
struct Addition {
    amount: i64,
    expires_ms: Option<u64>,
}

struct Waiter {
    addition: Addition,
    /// Gets `None` if the caller must propose its addition alone.
    reply: oneshot::Sender<Option<Proposed>>,
}

/// Consecutive additions that are one write.
struct Run {
    sum: Addition,
    waiters: Vec<Waiter>,
}

impl<P: Propose> SharedAdditions<P> {
    /// At most `max_waiting` additions wait for each key.
    pub(crate) fn new(proposer: Arc<P>, max_waiting: usize) -> Arc<Self> {
        Arc::new(Self { proposer, queues: Mutex::default(), max_waiting })
    }

    /// Only a single addition without a condition is shared. Other writes get their own proposal.
    pub(crate) async fn write(self: &Arc<Self>, store: &StoreName, writes: Vec<Write>) -> Proposed {
        if let [Write { key, condition: Condition::None, change: Change::Add { amount, expires_ms } }] = &writes[..] {
            let addition = Addition { amount: *amount, expires_ms: *expires_ms };
            let reply = self.enqueue(EntryKey::new(store, key), addition)?.await;
            if let Some(proposed) = reply.map_err(|_| StoreError::new(Code::OutcomeUnknown, "the node is stopping"))? {
                return proposed;
            }
        }
        self.proposer.propose(store, writes).await
    }

    fn enqueue(
        self: &Arc<Self>,
        key: EntryKey,
        addition: Addition,
    ) -> Result<oneshot::Receiver<Option<Proposed>>, StoreError> {
        let (reply, receiver) = oneshot::channel();
        let waiter = Waiter { addition, reply };
        match self.queues.lock().entry(key) {
            btree_map::Entry::Occupied(queue) if queue.get().waiters.len() >= self.max_waiting => {
                let message = format!("too many additions wait for {:?} ([tune.stores] queue)", queue.key().key);
                return Err(StoreError::new(Code::Overloaded, message));
            }
            btree_map::Entry::Occupied(mut queue) => {
                let KeyQueue { waiters, lingering } = queue.get_mut();
                waiters.push_back(waiter);
                lingering.take_if(|(expected, _)| waiters.len() >= *expected);
            }
            btree_map::Entry::Vacant(vacant) => {
                // A task, so that a caller that is cancelled does not cancel the others. It ends with its queue.
                tokio::spawn(Arc::clone(self).drain_queue(vacant.key().clone()));
                vacant.insert(KeyQueue { waiters: VecDeque::from([waiter]), lingering: None });
            }
        }
        Ok(receiver)
    }

    async fn drain_queue(self: Arc<Self>, key: EntryKey) {
        while let Some(runs) = self.take_runs(&key) {
            let writes = runs.iter().map(|run| Write::new(key.key.clone(), run.sum.into())).collect();
            let start = Instant::now();
            let proposed = self.proposer.propose(&key.store, writes).await;
            if let Err(error) = &proposed {
                self.refuse_waiting(&key, error);
            }

            let linger = self.start_linger(&key, count_callers(&runs), start.elapsed());
            reply_to_all(runs, proposed);
            if let Some((limit, is_full)) = linger {
                drop(timeout(limit, is_full).await);
            }
        }
    }

    /// Expects the callers of the last proposal again, and the callers that have waited for it. Each may take as long
    /// as that proposal, so batches grow only while additions arrive faster than they are committed.
    fn start_linger(
        &self,
        key: &EntryKey,
        callers: usize,
        commit_time: Duration,
    ) -> Option<(Duration, oneshot::Receiver<()>)> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(key)?;
        let expected = (callers + queue.waiters.len()).min(FULL_BATCH);
        if expected < 2 || queue.waiters.len() >= expected {
            return None;
        }
        let (sender, is_full) = oneshot::channel();
        queue.lingering = Some((expected, sender));
        Some((commit_time.saturating_mul(u32::try_from(expected).ok()?).min(MAX_LINGER), is_full))
    }

    /// The next proposal. Removes the queue if no caller waits.
    fn take_runs(&self, key: &EntryKey) -> Option<Vec<Run>> {
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(key)?;
        let waiters = std::iter::from_fn(|| queue.waiters.pop_front()).filter(|waiter| !waiter.reply.is_closed());
        let runs = merge_into_runs(waiters.take(MAX_WRITES));
        if runs.is_empty() {
            queues.remove(key);
            return None;
        }
        Some(runs)
    }

    /// After a failed proposal, the additions behind it would otherwise wait for a second timeout.
    fn refuse_waiting(&self, key: &EntryKey, cause: &StoreError) {
        let waiting = self.queues.lock().get_mut(key).map(|queue| std::mem::take(&mut queue.waiters));
        let code = if cause.code() == Code::Overloaded { Code::Overloaded } else { Code::Unavailable };
        let message = format!("nothing was added, because the previous addition to {:?} failed: {cause}", key.key);
        for waiter in waiting.into_iter().flatten() {
            waiter.finish(Some(Err(StoreError::new(code, message.clone()))));
        }
    }
}

impl Addition {
    /// With one sign, every partial sum lies between the counter's old and new value, so none overflows unnoticed.
    fn merge(self, next: Self) -> Option<Self> {
        let is_alike = (self.amount < 0) == (next.amount < 0) && self.expires_ms == next.expires_ms;
        Some(Self { amount: self.amount.checked_add(next.amount).filter(|_| is_alike)?, ..self })
    }
}

impl From<Addition> for Change {
    fn from(Addition { amount, expires_ms }: Addition) -> Self {
        Self::Add { amount, expires_ms }
    }
}

impl Waiter {
    fn finish(self, reply: Option<Proposed>) {
        // The caller may be gone.
        drop(self.reply.send(reply));
    }
}

fn merge_into_runs(waiters: impl Iterator<Item = Waiter>) -> Vec<Run> {
    let mut runs: Vec<Run> = Vec::new();
    for waiter in waiters {
        if let Some(run) = runs.last_mut()
            && let Some(sum) = run.sum.merge(waiter.addition)
        {
            run.sum = sum;
            run.waiters.push(waiter);
        } else {
            runs.push(Run { sum: waiter.addition, waiters: vec![waiter] });
        }
    }
    runs
}

fn count_callers(runs: &[Run]) -> usize {
    runs.iter().map(|run| run.waiters.len()).sum()
}

fn reply_to_all(runs: Vec<Run>, proposed: Proposed) {
    let is_shared = count_callers(&runs) > 1;
    let reply = match proposed {
        Ok(Outcome::Written(written)) => return reply_with_values(runs, &written),
        // Nothing was written, and the overflow or the quota may concern only some of the additions.
        Ok(_) if is_shared => None,
        other => Some(other),
    };
    for waiter in runs.into_iter().flat_map(|run| run.waiters) {
        waiter.finish(reply.clone());
    }
}

/// Only the last value is stored, so only its caller gets the entry's revision. The others get a revision that the
/// key cannot have: a write that is conditional on their value must fail, or it would erase the later additions.
fn reply_with_values(runs: Vec<Run>, written: &Written) {
    let mut remaining = count_callers(&runs);
    for (run, total) in runs.into_iter().zip(&written.counters) {
        let mut value = total.wrapping_sub(run.sum.amount);
        for waiter in run.waiters {
            value = value.wrapping_add(waiter.addition.amount);
            remaining -= 1;
            let revision = if remaining == 0 { written.revision } else { written.revision.saturating_sub(1) };
            waiter.finish(Some(Ok(Outcome::Written(Written { revision, counters: vec![value] }))));
        }
    }
}

#[cfg(test)]
mod tests;
