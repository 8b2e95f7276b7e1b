//! The path of a call through the router: choose a node, send the call, and retry on another node where that is
//! allowed.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use arc_swap::{ArcSwap, Guard};
use onrush_catalog::Catalog;
use onrush_invoke::{Invocation, Invoke, InvokeError, InvokeFuture, LoadProbe, LoadSource, Reply, box_future};
use onrush_seams::Entropy;
use onrush_types::{ClusterView, Code, NodeId};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use self::{choose_node::hash_target, retry::CallHistory, session_node::FirstNode};
use crate::{
    config::Config,
    endpoints::{ClusterWatch, Endpoints, remove_departed},
    failed_calls::FailedCalls,
    metrics::RouterMetrics,
    node_handle::NodeHandle,
    policy::{LatencyModel, PolicyParams},
    replay_body::ReplayRequest,
    retry_budget::{RetryBudget, SuccessCount},
    version_health::VersionHealth,
};

mod call_outcome; // which outcomes count as failures of a worker
mod choose_node; // candidates and the policy's choice
mod key_owner; // calls that share replies with the whole cluster
mod lagging_workers; // workers that have missed a version or its secrets
mod lenders; // on whose share of a function's concurrency a call runs
mod probes; // asks other nodes for their load
mod readmission; // ejected nodes that have recovered
mod retry; // what becomes of a call after a failed attempt
mod send; // one call to one node, and what it tells about the node
mod session_node; // calls of functions with affinity

/// The client of another node.
#[derive(Clone)]
pub struct PeerClient {
    /// Sends calls.
    pub invoke: Arc<dyn Invoke>,
    /// Probes the node's load.
    pub probe: Arc<dyn LoadProbe>,
}

/// This node's worker.
#[derive(Clone)]
pub struct LocalWorker {
    /// Runs calls.
    pub invoke: Arc<dyn Invoke>,
    /// Reads the worker's load.
    pub load: LoadSource,
}

/// Creates the clients of other nodes. Functions `Fn(NodeId) -> PeerClient` implement it.
pub trait PeerClients: Send + Sync {
    /// The client of this node. It must not connect before it is used.
    fn client(&self, id: NodeId) -> PeerClient;
}

impl<F: Fn(NodeId) -> PeerClient + Send + Sync> PeerClients for F {
    fn client(&self, id: NodeId) -> PeerClient {
        self(id)
    }
}

/// What a [`Router`] needs from the node.
pub struct RouterDependencies {
    /// This node's id.
    pub me: NodeId,
    /// This node's worker, if it has one.
    pub local: Option<LocalWorker>,
    /// The clients of the other nodes.
    pub peers: Arc<dyn PeerClients>,
    /// The cluster view, which says which nodes are alive.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// The catalog, which says what functions allow.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// The source of random numbers.
    pub entropy: Arc<dyn Entropy>,
}

/// This node as an endpoint.
struct LocalNode {
    node: Arc<NodeHandle>,
    load: LoadSource,
}

/// Sends each call to the node that is expected to reply first.
pub struct Router {
    config: Config,
    params: PolicyParams,
    me: NodeId,
    local: Option<LocalNode>,
    peers: Arc<dyn PeerClients>,
    watch: ClusterWatch,
    entropy: Arc<dyn Entropy>,
    endpoints: ArcSwap<Endpoints>,
    /// The other nodes that gossip knows, whether they serve calls or not.
    nodes: Mutex<BTreeMap<NodeId, Arc<NodeHandle>>>,
    model: LatencyModel,
    versions: VersionHealth,
    failed_foreground_calls: FailedCalls,
    failed_background_calls: FailedCalls,
    started_at: Instant,
    retry_budget: Mutex<RetryBudget>,
    successes: SuccessCount,
    /// Wakes the readmission of ejected nodes.
    node_ejected: Notify,
    metrics: RouterMetrics,
}

impl Router {
    /// A router that accepts calls at once. Its background work is [`Router::run`].
    pub fn new(config: Config, deps: RouterDependencies) -> Arc<Self> {
        let now = Instant::now();
        let watch = ClusterWatch { view: deps.view, catalog: deps.catalog };
        let params = PolicyParams::from(&config);
        let local = deps.local.map(|LocalWorker { invoke, load }| {
            let node = NodeHandle::new(deps.me, invoke, None, 0.0);
            LocalNode { node, load }
        });
        let retry_budget = RetryBudget::new(config.retry_percent, config.retry_per_second, now);
        let router = Self {
            me: deps.me,
            local,
            peers: deps.peers,
            endpoints: ArcSwap::from_pointee(Endpoints::new(watch.clone(), |_| None)),
            watch,
            entropy: deps.entropy,
            nodes: Mutex::default(),
            model: LatencyModel::new(&params, config.known_functions),
            versions: VersionHealth::default(),
            failed_foreground_calls: FailedCalls::default(),
            failed_background_calls: FailedCalls::default(),
            started_at: now,
            successes: SuccessCount::new(&retry_budget),
            retry_budget: Mutex::new(retry_budget),
            node_ejected: Notify::new(),
            metrics: RouterMetrics::new(),
            params,
            config,
        };
        router.refresh_endpoints();
        Arc::new(router)
    }

