//! Runs the calls that are due. Only the group's leader starts calls, so no call starts twice. Other nodes finish the
//! attempts that they started as leader or have taken over.
//!
//! Each round of the loop writes its transitions in as few batches as possible: finished attempts, starting calls, and
//! stale rows. An attempt is written before it runs, so a call that crashes its node still uses up an attempt.

mod attempts; // this node's attempts
mod commit; // writes the transitions of a round
mod demand; // the backlogs that more workers would shorten
mod drain; // how long a backlog takes
mod failure_log; // lines for lost attempts and dead letters
mod growth; // raises the concurrency limits of long calls
mod limits; // rates and concurrency
mod recovery; // calls whose node has failed
mod reminders; // calls whose due time a wrong clock has set
mod settle; // ends or retries a call after an attempt
mod start; // selects and starts due calls

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    sync::Arc,
    time::Duration,
};

use onrush_catalog::serves;
use onrush_invoke::{Invoke, LoadProbe};
use onrush_kv::{KeyReader, KeySpace, StoreReplica, Write};
use onrush_types::{ClusterView, FunctionName, InvocationId, NodeId};
use tokio::{
    sync::{mpsc, watch},
    task::{AbortHandle, JoinSet},
    time::{Instant, Interval, MissedTickBehavior, interval, sleep, sleep_until, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tracing::warn;

use self::{drain::DrainMeter, failure_log::FailureLog, growth::ProbedLoad, reminders::Reminders, start::Progress};
use crate::{
    CallQueue, ClockStep, ClockStepDetector,
    aimd_limit::AimdLimit,
    attempt::{AttemptEnd, AttemptRunner},
    local_attempts::Takeover,
    metrics::{self, QueueGauges},
    outcome::AttemptOutcome,
    record::{CallRecord, EndedCall, StoredRequest},
    rows::{CallsView, QueueName},
    upkeep::run_upkeep,
};

/// Polling interval of the queue, for calls that become due and for leader changes.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The interval on a node without a replica and without attempts, whose rounds only flush the log.
const UNHOSTED_INTERVAL: Duration = Duration::from_secs(5);

/// Minimum time between rounds that changes trigger. Calls that are accepted in between start together.
const MIN_INTERVAL: Duration = Duration::from_millis(5);

/// How long a lease lasts after the call's own time limit.
const LEASE_MARGIN: Duration = Duration::from_secs(30);

/// How long a stopping node tries to write the results of its attempts.
const STOP_GRACE: Duration = Duration::from_secs(4);

/// Runs asynchronous calls on the node that leads their group.
pub struct Dispatcher {
    queue: Arc<CallQueue>,
    runner: Arc<AttemptRunner>,
    replica: Arc<dyn StoreReplica>,
    nodes: watch::Receiver<Arc<ClusterView>>,
    log: FailureLog,
    load_probe: Option<Arc<dyn LoadProbe>>,
}

/// The dispatcher's in-memory state.
#[derive(Default)]
struct DispatcherState {
    attempts: JoinSet<(InvocationId, AttemptEnd)>,
    running: BTreeMap<InvocationId, RunningCall>,
    aimd_limits: BTreeMap<QueueName, AimdLimit>,
    /// Finished attempts whose results are not written yet.
    ended: Vec<FinishedAttempt>,
    /// Transitions whose write has failed and is retried.
    unwritten: Vec<Transition>,
    /// Calls that this node has not started, although the write that starts them may have taken effect.
    unconfirmed: BTreeSet<InvocationId>,
    progress: Progress,
    /// The revision of the last start that counts against a rate.
    paced_revision: u64,
    /// When a round is needed although nothing changes.
    wake_at: Option<Instant>,
    /// Has at most one task.
    probe: JoinSet<ProbedLoad>,
    /// Since when gossip has reported each node as missing.
    missing: BTreeMap<NodeId, Instant>,
    /// Attempts that run on behalf of other nodes.
    observed: BTreeMap<InvocationId, ObservedAttempt>,
    last_recovery: Option<Instant>,
    last_survey: Option<Instant>,
    /// For the functions with a backlog in the last survey.
    drain_meters: BTreeMap<FunctionName, DrainMeter>,
    reminders: Reminders,
    clock_step_detector: ClockStepDetector,
    /// The last clock step.
    clock_step: Option<ClockStep>,
}

/// A call whose attempt runs on behalf of this node.
struct RunningCall {
    call: CallRecord,
    /// The revision that started the attempt. It fences the write that ends the call.
    revision: u64,
    /// `None` if it has expired.
    request: Option<StoredRequest>,
    queue: QueueName,
    /// `None` once another node has taken the attempt over.
    abort: Option<AbortHandle>,
}

/// An attempt whose outcome has not been turned into a [`Transition`] yet.
struct FinishedAttempt {
    id: InvocationId,
    running: RunningCall,
    outcome: AttemptOutcome,
}

/// An attempt that runs on behalf of another node.
struct ObservedAttempt {
    /// The revision that started the attempt.
    revision: u64,
    /// When this node first saw it.
    since: Instant,
}

/// A state change of one call, which is written atomically.
struct Transition {
    id: InvocationId,
    writes: Vec<Write>,
    effect: Effect,
}

/// What this node does once a transition is committed.
enum Effect {
    Start(Box<StartingCall>),
    End { ended: Box<EndedCall>, revision: u64, request: Option<StoredRequest> },
    Nothing,
}

struct StartingCall {
    call: CallRecord,
    request: StoredRequest,
    queue: QueueName,
    /// Whether the start counts against a rate.
    is_paced: bool,
}

impl Dispatcher {
    /// The dispatcher does nothing until [`Self::run`] is called.
    pub fn new(
        queue: Arc<CallQueue>,
        invoke: Arc<dyn Invoke>,
        replica: Arc<dyn StoreReplica>,
        nodes: watch::Receiver<Arc<ClusterView>>,
    ) -> Self {
        let runner = Arc::new(AttemptRunner { queue: Arc::clone(&queue), invoke });
        let log = FailureLog::new(queue.config.failure_log_rate);
        Self { queue, runner, replica, nodes, log, load_probe: None }
    }

    /// Lets a queue of long calls raise its concurrency limit before the first call ends, if `cluster` reports spare
    /// capacity.
    #[must_use]
    pub fn with_load_probe(self, cluster: Arc<dyn LoadProbe>) -> Self {
        Self { load_probe: Some(cluster), ..self }
    }

    /// Runs calls until `stop` is cancelled. Unfinished attempts are then interrupted, and the next leader restarts
    /// them.
    pub async fn run(self, stop: CancellationToken) {
        let upkeep =
            AbortOnDropHandle::new(tokio::spawn(run_upkeep(Arc::clone(&self.queue), Arc::clone(&self.replica))));
        let mut takeovers = self.queue.attempts.take_receiver();
        let mut state = DispatcherState::default();
        let mut ticks = interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut leading_at = None;
        let mut last_round = Instant::now();
        metrics::set_gauges(QueueGauges::default());

        // The node stops if the upkeep has panicked: without it, the store would fill up.
        while !upkeep.is_finished() {
            let wake_at = state.wake_at.take().map(|at| at.max(last_round + MIN_INTERVAL));
            let is_idle = state.in_flight() == 0;
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(Ok(probed)) = state.probe.join_next() => state.grow_limits(&probed),
                Some(ended) = state.attempts.join_next_with_id() => state.receive(ended),
                Some(takeover) = takeovers.recv() => self.adopt(takeover, &mut state),
                () = self.wait_for_change(leading_at, last_round) => {}
                () = sleep_until(wake_at.unwrap_or(last_round)), if wake_at.is_some() => {}
                () = self.wait_for_tick(&mut ticks, is_idle) => {}
            }
            last_round = Instant::now();

            // Read before draining the channel, so that every takeover by this node that the store shows has been
            // received.
            let store_state = self.replica.leading_state();
            while let Ok(takeover) = takeovers.try_recv() {
                self.adopt(takeover, &mut state);
            }
            while let Some(ended) = state.attempts.try_join_next_with_id() {
                state.receive(ended);
            }

            if store_state.is_none() && leading_at.is_some() {
                metrics::set_gauges(QueueGauges::default());
                self.queue.demand.set_backlogs(Vec::new());
                state.missing.clear();
                state.observed.clear();
                state.drain_meters.clear();
            }
            leading_at = store_state.as_ref().map(|leading| leading.revision);
            self.queue.progress.dispatch.start();
            self.run_round(store_state, &mut state).await;
            self.queue.progress.dispatch.finish();
            self.log.flush();
        }

        if timeout(STOP_GRACE, self.finish(takeovers, &mut state)).await.is_err() {
            warn!("ends of asynchronous calls could not be written: their attempts count as lost");
        }
        self.queue.attempts.set_count(0);
    }

    /// `store_state` is `None` unless this node is the leader.
    async fn run_round(&self, store_state: Option<Arc<KeySpace>>, state: &mut DispatcherState) {
        let is_leading = store_state.is_some();
        let mut transitions = Vec::new();
        let mut plan = |reader: Option<KeyReader<'_>>| self.plan_transitions(reader, state, &mut transitions);
        match store_state {
            Some(store_state) => {
                if let Err(error) = store_state.read_in_place(|reader| plan(Some(reader))) {
                    self.queue.progress.dispatch.fail(error);
                }
            }
            None => plan(None),
        }
        self.probe_for_stalled(state);
        self.queue.attempts.set_count(state.in_flight() + transitions.len());

        self.commit(transitions, state).await;
        self.release_unconfirmed(state).await;
        self.queue.attempts.set_count(state.in_flight());
        if !is_leading {
            self.abort_cancelled_as_follower(state).await;
        }
    }

    async fn wait_for_tick(&self, ticks: &mut Interval, is_idle: bool) {
        if is_idle {
            let _is_hosted = timeout(UNHOSTED_INTERVAL, self.replica.wait_until_hosted()).await.is_ok();
        }
        ticks.tick().await;
    }

    /// Waits until the store has changed since `revision`. Never returns on a follower.
    async fn wait_for_change(&self, revision: Option<u64>, last_round: Instant) {
        let Some(revision) = revision else { return pending().await };
        self.replica.wait_for_change(revision).await;
        sleep_until(last_round + MIN_INTERVAL).await;
    }

    /// Interrupts the remaining attempts, and writes their outcomes.
    async fn finish(&self, mut takeovers: mpsc::Receiver<Takeover>, state: &mut DispatcherState) {
        self.queue.interrupt_attempts();
        takeovers.close();
        while let Some(takeover) = takeovers.recv().await {
            self.adopt(takeover, state);
        }

        while let Some(ended) = state.attempts.join_next_with_id().await {
            state.receive(ended);
        }

        while state.in_flight() > 0 {
            self.run_round(None, state).await;
            if state.in_flight() > 0 {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// Adds the transitions of one round. The ends of attempts come first, so they are written also if a read fails.
    fn plan_transitions(
        &self,
        store_state: Option<KeyReader<'_>>,
        state: &mut DispatcherState,
        transitions: &mut Vec<Transition>,
    ) {
        let now_ms = self.now_ms();
        state.clock_step = state.clock_step_detector.observe(now_ms);

        transitions.append(&mut state.unwritten);
        let ended = state.ended.iter().map(|finished| finished.id).collect();
        for FinishedAttempt { id, running, outcome } in std::mem::take(&mut state.ended) {
            transitions.push(self.settle(id, running, outcome, state.clock_step));
        }

        let Some(store_state) = store_state else { return };
        let view = CallsView { state: store_state, store: &self.queue.store, now_ms };
        let changing = transitions.iter().map(|transition| transition.id).collect();
        transitions.extend(self.recover(view, state, &changing));
        self.survey_backlogs(view, state);
        if self.may_start() {
            transitions.extend(self.start_due(view, state, &ended));
        }
    }

    fn now_ms(&self) -> u64 {
        self.queue.deps.clock.now_ms()
    }

    /// A drained leader starts calls only if other nodes can run them. A stopping node starts none, and neither does a
    /// node that does not know its own generation yet.
    fn may_start(&self) -> bool {
        let nodes = Arc::clone(&self.nodes.borrow());
        let Some(me) = nodes.get(nodes.me).filter(|_| !self.queue.attempts.interrupt.is_cancelled()) else {
            return false;
        };
        !me.draining || (me.is_drained() && self.has_workers())
    }

    fn has_workers(&self) -> bool {
        let nodes = Arc::clone(&self.nodes.borrow());
        let catalog = self.queue.deps.catalog.borrow();
        nodes.nodes.values().any(|node| serves(node, &catalog))
    }
}

#[cfg(test)]
mod tests;
