//! Batches proposals into log entries, and repeats each entry through elections until its callers have an outcome.

use std::{sync::Arc, time::Duration};

use onrush_types::{Backoff, Code, NodeId};
use onrush_wire_error::PeerClocks;
use openraft::{errors::ClientWriteError, impls::ProgressResponder};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, mpsc::error::TrySendError, oneshot},
    time::{Instant, sleep_until, timeout, timeout_at},
};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::{
    GroupConfig, Leadership, ProposeError, RaftGroup, StateMachine,
    batch_collector::{BatchCollector, MAX_BATCH_DELAY},
    leadership::{LeaderRoute, stopped_reason},
    logged_commands::LoggedCommands,
    pending_proposal::{CommittedBatch, LogPresence, PendingProposal, ProposeFailure},
    status::CallFailure,
};

/// Changes the commands of an entry on the leader, before it appends them.
pub(crate) type Stamper<S> = Box<dyn Fn(&mut [<S as StateMachine>::Command]) + Send + Sync>;

/// The proposals that wait on this node.
pub(crate) struct ProposalQueue<S: StateMachine> {
    sender: mpsc::Sender<PendingProposal<S>>,
    receiver: Mutex<Option<mpsc::Receiver<PendingProposal<S>>>>,
    free_bytes: Arc<Semaphore>,
    pub(crate) leader_clocks: PeerClocks,
}

impl<S: StateMachine> ProposalQueue<S> {
    pub(crate) fn new(config: &GroupConfig) -> Self {
        let (sender, receiver) = mpsc::channel(config.queue);
        let bytes = usize::try_from(config.queue_bytes.0).unwrap_or(usize::MAX >> 3);
        Self {
            sender,
            receiver: Mutex::new(Some(receiver)),
            free_bytes: Arc::new(Semaphore::new(bytes)),
            leader_clocks: PeerClocks::default(),
        }
    }

    /// The end that [`run`] reads; `None` if it was taken before.
    pub(crate) fn take_receiver(&self) -> Option<mpsc::Receiver<PendingProposal<S>>> {
        self.receiver.lock().take()
    }
}

/// Growing pauses between attempts, up to eight times the first one.
pub(crate) struct RetryBackoff {
    backoff: Backoff,
    next: Duration,
}

impl RetryBackoff {
    pub(crate) fn new(first: Duration) -> Self {
        Self { backoff: Backoff { initial: first, max: first * 8 }, next: first }
    }

    /// Waits for the next pause; false if `deadline` comes first.
    pub(crate) async fn wait(&mut self, deadline: Instant) -> bool {
        let until = Instant::now() + self.next;
        self.next = self.backoff.next_delay(self.next);
        sleep_until(until.min(deadline)).await;
        until < deadline
    }
}

/// The result of one attempt.
enum ProposalAttempt<S: StateMachine> {
    Committed(CommittedBatch<S>),
    /// Proven to be in no log.
    NotProposed {
        error: ProposeError,
        leader: Option<NodeId>,
    },
    /// It may be in a log.
    Unknown(String),
    /// openraft has stopped here, so there will be no other attempt.
    Stopped(ProposeError),
}

/// What an entry occupies until it is decided.
struct InFlightPermits {
    _in_flight: OwnedSemaphorePermit,
    /// Held by the entry that was alone in flight when it was sent. The next one waits for it, up to
    /// [`MAX_BATCH_DELAY`].
    _first: Option<OwnedSemaphorePermit>,
}

/// The only task that forms entries. While an entry is in flight, it collects the proposals for the next one.
///
/// Proposals that wait when it ends are refused at once: their reply channels close, and nothing of them was sent.
pub(crate) async fn run<S: StateMachine>(
    group: Arc<RaftGroup<S>>,
    queue: mpsc::Receiver<PendingProposal<S>>,
    stop: CancellationToken,
) {
    let in_flight = Arc::new(Semaphore::new(group.config.batches_in_flight));
    let first_in_flight = Arc::new(Semaphore::new(1));
    let voters = group.voters();
    let mut collector = BatchCollector::new(queue, &group.config);
    loop {
        let next = async {
            let in_flight = Arc::clone(&in_flight).acquire_owned().await.ok()?;
            let first_proposal = collector.next_proposal().await?;
            let has_waited = first_in_flight.available_permits() == 0;
            let first = timeout(MAX_BATCH_DELAY, Arc::clone(&first_in_flight).acquire_owned()).await;
            let lingers = !group.config.linger.is_zero() && group.leadership() == Leadership::Leader;
            let expected = if lingers { collector.expected(has_waited).min(voters.borrow().len()) } else { 0 };
            let batch = collector.collect(first_proposal, expected).await;
            Some((InFlightPermits { _in_flight: in_flight, _first: first.ok().and_then(Result::ok) }, batch))
        };
        let Some(Some((permits, batch))) = stop.run_until_cancelled(next).await else { return };
        let task = Arc::clone(&group);
        let last_agreement = Arc::clone(&collector.last_agreement);
        group.tasks.spawn(async move {
            let started = Instant::now();
            task.propose_until_decided(batch).await;
            *last_agreement.lock() = started.elapsed();
            drop(permits);
        });
    }
}

