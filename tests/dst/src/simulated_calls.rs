//! Asynchronous calls: the real queue and workflows of a node, and clients that send calls and look what became of
//! them.

use std::{sync::Arc, time::Duration};

use bytesize::ByteSize;
use onrush_async_calls::{CallOptions, CallQueue, CallQueueDependencies, CallbackClient, Config, NewCall};
use onrush_catalog::CatalogStore as _;
use onrush_catalog_raft::Consensus;
use onrush_clock::ClusterClock;
use onrush_egress::AddressRules;
use onrush_invoke::Body;
use onrush_kv_raft::{GroupHost, LocalReplica, ReplicatedStore, StoreGroup};
use onrush_types::{AsyncPolicy, Code, InvocationId, Label};
use onrush_workflows::{StepObserver, StepRules, Workflows, WorkflowsDependencies};
use rand::{RngExt as _, rngs::SmallRng, seq::IndexedRandom as _};
use tokio::time::sleep;

use crate::{
    flood::check_not_refused_for_space,
    run_kind::{RunKind, RunSettings},
    running_node::RunningNode,
    simulated_cluster::SimulatedCluster,
};

/// Functions that are not idempotent, so that the router never repeats their calls.
const FUNCTIONS: [&str; 2] = ["r0", "r2"];
/// The number of ordering keys.
const ORDERS: u32 = 3;
/// How often a client repeats a call whose acceptance is unknown.
const MAX_TRIES: usize = 3;

/// Runs last seconds. With the defaults, no call would be repeated after a failure, and no flood would fill the store.
fn config(settings: RunSettings) -> Config {
    let RunSettings { kind, retention } = settings;
    let total_bytes = if kind == RunKind::Operator { Some(ByteSize::mib(1)) } else { Config::default().total_bytes };
    Config {
        retry_pause: Duration::from_millis(50),
        longest_pause: Duration::from_millis(400),
        max_age: retention,
        keep_results: retention,
        keep_dead_letters: retention,
        keep_keys: retention,
        total_bytes,
        namespace_bytes: total_bytes,
        ..Config::default()
    }
}

/// Builds a node's part of the asynchronous calls and of the workflows.
pub(crate) fn build(
    settings: RunSettings,
    consensus: &Arc<Consensus>,
    stores: &Arc<GroupHost>,
    clock: &Arc<ClusterClock>,
) -> anyhow::Result<(Arc<CallQueue>, Arc<Workflows>)> {
    let config = config(settings);
    let with_quota = |quota| ReplicatedStore::with_quota(Arc::clone(stores), StoreGroup::Calls, quota);
    let rules = || StepRules {
        config: onrush_workflows::Config { max_time: settings.retention, ..onrush_workflows::Config::default() },
        calls: config.clone(),
        catalog: consensus.watch(),
    };

    let signing_keys = Arc::new(|_: &Label| Vec::<[u8; 32]>::new());
    let parts = CallQueueDependencies {
        keys: with_quota(config.quota()),
        accepts: with_quota(config.accept_quota()),
        bodies: None,
        catalog: consensus.watch(),
        current_catalog: consensus.clone(),
        callbacks: CallbackClient::new(AddressRules::default(), None, signing_keys).map_err(anyhow::Error::msg)?,
        clock: clock.clone(),
        end_observers: vec![StepObserver::new(rules(), LocalReplica::new(Arc::clone(stores), StoreGroup::Calls))],
    };
    let queue = CallQueue::new(config.clone(), parts);

    let keys = with_quota(config.quota());
    let parts = WorkflowsDependencies { keys, calls: Arc::clone(&queue), clock: clock.clone(), rules: rules() };
    Ok((queue, Workflows::new(parts)))
}

/// Runs the clients of one node, for as long as the node serves.
pub(crate) async fn run_clients(node: &RunningNode) {
    let mut sender = CallClient::new(node);
    tokio::join!(sender.send_calls(), read_calls(node));
}

