//! Linearizable reads by read index (Ongaro's dissertation, section 6.4): a quorum confirms the leader, and the reader
//! waits until it has applied the index that the leader had then.
//!
//! A read may use any confirmation that began after the read itself. So one confirmation runs at a time, and all reads
//! that arrive meanwhile share the next one. Otherwise each read would cost a message to every voter, and a few dozen
//! at once would crowd out replication.

use std::sync::Arc;

use openraft::ReadPolicy;
use parking_lot::Mutex;
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;

use crate::{
    Leadership, ProposeError, RaftGroup, StateMachine, leadership::LeaderRoute, proposer::RetryBackoff,
    status::CallFailure,
};

/// A read that waits for a confirmation.
pub(crate) struct PendingRead<E> {
    deadline: Instant,
    reply: oneshot::Sender<Result<u64, E>>,
}

/// Reads that share confirmations.
pub(crate) struct ReadQueue<E> {
    sender: mpsc::Sender<PendingRead<E>>,
    receiver: Mutex<Option<mpsc::Receiver<PendingRead<E>>>>,
}

impl<E: Clone> ReadQueue<E> {
    pub(crate) fn new(capacity: usize) -> Self {
        let (sender, receiver) = mpsc::channel(capacity.max(1));
        Self { sender, receiver: Mutex::new(Some(receiver)) }
    }

    /// The end that [`confirm_reads`] reads; `None` if it was taken before.
    fn take_receiver(&self) -> Option<mpsc::Receiver<PendingRead<E>>> {
        self.receiver.lock().take()
    }

    /// The index of a confirmation that begins after this call, or `late` if there is none in time.
    pub(crate) async fn join(&self, deadline: Instant, late: impl FnOnce() -> E) -> Result<u64, E> {
        let (reply, result) = oneshot::channel();
        if self.sender.try_send(PendingRead { deadline, reply }).is_err() {
            return Err(late());
        }
        match timeout_at(deadline, result).await {
            Ok(Ok(confirmed)) => confirmed,
            Ok(Err(_)) | Err(_) => Err(late()),
        }
    }
}

/// Confirms all waiting reads, one round after the other, until `stop` is cancelled.
async fn confirm_reads<E: Clone, F: Future<Output = Result<u64, E>>>(
    mut queue: mpsc::Receiver<PendingRead<E>>,
    confirm: impl Fn(Instant) -> F,
    stop: CancellationToken,
) {
    loop {
        let Some(Some(first)) = stop.run_until_cancelled(queue.recv()).await else { return };
        let mut round = vec![first];
        while let Ok(next) = queue.try_recv() {
            round.push(next);
        }
        let now = Instant::now();
        round.retain(|read| read.deadline > now && !read.reply.is_closed());
        let Some(deadline) = round.iter().map(|read| read.deadline).max() else { continue };
        let Some(confirmed) = stop.run_until_cancelled(confirm(deadline)).await else { return };
        for read in round {
            // Fails if the caller has given up.
            let _received = read.reply.send(confirmed.clone()).is_ok();
        }
    }
}

/// The reads of a group on this node.
pub(crate) struct ReadQueues {
    /// Limits reads of both kinds.
    permits: Semaphore,
    /// This node's own reads, whichever node leads.
    local: ReadQueue<ProposeError>,
    /// Reads of all nodes, while this node leads.
    leader: ReadQueue<String>,
}