impl<S: StateMachine> RaftGroup<S> {
    /// Proposes commands, which share one entry, and returns their outcomes once they are committed. They may not be
    /// applied on this node yet; see [`wait_until_applied`](Self::wait_until_applied). Dropping the future ends the
    /// attempts, but commands that were sent may still be committed.
    ///
    /// # Errors
    /// [`ProposeError`] tells whether the commands may have taken effect.
    pub async fn propose(
        &self,
        commands: Vec<S::Command>,
        deadline: Instant,
    ) -> Result<CommittedBatch<S>, ProposeFailure> {
        self.enqueue(commands, deadline, false).await
    }

    /// Proposes commands only while this node is the leader.
    ///
    /// # Errors
    /// As for [`propose`](Self::propose); the failure names the leader.
    pub async fn propose_as_leader(
        &self,
        commands: Vec<S::Command>,
        deadline: Instant,
    ) -> Result<CommittedBatch<S>, ProposeFailure> {
        self.enqueue(commands, deadline, true).await
    }

    /// Passes the commands of each entry to `stamp` before this node appends them as the leader, for what only the
    /// leader may decide, such as the time. A second call has no effect.
    pub fn stamp_commands(&self, stamp: impl Fn(&mut [S::Command]) + Send + Sync + 'static) {
        let _is_first = self.stamper.set(Box::new(stamp)).is_ok();
    }

