//! Calls that show whether a gateway avoids a worker that fails calls, or that lags in the catalog. Earlier faults have
//! late effects, such as a node that exits. So a check counts only if the gateway provably had a better worker.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::future::join_all;
use onrush_catalog::CatalogStore as _;
use onrush_invoke::{Body, CallTarget, Deadline, Invocation, Invoke as _};
use onrush_types::{FunctionName, InvocationId, NodeId};

use crate::{clients::deploy_function, running_node::RunningNode};

/// Has the functions of these calls, and no others.
pub(crate) const WATCHED_NAMESPACE: &str = "watched";
/// How long one of these calls takes on a healthy worker.
pub(crate) const WATCHED_CALL_TIME: Duration = Duration::from_millis(10);
const CALL_TIMEOUT: Duration = Duration::from_millis(150);

/// More concurrent calls than one worker accepts.
const BURST_CALLS: usize = 4;
const BURSTS: usize = 8;

const CALLS_BESIDE_FAILURES: usize = 40;
/// The router needs four failures, and then sends a trial call after a second.
const MAX_FAILURES: usize = 15;

/// What a failing worker does with a call.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WorkerFailure {
    Error,
    Hang,
}

/// What the workers do with the watched calls, and which of them they have got.
#[derive(Default)]
pub(crate) struct WatchedCalls {
    pub(crate) failing: Option<(NodeId, WorkerFailure)>,
    /// The workers that each call has reached, in their order.
    pub(crate) arrivals: BTreeMap<InvocationId, Vec<NodeId>>,
}

struct WatchedCall {
    workers: Vec<NodeId>,
    has_succeeded: bool,
}

/// Lets the gateway's own worker fail, which it prefers while it is idle. The worker must lose most of the calls.
pub(crate) async fn check_failing_worker(gateway: &RunningNode, failure: WorkerFailure) -> Option<()> {
    let cluster = &gateway.cluster;
    let me = gateway.id();
    let target = deploy(gateway, "failing").await?;
    let is_undisturbed = watch_for_changes(gateway);
    let is_answered_elsewhere = |call: &WatchedCall| call.has_succeeded && !call.workers.contains(&me);
    send_burst(gateway, &target).await.into_iter().find(is_answered_elsewhere)?;

    cluster.watched_calls().failing = Some((me, failure));
    let mut failures = 0;
    for _ in 0..CALLS_BESIDE_FAILURES {
        let call = send_call(gateway, &target).await;
        if call.workers == [me] {
            failures += 1;
        } else if !call.has_succeeded {
            return None;
        }
    }

    is_undisturbed().then_some(())?;
    if failures > MAX_FAILURES {
        cluster.report_violation(format!(
            "node {me} sent {failures} of {CALLS_BESIDE_FAILURES} calls to its failing worker ({failure:?}), beside a \
             healthy one; at most {MAX_FAILURES} are allowed"
        ));
    }
    let event = match failure {
        WorkerFailure::Error => "workers avoided for errors",
        WorkerFailure::Hang => "workers avoided for hanging calls",
    };
    cluster.coverage().add(event, u64::from(failures > 0));
    Some(())
}

/// Deploys a function that the lagging worker misses. Once the gateway knows, that worker must get none of its calls.
pub(crate) async fn check_lagging_worker(gateway: &RunningNode, lagging: NodeId) -> Option<()> {
    let target = deploy(gateway, "missed").await?;
    let has_missed = |behind_at| behind_at < target.revision;
    let mut view = gateway.view.clone();
    view.wait_for(|view| view.get(lagging).is_some_and(|info| info.alive && info.behind_at.is_some_and(has_missed)))
        .await
        .ok()?;
    gateway.cluster.count_event("workers seen as behind");

    let is_undisturbed = watch_for_changes(gateway);
    let mut calls = Vec::new();
    for _ in 0..BURSTS {
        calls.extend(send_burst(gateway, &target).await);
    }

    let me = gateway.id();
    let serves_itself = calls.iter().any(|call| call.has_succeeded && call.workers == [me]);
    (serves_itself && is_undisturbed()).then_some(())?;
    if calls.iter().any(|call| call.workers.contains(&lagging)) {
        let violation = format!("node {me} sent a call to node {lagging}, of which it knows that it lacks the version");
        gateway.cluster.report_violation(violation);
    }
    gateway.cluster.coverage().add("calls kept from a lagging worker", calls.len() as u64);
    Some(())
}

/// The result tells whether the nodes, the gateway's view of them and its catalog are still as they are now.
fn watch_for_changes(gateway: &RunningNode) -> impl Fn() -> bool {
    let snapshot = || {
        let epochs = gateway.cluster.machines.iter().map(|machine| machine.epoch.load(Ordering::Relaxed));
        (epochs.collect::<Vec<_>>(), gateway.consensus.watch().borrow().revision)
    };
    let before = snapshot();
    let mut view = gateway.view.clone();
    view.mark_unchanged();
    move || snapshot() == before && view.has_changed().is_ok_and(|has_changed| !has_changed)
}

async fn deploy(gateway: &RunningNode, name: &str) -> Option<CallTarget> {
    let function = FunctionName::new(WATCHED_NAMESPACE.parse().expect("a label"), name.parse().expect("a label"));
    deploy_function(&gateway.consensus, function.clone(), false).await;
    let mut catalogs = gateway.consensus.watch();
    let catalog = Arc::clone(&*catalogs.wait_for(|catalog| catalog.functions.contains_key(&function)).await.ok()?);
    let latest = &catalog.functions.get(&function)?.latest;
    Some(CallTarget::new(function, latest.number, latest.revision))
}

async fn send_burst(gateway: &RunningNode, target: &CallTarget) -> Vec<WatchedCall> {
    join_all((0..BURST_CALLS).map(|_| send_call(gateway, target))).await
}

async fn send_call(gateway: &RunningNode, target: &CallTarget) -> WatchedCall {
    let id = InvocationId::new();
    let request = http::Request::new(Body::whole(""));
    let deadline = Deadline::after(CALL_TIMEOUT);
    let call = Invocation { id, target: target.clone(), deadline, attempt: 1, sharing: None, event: None, request };
    let has_succeeded = gateway.router.invoke(call).await.is_ok_and(|reply| reply.response.status().is_success());
    let workers = gateway.cluster.watched_calls().arrivals.remove(&id).unwrap_or_default();
    gateway.cluster.log(&format!("{id} of {} reached {workers:?}, succeeded: {has_succeeded}", target.function));
    WatchedCall { workers, has_succeeded }
}