impl ReadQueues {
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            permits: Semaphore::new(capacity),
            local: ReadQueue::new(capacity),
            leader: ReadQueue::new(capacity * 2),
        }
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// A view that includes every change that was acknowledged before this call.
    ///
    /// # Errors
    /// [`ProposeError::Unavailable`] if no quorum confirms it before `deadline`.
    pub async fn read(&self, deadline: Instant) -> Result<Arc<S::View>, ProposeError> {
        let _permit = self.reads.permits.try_acquire().map_err(|_| ProposeError::Overloaded(too_many_reads()))?;
        let index = self.reads.local.join(deadline, || ProposeError::Unavailable(no_majority())).await?;
        if self.wait_until_applied(index, deadline).await {
            return Ok(Arc::clone(&self.view.borrow()));
        }
        Err(ProposeError::Unavailable(format!(
            "this node has not caught up with the cluster (entry {index}) in time; try again"
        )))
    }

    /// The index of a read that another node has sent to this leader.
    pub(crate) async fn read_index_as_leader(&self) -> Result<u64, ReadIndexFailure> {
        let permit = self.reads.permits.try_acquire();
        let _permit = permit.map_err(|_| ReadIndexFailure::Overloaded(too_many_reads()))?;
        if self.leadership() != Leadership::Leader || self.is_handing_over() {
            return Err(ReadIndexFailure::NotLeader);
        }
        let deadline = Instant::now() + self.config.forward_timeout;
        self.reads.leader.join(deadline, no_majority).await.map_err(ReadIndexFailure::Unconfirmed)
    }

    /// The index of a read that a node without a link to the leader has sent here.
    pub(crate) async fn relay_read_index(&self) -> Result<u64, ReadIndexFailure> {
        let permit = self.reads.permits.try_acquire();
        let _permit = permit.map_err(|_| ReadIndexFailure::Overloaded(too_many_reads()))?;
        let deadline = Instant::now() + self.config.forward_timeout;
        let index = self.reads.local.join(deadline, || ProposeError::Unavailable(no_majority())).await;
        index.map_err(|error| ReadIndexFailure::Unconfirmed(error.to_string()))
    }

    /// Runs both queues of reads until `stop` is cancelled.
    pub(crate) async fn run_reads(self: Arc<Self>, stop: CancellationToken) {
        let Some(local_reads) = self.reads.local.take_receiver() else { return };
        let Some(leader_reads) = self.reads.leader.take_receiver() else { return };
        let find_index = |deadline| self.find_read_index(deadline);
        let confirm = |deadline| self.confirm_leadership(deadline);
        let local = confirm_reads(local_reads, find_index, stop.clone());
        let leader = confirm_reads(leader_reads, confirm, stop);
        tokio::join!(local, leader);
    }

    /// Asks the leader, wherever it is, for the index up to which all acknowledged changes are.
    async fn find_read_index(&self, deadline: Instant) -> Result<u64, ProposeError> {
        let mut backoff = RetryBackoff::new(self.config.retry_pause);
        let mut leader_hint = None;
        loop {
            let why = match self.route_to_leader(&mut leader_hint) {
                LeaderRoute::Local => match self.reads.leader.join(deadline, no_majority).await {
                    Ok(index) => return Ok(index),
                    Err(why) => why,
                },
                LeaderRoute::Remote(leader) => match self.request_read_index(leader, deadline).await {
                    Ok(index) => return Ok(index),
                    Err(CallFailure::NotProcessed { why, leader, .. }) => {
                        leader_hint = leader;
                        why
                    }
                    Err(CallFailure::Unknown { why }) => why,
                },
                LeaderRoute::Unknown => self.no_quorum_reason(),
                LeaderRoute::Stopped(why) => return Err(ProposeError::Unavailable(why)),
            };
            if !backoff.wait(deadline).await {
                return Err(ProposeError::Unavailable(format!("this needs a majority of the voters: {why}")));
            }
        }
    }

    /// Lets a quorum confirm this leader, in one round.
    async fn confirm_leadership(&self, deadline: Instant) -> Result<u64, String> {
        // A round that hangs on a dead peer must not use up the whole time.
        let deadline = deadline.min(Instant::now() + self.config.forward_timeout);
        match timeout_at(deadline, self.raft.get_read_log_id(ReadPolicy::ReadIndex)).await {
            Ok(Ok((read, _applied))) => Ok(read.index()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(no_majority()),
        }
    }
}

/// Why this node does not return a read index to another one.
pub(crate) enum ReadIndexFailure {
    Overloaded(String),
    NotLeader,
    Unconfirmed(String),
}

fn too_many_reads() -> String {
    "too many linearizable reads are waiting; try again".to_owned()
}

fn no_majority() -> String {
    "a majority of the voters did not answer in time".to_owned()
}

#[cfg(test)]
mod tests {
    use std::{
        sync::atomic::{AtomicU64, Ordering},
        time::Duration,
    };

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reads_share_a_confirmation_that_began_after_them() {
        let queue = Arc::new(ReadQueue::<&str>::new(8));
        let started = Arc::new(AtomicU64::new(0));
        let gate = Arc::new(Semaphore::new(0));
        let stop = CancellationToken::new();
        let rounds = Arc::clone(&started);
        let permits = Arc::clone(&gate);
        let confirm = move |_| {
            let round = rounds.fetch_add(1, Ordering::SeqCst) + 1;
            let permits = Arc::clone(&permits);
            async move {
                permits.acquire().await.unwrap().forget();
                Ok(round)
            }
        };
        let task = tokio::spawn(confirm_reads(queue.take_receiver().unwrap(), confirm, stop.clone()));
        let deadline = Instant::now() + Duration::from_secs(5);
        let read = || {
            let queue = Arc::clone(&queue);
            tokio::spawn(async move { queue.join(deadline, || "late").await })
        };
        let first = read();
        while started.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let others = [read(), read(), read()];
        tokio::task::yield_now().await;
        gate.add_permits(2);
        assert_eq!(first.await.unwrap(), Ok(1));
        for other in others {
            assert_eq!(other.await.unwrap(), Ok(2), "the first round had begun before this read");
        }
        assert_eq!(read().await.unwrap(), Err("late"), "a round that hangs ends with the read's deadline");
        stop.cancel();
        task.await.unwrap();
        assert_eq!(queue.join(deadline, || "late").await, Err("late"), "there are no more confirmations");
    }
}