    /// The calls of this gateway that are in flight on a node, until the last bytes of their replies.
    pub fn in_flight(&self, id: NodeId) -> u32 {
        let in_flight = |node: &Arc<NodeHandle>| node.stats.in_flight();
        if id == self.me {
            return self.local.as_ref().map_or(0, |local| in_flight(&local.node));
        }
        self.nodes.lock().get(&id).map_or(0, in_flight)
    }

    /// The nodes that serve calls now. They are computed anew only if the cluster view or the catalog has changed.
    fn endpoints(&self) -> Guard<Arc<Endpoints>> {
        let endpoints = self.endpoints.load();
        if !endpoints.watch.has_changed() {
            return endpoints;
        }
        self.refresh_endpoints();
        self.endpoints.load()
    }

    fn refresh_endpoints(&self) {
        let now = self.micros_since_start(Instant::now());
        // The nodes that a new router finds are not new themselves.
        let needs_slow_start = now > self.params.slow_start;
        let mut nodes = self.nodes.lock();
        remove_departed(&mut nodes, &self.watch.view.borrow());
        let endpoints = Endpoints::new(self.watch.clone(), |id| {
            if id == self.me {
                return self.local.as_ref().map(|local| Arc::clone(&local.node));
            }
            let node = nodes.entry(id).or_insert_with(|| {
                let PeerClient { invoke, probe } = self.peers.client(id);
                let node = NodeHandle::new(id, invoke, Some(probe), self.params.rtt);
                if needs_slow_start {
                    node.stats.begin_slow_start(now);
                }
                node
            });
            Some(Arc::clone(node))
        });
        self.endpoints.store(Arc::new(endpoints));
    }

    /// Sends a call to the best node, and to others as long as it may be retried.
    async fn route(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let mut history = CallHistory::new(call.attempt, self.find_failed_workers(&call));
        let Invocation { id, target, deadline, attempt: _, sharing, event, mut request } = call;
        let function = hash_target(&target);
        let first = self.choose_first_node(sharing.as_deref(), &target, request.headers(), &history).await;
        let Some(FirstNode { mut node, has_session }) = first else {
            self.metrics.no_worker.increment(1);
            return Err(no_worker());
        };
        loop {
            let is_local = node.id == self.me;
            let node_count = self.endpoints().list.len();
            let has_other_node = node_count > 1 || !is_local;
            let (kept, sent) = ReplayRequest::split(request, has_other_node);
            let may_refuse_unready = history.allows_unready_node(node_count) && kept.survives_refusal(is_local);
            let mut sent_target = target.clone();
            sent_target.fallback.other_node = may_refuse_unready;
            sent_target.lender = self.choose_lender(&target, function, node.id);
            let call = Invocation {
                id,
                target: sent_target,
                deadline,
                attempt: history.attempt,
                sharing: sharing.clone(),
                event: event.clone(),
                request: sent,
            };
            let error = match self.send(&node, &target, function, call).await {
                Ok(reply) => return Ok(reply),
                Err(error) => error,
            };
            history.record_failure(node.id, &error);
            // The client can repeat a refused call, but another node would end its session.
            let kept = kept.into_request().filter(|_| !(has_session && error.code == Code::Overloaded));
            if may_refuse_unready
                && error.code == Code::Behind
                && let Some(again) = kept
            {
                let next = self.leave_unready_node(Arc::clone(&node), sharing.as_deref(), &target, &mut history).await;
                tracing::debug!(invocation = %id, node = %node.id, next = %next.id, "version not ready");
                node = next;
                request = again;
                continue;
            }
            let Some(again) = kept else { return Err(error.after_retries(history.may_have_run)) };
            let next = self.plan_retry(&error, sharing.as_deref(), &target, deadline, &mut history).await;
            let next_id = next.as_ref().map(|next| next.id.0);
            tracing::debug!(invocation = %id, node = %node.id, next = next_id, %error, "call failed");
            let Some(next) = next else { return Err(error.after_retries(history.may_have_run)) };
            node = next;
            request = again;
        }
    }
}

impl Invoke for Router {
    fn invoke<'a: 'b, 'b>(&'a self, call: Invocation) -> InvokeFuture<'b>
    where
        Self: 'b,
    {
        box_future(|| self.route(call))
    }
}

fn no_worker() -> InvokeError {
    let message = "no node can run functions now: start one with the role worker, or undrain or uncordon one (see \
                   `onrush node list`)";
    InvokeError::refused(Code::Unavailable, message).retry_after(Duration::from_secs(1))
}

#[cfg(test)]
mod tests;
