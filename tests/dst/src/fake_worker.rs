//! A worker whose functions only wait for some milliseconds. It counts how often each call is executed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use onrush_invoke::{Body, Deadline, Invocation, Invoke, InvokeError, LoadReport, LoadSource, Reached, Reply};
use onrush_types::{Code, InvocationId, NodeId};
use rand::RngExt as _;

use crate::{
    flood::{FLOOD_BODY, FLOODING_NAMESPACE},
    half_broken::{WATCHED_CALL_TIME, WATCHED_NAMESPACE, WorkerFailure},
    run_kind::RunKind,
    simulated_cluster::SimulatedCluster,
};

/// Calls that a node executes without delay.
pub(crate) const SLOTS: u32 = 1;
/// Calls that a node accepts. The limit is low, so that other nodes have to take some.
const MAX_CALLS: u32 = 2;
/// The limit for retries, which a real worker accepts for longer, too.
const MAX_CALLS_FOR_RETRIES: u32 = 4;
/// Request header of asynchronous calls: the number of the attempt.
const ASYNC_ATTEMPT: &str = "x-onrush-attempt";
/// Request header of the steps of workflows: the id of the run.
const RUN: &str = "x-onrush-run";

pub(crate) struct FakeWorker {
    machine: usize,
    node: NodeId,
    cluster: Arc<SimulatedCluster>,
    in_flight: Arc<AtomicU32>,
    is_draining: AtomicBool,
}

impl FakeWorker {
    pub(crate) fn new(machine: usize, node: NodeId, cluster: &Arc<SimulatedCluster>) -> Arc<Self> {
        let is_draining = AtomicBool::new(false);
        Arc::new(Self { machine, node, cluster: Arc::clone(cluster), in_flight: Arc::default(), is_draining })
    }

    /// A draining worker finishes its calls and accepts no others.
    pub(crate) fn set_draining(&self, is_draining: bool) {
        self.is_draining.store(is_draining, Ordering::Relaxed);
    }

    pub(crate) fn in_flight(&self) -> u32 {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Reports the present load whenever it is called.
    pub(crate) fn load_source(&self) -> LoadSource {
        let in_flight = Arc::clone(&self.in_flight);
        Arc::new(move || load_report(in_flight.load(Ordering::Relaxed)))
    }

    /// Some calls take longer, so that faults and stops hit calls in flight.
    fn draw_duration(&self, call: &Invocation) -> Duration {
        let mut random = rand::rng();
        // Only attempts that are older than a second are taken over from a draining node.
        let may_outlast_sender = self.cluster.settings.kind == RunKind::Operator && async_attempt(call).is_some();
        Duration::from_millis(match random.random_range(0..20) {
            0 if may_outlast_sender => random.random_range(1_000..2_500),
            0 | 1 => random.random_range(1..500),
            _ => random.random_range(1..30),
        })
    }

    fn reply(&self, response: http::Response<Body>) -> Reply {
        Reply { response, node: self.node.to_string().into(), load: load_report(self.in_flight()) }
    }

    async fn run_watched_call(&self, deadline: Deadline) -> Result<Reply, InvokeError> {
        let mut response = http::Response::new(Body::whole(""));
        let failing = self.cluster.watched_calls().failing.filter(|(node, _)| *node == self.node);
        match failing {
            None => tokio::time::sleep(WATCHED_CALL_TIME).await,
            Some((_, WorkerFailure::Error)) => *response.status_mut() = http::StatusCode::INTERNAL_SERVER_ERROR,
            Some((_, WorkerFailure::Hang)) => {
                tokio::time::sleep(deadline.remaining()).await;
                return Err(InvokeError::deadline(Reached::MaybeRan, "the function did not answer in time"));
            }
        }
        Ok(self.reply(response))
    }

    fn record_execution(&self, call: &Invocation) {
        if let Some(attempt) = async_attempt(call) {
            self.cluster.count_event("asynchronous attempts");
            match workflow_run(call) {
                Some(run) => self.cluster.run_ledger().execute(run, call.id),
                None => self.cluster.call_ledger().execute(call.id, attempt),
            }
            return;
        }
        let mut calls = self.cluster.calls();
        let record = calls.entry(call.id).or_default();
        record.executions += 1;
        let is_forwarded = record.client_machine != self.machine;
        drop(calls);
        if is_forwarded {
            self.cluster.count_event("calls forwarded");
        }
        if call.attempt > 1 {
            self.cluster.count_event("calls retried");
        }
    }
}

/// The number of the attempt; none for a synchronous call.
fn async_attempt(call: &Invocation) -> Option<u32> {
    call.request.headers().get(ASYNC_ATTEMPT)?.to_str().ok()?.parse().ok()
}

fn workflow_run(call: &Invocation) -> Option<InvocationId> {
    call.request.headers().get(RUN)?.to_str().ok()?.parse().ok()
}

fn load_report(in_flight: u32) -> LoadReport {
    let queued = in_flight.saturating_sub(SLOTS);
    let expected_wait = Duration::from_millis(15) * queued;
    LoadReport { in_flight, queued, slots: SLOTS, expected_wait, busy: in_flight, ..LoadReport::default() }
}

/// Counts a call as in flight until it ends or is cancelled.
struct InFlightGuard<'a>(&'a AtomicU32);

impl<'a> InFlightGuard<'a> {
    fn new(count: &'a AtomicU32) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[async_trait]
impl Invoke for FakeWorker {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let is_watched = call.target.function.namespace.as_str() == WATCHED_NAMESPACE;
        if is_watched {
            self.cluster.watched_calls().arrivals.entry(call.id).or_default().push(self.node);
        }
        if call.deadline.has_passed() {
            return Err(InvokeError::deadline(Reached::NotSent, "the deadline passed before the call began"));
        }
        if self.is_draining.load(Ordering::Relaxed) {
            return Err(InvokeError::refused(Code::Unavailable, "this node is draining"));
        }
        if call.target.function.namespace.as_str() == FLOODING_NAMESPACE {
            return Ok(self.reply(http::Response::new(Body::whole(FLOOD_BODY))));
        }
        let in_flight = self.in_flight();
        if in_flight >= if call.attempt > 1 { MAX_CALLS_FOR_RETRIES } else { MAX_CALLS } {
            let error = InvokeError::refused(Code::Overloaded, "this node is at its limit of calls");
            return Err(error.with_load(load_report(in_flight)));
        }
        let _guard = InFlightGuard::new(&self.in_flight);
        if is_watched {
            return self.run_watched_call(call.deadline).await;
        }
        self.record_execution(&call);
        tokio::time::sleep(self.draw_duration(&call)).await;
        let mut response = http::Response::new(Body::whole(call.id.to_string()));
        if async_attempt(&call).is_some() && rand::rng().random_bool(0.1) {
            *response.status_mut() = http::StatusCode::INTERNAL_SERVER_ERROR;
        }
        Ok(self.reply(response))
    }
}
