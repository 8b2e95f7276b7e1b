//! Decides which waiting proposals share a log entry.
//!
//! An entry costs each member a sync and several hand-overs, whatever its size. Members that each have one proposal in
//! flight fall into groups whose entries alternate. A leader that lingers for those of the last entry joins the groups.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout_at},
};

use crate::{GroupConfig, StateMachine, pending_proposal::PendingProposal};

/// The longest time for which proposals are collected while another entry is in flight. Agreement on a large entry
/// costs little more than on a small one, so few large entries carry more. An entry that takes longer, such as one
/// whose leader has died, does not delay the next.
pub(crate) const MAX_BATCH_DELAY: Duration = Duration::from_millis(10);

/// The reader of a node's proposals.
pub(crate) struct BatchCollector<'a, S: StateMachine> {
    queue: mpsc::Receiver<PendingProposal<S>>,
    /// One that did not fit into the last entry.
    held_back: Option<PendingProposal<S>>,
    /// The number of proposals in the last entry.
    last_len: usize,
    /// How long the last entry took until it was decided. A proposal that misses the next one waits about as long, so
    /// that is worth lingering.
    pub(crate) last_agreement: Arc<Mutex<Duration>>,
    config: &'a GroupConfig,
}

impl<'a, S: StateMachine> BatchCollector<'a, S> {
    pub(crate) fn new(queue: mpsc::Receiver<PendingProposal<S>>, config: &'a GroupConfig) -> Self {
        Self { queue, held_back: None, last_len: 0, last_agreement: Arc::default(), config }
    }

    /// The first proposal of the next entry; `None` once the queue is closed.
    pub(crate) async fn next_proposal(&mut self) -> Option<PendingProposal<S>> {
        match self.held_back.take() {
            Some(proposal) => Some(proposal),
            None => self.queue.recv().await,
        }
    }

    /// How many proposals the next entry has if the callers of the last one return. Proposals that have waited for that
    /// entry are those of other callers.
    pub(crate) fn expected(&self, has_waited: bool) -> usize {
        if has_waited { self.last_len + 1 + self.queue.len() } else { self.last_len }
    }

    /// Takes as many waiting proposals as fit into one entry. Lingers while there are fewer than expected, and the
    /// entry is less than a quarter full.
    pub(crate) async fn collect(&mut self, first: PendingProposal<S>, expected: usize) -> Vec<PendingProposal<S>> {
        let GroupConfig { batch: max_count, batch_bytes, linger, .. } = *self.config;
        let until = Instant::now() + linger.max((*self.last_agreement.lock()).min(MAX_BATCH_DELAY));
        let mut count = first.commands.len();
        let mut bytes = first.bytes as u64;
        let mut batch = vec![first];
        while count < max_count && bytes < batch_bytes.0 {
            let next = match batch.len() < expected && bytes < batch_bytes.0 / 4 {
                true => timeout_at(until, self.queue.recv()).await.ok().flatten(),
                false => self.queue.try_recv().ok(),
            };
            let Some(next) = next else { break };
            if count + next.commands.len() > max_count || bytes + next.bytes as u64 > batch_bytes.0 {
                self.held_back = Some(next);
                break;
            }
            count += next.commands.len();
            bytes += next.bytes as u64;
            batch.push(next);
        }
        self.last_len = batch.len();
        batch
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        sync::{Semaphore, oneshot},
        time::sleep,
    };

    use super::*;
    use crate::counter::{Addition, Counter};

    const LINGER: Duration = Duration::from_millis(10);

    fn proposal(bytes: usize) -> PendingProposal<Counter> {
        PendingProposal {
            commands: vec![Addition { request: 1, amount: 1 }],
            bytes,
            deadline: Instant::now(),
            is_forwarded: false,
            log_presence: Arc::default(),
            reply: oneshot::channel().0,
            _queue_share: Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_lingers_for_the_callers_of_the_last_one_and_only_once_in_vain() {
        let config = GroupConfig { linger: LINGER, ..GroupConfig::default() };
        let (sender, queue) = mpsc::channel(8);
        let mut collector = BatchCollector::new(queue, &config);
        let start = Instant::now();
        for _ in 0..2 {
            assert_eq!(collector.collect(proposal(1), collector.expected(false)).await.len(), 1);
        }
        assert_eq!(start.elapsed(), Duration::ZERO, "a single caller does not wait");

        let returns = async {
            sleep(LINGER / 2).await;
            assert!(sender.try_send(proposal(1)).is_ok());
        };
        let (batch, ()) = tokio::join!(collector.collect(proposal(1), collector.expected(true)), returns);
        assert_eq!((batch.len(), start.elapsed()), (2, LINGER / 2));

        let start = Instant::now();
        for _ in 0..2 {
            assert_eq!(collector.collect(proposal(1), collector.expected(false)).await.len(), 1);
        }
        assert_eq!(start.elapsed(), LINGER, "the other caller has gone");
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_lingers_as_long_as_the_last_one_took_within_bounds() {
        let config = GroupConfig { linger: Duration::from_millis(2), ..GroupConfig::default() };
        let (_sender, queue) = mpsc::channel(8);
        let mut collector = BatchCollector::new(queue, &config);
        for (took_ms, expected, lingers_ms) in [(1, 2, 2), (6, 2, 6), (5_000, 2, 10), (6, 1, 0)] {
            *collector.last_agreement.lock() = Duration::from_millis(took_ms);
            let start = Instant::now();
            collector.collect(proposal(1), expected).await;
            assert_eq!(start.elapsed(), Duration::from_millis(lingers_ms), "after {took_ms} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_proposal_that_does_not_fit_begins_the_next_entry() {
        let config = GroupConfig { linger: LINGER, ..GroupConfig::default() };
        let large = usize::try_from(config.batch_bytes.0).unwrap() - 1;
        let (sender, queue) = mpsc::channel(8);
        let mut collector = BatchCollector::new(queue, &config);
        assert!(sender.try_send(proposal(large)).is_ok());
        let start = Instant::now();
        assert_eq!(collector.collect(proposal(2), 3).await.len(), 1);
        let next = collector.next_proposal().await.unwrap();
        assert_eq!(next.bytes, large);
        assert_eq!(collector.collect(next, 3).await.len(), 1);
        assert_eq!(start.elapsed(), Duration::ZERO, "a large entry does not linger");
    }
}