    async fn enqueue(
        &self,
        commands: Vec<S::Command>,
        deadline: Instant,
        is_forwarded: bool,
    ) -> Result<CommittedBatch<S>, ProposeFailure> {
        let full = || ProposeError::Overloaded("too many writes are waiting; try again".to_owned());
        let bytes: usize = commands.iter().map(S::encoded_len).sum();
        let permits = u32::try_from(bytes.max(1)).map_err(|_| full())?;
        let free_bytes = Arc::clone(&self.proposals.free_bytes);
        let queue_share = free_bytes.try_acquire_many_owned(permits).map_err(|_| full())?;
        let log_presence = Arc::new(LogPresence::default());
        let (reply, result) = oneshot::channel();
        let proposal = PendingProposal {
            commands,
            bytes,
            deadline,
            is_forwarded,
            log_presence: Arc::clone(&log_presence),
            reply,
            _queue_share: queue_share,
        };
        self.proposals.sender.try_send(proposal).map_err(|refused| match refused {
            TrySendError::Full(_) => full(),
            TrySendError::Closed(_) => ProposeError::Unavailable("this node is shutting down".to_owned()),
        })?;
        match timeout_at(deadline, result).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) if log_presence.abandon() => {
                Err(ProposeError::Unavailable(self.no_quorum_reason()).into())
            }
            // After the deadline, a running node also drops the proposal.
            Ok(Err(_)) if Instant::now() < deadline => {
                Err(ProposeError::outcome_unknown("this node stopped while the write was in flight").into())
            }
            Ok(Err(_)) | Err(_) => {
                Err(ProposeError::outcome_unknown("the cluster did not confirm the write in time").into())
            }
        }
    }

    /// Waits until this node has applied the entry with this index; false if `deadline` comes first.
    pub async fn wait_until_applied(&self, index: u64, deadline: Instant) -> bool {
        let mut applied = self.applied.clone();
        matches!(timeout_at(deadline, applied.wait_for(|applied| *applied >= index)).await, Ok(Ok(_)))
    }

    /// Repeats a batch until it has an outcome or all its callers have given up. Repeating is safe: a state machine
    /// answers a repeated command with its first outcome.
    async fn propose_until_decided(&self, mut batch: Vec<PendingProposal<S>>) {
        let mut backoff = RetryBackoff::new(self.config.retry_pause);
        let mut leader_hint = None;
        let mut may_be_in_log = false;
        loop {
            let route = self.route_to_leader(&mut leader_hint);
            if route != LeaderRoute::Local {
                refuse_forwarded(&mut batch, self.leader(), may_be_in_log);
            }
            let now = Instant::now();
            let is_awaited = |proposal: &PendingProposal<S>| proposal.deadline > now && !proposal.reply.is_closed();
            batch.retain(|proposal| is_awaited(proposal) && proposal.log_presence.begin_sending());
            let Some(deadline) = batch.iter().map(|proposal| proposal.deadline).max() else { return };
            match self.attempt(route, &batch, deadline).await {
                ProposalAttempt::Committed(committed) => return reply_all(batch, committed),
                ProposalAttempt::Stopped(ProposeError::Unavailable(why)) if may_be_in_log => {
                    return fail_all(batch, &ProposeError::outcome_unknown(&why), None);
                }
                ProposalAttempt::Stopped(error) => return fail_all(batch, &error, None),
                ProposalAttempt::Unknown(why) => {
                    debug!(why, "outcome of a write is unknown, sending it again with the same id");
                    may_be_in_log = true;
                }
                ProposalAttempt::NotProposed { error, leader } => {
                    leader_hint = leader;
                    if !may_be_in_log {
                        batch.iter().for_each(|proposal| proposal.log_presence.set_not_sent());
                        if !matches!(error, ProposeError::Unavailable(_)) {
                            return fail_all(batch, &error, leader);
                        }
                    }
                }
            }
            backoff.wait(deadline).await;
        }
    }

    async fn attempt(&self, route: LeaderRoute, batch: &[PendingProposal<S>], deadline: Instant) -> ProposalAttempt<S> {
        let mut commands: Vec<S::Command> =
            batch.iter().flat_map(|proposal| proposal.commands.iter().cloned()).collect();
        let expiry = batch.iter().map(|proposal| proposal.deadline).fold(deadline, Instant::min);
        match route {
            LeaderRoute::Local => {
                if let Some(stamp) = self.stamper.get() {
                    stamp(&mut commands);
                }
                self.append_locally(&commands, deadline).await
            }
            LeaderRoute::Remote(leader) => match self.forward_proposal(leader, &commands, expiry, deadline).await {
                Ok(committed) => ProposalAttempt::Committed(committed),
                Err(CallFailure::Unknown { why }) => ProposalAttempt::Unknown(why),
                Err(CallFailure::NotProcessed { why, code, leader }) => {
                    let error = match code {
                        Code::Overloaded => ProposeError::Overloaded(why),
                        Code::BadRequest => ProposeError::Internal(why),
                        _ => ProposeError::Unavailable(why),
                    };
                    ProposalAttempt::NotProposed { error, leader }
                }
            },
            LeaderRoute::Unknown => {
                let error = ProposeError::Unavailable(self.no_quorum_reason());
                ProposalAttempt::NotProposed { error, leader: None }
            }
            LeaderRoute::Stopped(why) => ProposalAttempt::Stopped(ProposeError::Unavailable(why)),
        }
    }

    /// Appends to this node's own log, as the leader.
    async fn append_locally(&self, commands: &[S::Command], deadline: Instant) -> ProposalAttempt<S> {
        let commands = match LoggedCommands::encode(commands) {
            Ok(commands) => commands,
            Err(error) => {
                return ProposalAttempt::NotProposed { error: ProposeError::Internal(error.to_string()), leader: None };
            }
        };
        let (responder, written) = ProgressResponder::complete_only();
        if let Err(fatal) = self.raft.client_write_ff(commands, Some(responder)).await {
            let why = stopped_reason::<S>(&fatal.to_string());
            return ProposalAttempt::Stopped(ProposeError::outcome_unknown(&why));
        }
        match timeout_at(deadline, written).await {
            Ok(Ok(Ok(written))) => {
                ProposalAttempt::Committed(CommittedBatch { outcomes: written.data, index: written.log_id.index })
            }
            Ok(Ok(Err(ClientWriteError::ForwardToLeader(refusal)))) => {
                let error = ProposeError::Unavailable(self.no_quorum_reason());
                ProposalAttempt::NotProposed { error, leader: refusal.leader_id.map(NodeId) }
            }
            // An entry that was truncated here may still be committed elsewhere.
            Ok(Ok(Err(error))) => ProposalAttempt::Unknown(error.to_string()),
            Ok(Err(_)) => {
                let why = format!("the {} has stopped on this node", S::NAME);
                ProposalAttempt::Stopped(ProposeError::outcome_unknown(&why))
            }
            Err(_) => ProposalAttempt::Unknown("not confirmed in time".to_owned()),
        }
    }
}

/// Refuses what other nodes have forwarded here, since this node is not the leader.
fn refuse_forwarded<S: StateMachine>(batch: &mut Vec<PendingProposal<S>>, leader: Option<NodeId>, may_be_in_log: bool) {
    let forwarded = batch.extract_if(.., |proposal| proposal.is_forwarded).collect();
    let error = match may_be_in_log {
        true => ProposeError::outcome_unknown("this node lost its leadership while the write was in flight"),
        false => ProposeError::Unavailable("this node does not lead".to_owned()),
    };
    fail_all(forwarded, &error, leader);
}

fn reply_all<S: StateMachine>(batch: Vec<PendingProposal<S>>, committed: CommittedBatch<S>) {
    let index = committed.index;
    let mut remaining = committed.outcomes.into_iter();
    for proposal in batch {
        let outcomes = remaining.by_ref().take(proposal.commands.len()).collect();
        // Fails if the caller has given up. The change is committed all the same.
        let _received = proposal.reply.send(Ok(CommittedBatch { outcomes, index })).is_ok();
    }
}

fn fail_all<S: StateMachine>(batch: Vec<PendingProposal<S>>, error: &ProposeError, leader: Option<NodeId>) {
    for proposal in batch {
        let _received = proposal.reply.send(Err(ProposeFailure { error: error.clone(), leader })).is_ok();
    }
}