/// Sends a call. Returns whether it was accepted.
pub(crate) async fn probe(node: &RunningNode) -> bool {
    CallClient::new(node).send_random_call().await
}

/// Reads accepted calls until they have ended.
async fn read_calls(node: &RunningNode) {
    let mut random = RunningNode::new_random();
    loop {
        node.cluster.pace.pause(&mut random, 60).await;
        let open = node.cluster.call_ledger().open_calls();
        if let Some(id) = open.choose(&mut random) {
            read_call(node, *id).await;
        }
    }
}

/// Returns whether the cluster has answered.
pub(crate) async fn read_call(node: &RunningNode, id: InvocationId) -> bool {
    let Ok(found) = node.queue.find(id).await else { return false };
    let ended = found.as_ref().and_then(|call| call.ended());
    if found.is_none() || ended.is_some() {
        node.cluster.call_ledger().observe(id, ended);
    }
    true
}

struct CallClient {
    machine: usize,
    cluster: Arc<SimulatedCluster>,
    queue: Arc<CallQueue>,
    random: SmallRng,
}

impl CallClient {
    fn new(node: &RunningNode) -> Self {
        let RunningNode { machine, cluster, queue, .. } = node;
        Self { machine: *machine, cluster: cluster.clone(), queue: queue.clone(), random: RunningNode::new_random() }
    }

    async fn send_calls(&mut self) {
        loop {
            self.cluster.pace.pause(&mut self.random, 300).await;
            self.send_random_call().await;
        }
    }

    async fn send_random_call(&mut self) -> bool {
        let retries = [0, 2, 2, 9][self.random.random_range(0..4)];
        let order = self.random.random_bool(0.3).then(|| self.random.random_range(0..ORDERS));
        let options = CallOptions {
            // Unique, since the random numbers of each client are.
            idempotency_key: Some(format!("{:016x}", self.random.random::<u64>())),
            order_key: order.map(|order| order.to_string()),
            delay: Duration::from_millis(if self.random.random_bool(0.1) { 500 } else { 0 }),
            policy: AsyncPolicy { retries: Some(retries), ..AsyncPolicy::default() },
            ..CallOptions::default()
        };
        // An order is that of one function.
        let function = order.map_or_else(|| FUNCTIONS[self.random.random_range(0..2)], |_| FUNCTIONS[0]);
        self.send_call(function, retries, order, &options).await
    }

    /// Sends a call, and repeats it with its key until it is known whether it was accepted.
    async fn send_call(&mut self, function: &str, retries: u32, order: Option<u32>, options: &CallOptions) -> bool {
        let mut unknown = Vec::new();
        for _ in 0..MAX_TRIES {
            let id = InvocationId::new();
            self.cluster.call_ledger().send(id, self.machine, retries, order);
            let request = http::Request::post("http://function.example/").body(Body::whole("x"));
            let (Ok(function), Ok(request)) = (function.parse(), request) else { return false };
            let new = NewCall { id, function, request, event: None, options: options.clone() };
            let accepted = self.queue.accept(new).await;
            self.cluster.history().log(&format!("{id} accepted: {:?}", accepted.as_ref().map_err(|error| error.code)));
            match accepted {
                Ok(accepted) => {
                    let mut ledger = self.cluster.call_ledger();
                    ledger.accept(accepted);
                    // The key stands for one call only.
                    unknown.push(id);
                    unknown.into_iter().filter(|id| *id != accepted).for_each(|id| ledger.refuse(id));
                    return true;
                }
                Err(error) if matches!(error.code, Code::OutcomeUnknown | Code::DeadlineExceeded | Code::Internal) => {
                    unknown.push(id);
                    sleep(Duration::from_millis(self.random.random_range(1..500))).await;
                }
                Err(error) => {
                    check_not_refused_for_space(&self.cluster, &error);
                    self.cluster.call_ledger().refuse(id);
                    return false;
                }
            }
        }
        false
    }
}
