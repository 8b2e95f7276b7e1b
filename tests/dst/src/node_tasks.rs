//! The tasks of a node that has joined its cluster, from their start to a graceful shutdown.

use std::{future::pending, sync::Arc, time::Duration};

use onrush_async_calls::Dispatcher;
use onrush_kv_raft::{LocalReplica, StoreGroup};
use onrush_workflows::Runner;
use tokio::{sync::mpsc, task::spawn_local, time::sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    clients,
    full_disk::fail_once_there_is_space,
    heartbeats::HEARTBEAT_INTERVAL,
    run_kind::RunKind,
    running_node::{NodeRequest, RunningNode},
    simulated_calls, store_clients, time_clients, workflow_clients,
};

/// How often a node stores the cluster's time.
const MARK_INTERVAL: Duration = Duration::from_millis(500);

/// Returns after a graceful shutdown, or with the error of a component.
pub(crate) async fn run(node: &Arc<RunningNode>, requests: mpsc::Receiver<NodeRequest>) -> anyhow::Result<()> {
    let stop_consensus = CancellationToken::new();
    let work = async {
        run_work(node, requests).await;
        node.consensus.leave_if_ephemeral().await;
        stop_consensus.cancel();
        anyhow::Ok(())
    };
    let disk = &node.cluster.machines[node.machine].disk;
    let consensus = async {
        let ended = Arc::clone(&node.consensus).run(stop_consensus.clone()).await;
        fail_once_there_is_space(disk, ended.map_err(Into::into)).await
    };
    let stores = async {
        let ended = Arc::clone(&node.stores).run(stop_consensus.clone()).await;
        fail_once_there_is_space(disk, ended.map_err(Into::into)).await
    };
    tokio::try_join!(Box::pin(work), Box::pin(consensus), Box::pin(stores))?;

    node.consensus.shutdown().await;
    // As gossip does, so that the other nodes need not wait for their failure detectors.
    node.own_info.send_modify(|info| info.alive = false);
    sleep(HEARTBEAT_INTERVAL).await;
    Ok(())
}

/// Runs calls and serves clients, until the node is told to stop and has finished its calls.
async fn run_work(node: &Arc<RunningNode>, requests: mpsc::Receiver<NodeRequest>) {
    let stop = CancellationToken::new();
    let replica = LocalReplica::new(Arc::clone(&node.stores), StoreGroup::Calls);
    let runner = Runner::new(Arc::clone(&node.workflows), replica.clone());
    let dispatcher = Dispatcher::new(Arc::clone(&node.queue), node.router.clone(), replica, node.view.clone());
    // Tasks of their own, so that an event polls only the component that it is for.
    let tasks = [
        spawn_local(runner.run(stop.clone())),
        spawn_local(dispatcher.run(stop.clone())),
        spawn_local(Arc::clone(&node.router).run(stop.clone())),
        spawn_local(store_time_marks(Arc::clone(node), stop.clone())),
    ];
    let tasks = tasks.map(tokio_util::task::AbortOnDropHandle::new);

    let shutdown = async {
        node.terminate.cancelled().await;
        node.announce_shutdown().await;
    };
    tokio::select! {
        () = shutdown => {}
        () = serve_clients(node, requests) => {}
    }
    node.finish_calls().await;
    stop.cancel();
    futures::future::join_all(tasks).await;
}

/// In a run with faults, clients do not wait until the node has caught up: none of their guarantees depends on it.
async fn serve_clients(node: &Arc<RunningNode>, mut requests: mpsc::Receiver<NodeRequest>) {
    let has_operator = node.cluster.settings.kind == RunKind::Operator;
    if has_operator {
        node.catch_up().await;
    }
    node.own_info.send_modify(|info| info.ready = !info.draining);

    let mut clients = tokio::task::JoinSet::new();
    clients.spawn_local(with_node(node, clients::run_clients));
    clients.spawn_local(with_node(node, store_clients::run_clients));
    clients.spawn_local(with_node(node, simulated_calls::run_clients));
    if has_operator {
        clients.spawn_local(with_node(node, time_clients::run_clients));
        clients.spawn_local(with_node(node, workflow_clients::run_clients));
    }
    while let Some(request) = requests.recv().await {
        clients.spawn_local(request(Arc::clone(node)));
    }
    pending().await
}

fn with_node<F: AsyncFnOnce(&RunningNode)>(node: &Arc<RunningNode>, task: F) -> impl Future<Output = ()> + use<F> {
    let node = Arc::clone(node);
    async move { task(&node).await }
}

async fn store_time_marks(node: Arc<RunningNode>, stop: CancellationToken) {
    while !stop.is_cancelled() {
        stop.run_until_cancelled(sleep(MARK_INTERVAL)).await;
        *node.cluster.machines[node.machine].time_mark.lock() = Some(node.clock.mark());
    }
}
