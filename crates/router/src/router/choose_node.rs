//! Chooses the node for a call: shows the policy the candidates, and probes nodes where the policy wants to know more.

use std::sync::Arc;

use onrush_invoke::CallTarget;
use onrush_types::{NodeId, ProcessSpec, RuntimeKind};
use tokio::time::Instant;

use super::Router;
use crate::{
    endpoints::{CapHolders, Endpoints},
    node_handle::{NodeHandle, to_reported_load},
    policy::{self, AvoidedNode, CallContext, Candidate, Candidates, NodeChoice, SampledNodes},
};

/// The load of this node is read again when it is this old, in microseconds, or when the node is nearly full.
const MAX_LOCAL_LOAD_AGE: f64 = 1_000.0;

/// The nodes that serve calls, as the policy sees them for one call.
struct CallCandidates<'a> {
    router: &'a Router,
    endpoints: &'a Endpoints,
    /// The hash of the target.
    function: u64,
    tried: &'a [NodeId],
    /// The nodes on which the version fails, or that have missed it or its secrets.
    avoided: Vec<AvoidedNode>,
    /// The nodes with a share of the function's concurrency, or all if the call has to borrow a permit anyway.
    holders: CapHolders,
    /// Set if the function runs as processes, so its calls should go where some are warm.
    calls_per_process: Option<u32>,
    now: u64,
}

impl CallCandidates<'_> {
    /// Whether the call could go to this node if the version did not fail there.
    fn is_usable(&self, index: usize) -> bool {
        let node = &self.endpoints.list[index].node;
        !self.tried.contains(&node.id) && !node.is_ejected() && self.holders.contains(node.id)
    }

    fn allows_node(&self, node: NodeId) -> bool {
        self.endpoints.index_of(node).is_some_and(|index| self.is_allowed(index))
    }

    /// The chosen node, or an avoided one if the chosen node is very busy.
    fn weigh_failures(&self, chosen: usize) -> Arc<NodeHandle> {
        if self.avoided.is_empty() {
            return Arc::clone(&self.endpoints.list[chosen].node);
        }
        let avoided = self.avoided.iter().filter_map(|avoided| {
            let index = self.endpoints.index_of(NodeId(avoided.worker))?;
            self.is_usable(index).then_some((index, avoided.share))
        });
        let Router { model, params, .. } = self.router;
        let call = CallContext { function: self.function, now: self.now, may_probe: false };
        let index = policy::choose_despite_failures(self, model, params, call, chosen, avoided);
        Arc::clone(&self.endpoints.list[index].node)
    }
}

impl Candidates for CallCandidates<'_> {
    fn count(&self) -> usize {
        self.endpoints.list.len()
    }

    fn local(&self) -> Option<usize> {
        self.endpoints.local
    }

    fn candidate(&self, index: usize) -> Candidate<'_> {
        let endpoint = &self.endpoints.list[index];
        Candidate { stats: &endpoint.node.stats, slots: endpoint.slots, speed: endpoint.node.speed() }
    }

    fn node_id(&self, index: usize) -> u64 {
        self.endpoints.list[index].node.id.0
    }

    fn is_allowed(&self, index: usize) -> bool {
        self.is_usable(index) && self.avoided.iter().all(|avoided| avoided.worker != self.node_id(index))
    }

    fn sample(&self, random: u64) -> Option<usize> {
        self.endpoints.sample(random)
    }

    fn refresh_local_load(&self) {
        let Router { local, model, params, .. } = self.router;
        let Some(worker) = local else { return };
        let Some(index) = self.endpoints.local else { return };
        let Candidate { stats, slots, .. } = self.candidate(index);
        let is_recent = stats.report_age(self.now).is_some_and(|age| age < MAX_LOCAL_LOAD_AGE);
        let is_nearly_full = || stats.estimate_load(slots, model, params, self.now).busy + 2.0 > slots;
        if !is_recent || is_nearly_full() {
            stats.record_report(to_reported_load((worker.load)()), slots, model, self.now);
        }
    }
}

/// The result of choosing without knowing more.
enum FirstChoice {
    Node(Option<Arc<NodeHandle>>),
    /// The load of these nodes should be probed first.
    Probe {
        endpoints: Arc<Endpoints>,
        nodes: SampledNodes,
    },
}

impl Router {
    /// The node for a call, none of `tried`. The last resort is this node, even if it does not serve calls.
    pub(super) async fn choose_node(&self, target: &CallTarget, tried: &[NodeId]) -> Option<Arc<NodeHandle>> {
        match self.choose_without_probes(target, tried) {
            FirstChoice::Node(node) => node,
            FirstChoice::Probe { endpoints, nodes } => {
                // Boxed, because it would enlarge the future of all calls.
                Box::pin(self.probe_loads(&endpoints, &nodes)).await;
                self.choose_after_probes(&endpoints, &nodes, target, tried)
            }
        }
    }

    fn choose_without_probes(&self, target: &CallTarget, tried: &[NodeId]) -> FirstChoice {
        let endpoints = self.endpoints();
        if let ([only], []) = (&*endpoints.list, tried)
            && endpoints.local == Some(0)
        {
            return FirstChoice::Node(Some(Arc::clone(&only.node)));
        }
        let candidates = self.candidates(&endpoints, target, tried);
        // A call that has failed before does not wait for probes.
        let call = CallContext { function: candidates.function, now: candidates.now, may_probe: tried.is_empty() };
        let Self { model, params, .. } = self;
        let warm_node = candidates
            .calls_per_process
            .and_then(|calls| policy::choose_warm_node(&candidates, model, params, call.function, calls, call.now));
        let choice = match warm_node {
            Some(index) => NodeChoice::Send(index),
            None => policy::choose_node(&candidates, model, params, call, &mut || self.entropy.next_u64()),
        };
        match choice {
            NodeChoice::Send(index) => FirstChoice::Node(Some(candidates.weigh_failures(index))),
            NodeChoice::Probe(nodes) => FirstChoice::Probe { endpoints: Arc::clone(&endpoints), nodes },
            NodeChoice::NoCandidate => FirstChoice::Node(self.last_resort(candidates)),
        }
    }

    /// Chooses among the probed nodes, or among all if none of those is allowed any more. A node that has not replied
    /// keeps its old estimate.
    fn choose_after_probes(
        &self,
        endpoints: &Endpoints,
        probed: &SampledNodes,
        target: &CallTarget,
        tried: &[NodeId],
    ) -> Option<Arc<NodeHandle>> {
        let candidates = self.candidates(endpoints, target, tried);
        let call = CallContext { function: candidates.function, now: candidates.now, may_probe: false };
        let Self { model, params, .. } = self;
        let random = &mut || self.entropy.next_u64();
        let index = policy::choose_probed(&candidates, model, params, call, probed, random);
        let index = index.or_else(|| match policy::choose_node(&candidates, model, params, call, random) {
            NodeChoice::Send(index) => Some(index),
            NodeChoice::Probe(_) | NodeChoice::NoCandidate => None,
        });
        match index {
            Some(index) => Some(candidates.weigh_failures(index)),
            None => self.last_resort(candidates),
        }
    }

    fn candidates<'a>(
        &'a self,
        endpoints: &'a Endpoints,
        target: &CallTarget,
        tried: &'a [NodeId],
    ) -> CallCandidates<'a> {
        let function = endpoints.catalog.functions.get(&target.function);
        let version = function.and_then(|function| function.versions.get(&target.version));
        let cap = function.and_then(|function| function.cap_of(version));
        let hash = hash_target(target);
        let now = self.micros_since_start(Instant::now());
        let mut candidates = CallCandidates {
            router: self,
            endpoints,
            function: hash,
            tried,
            avoided: self.find_avoided(endpoints, target, hash, now),
            holders: endpoints.holders_of(target, cap),
            calls_per_process: version
                .filter(|version| version.spec.has_processes())
                .map(|version| calls_per_process(&version.spec)),
            now,
        };
        if let CapHolders::Only(holders) = &candidates.holders
            && endpoints.has_loans()
            && !holders.iter().any(|holder| candidates.allows_node(*holder))
        {
            candidates.holders = CapHolders::All;
        }
        candidates
    }

    /// Whether the policy may choose this node for a call that goes to none of `tried`. A last resort is not allowed.
    pub(super) fn is_allowed(&self, target: &CallTarget, node: NodeId, tried: &[NodeId]) -> bool {
        self.candidates(&self.endpoints(), target, tried).allows_node(node)
    }

    /// Microseconds since this router was created.
    pub(super) fn micros_since_start(&self, now: Instant) -> u64 {
        u64::try_from(now.saturating_duration_since(self.started_at).as_micros()).unwrap_or(u64::MAX)
    }

    fn last_resort(&self, mut candidates: CallCandidates<'_>) -> Option<Arc<NodeHandle>> {
        let CallCandidates { endpoints, tried, function, now, .. } = candidates;
        candidates.avoided.clear();
        let call = CallContext { function, now, may_probe: false };
        let choice = policy::choose_node(&candidates, &self.model, &self.params, call, &mut || self.entropy.next_u64());
        if let NodeChoice::Send(index) = choice {
            return Some(Arc::clone(&endpoints.list[index].node));
        }

        // Without a share of the cap, this node would refuse the call, and its reason would replace the true one.
        if matches!(candidates.holders, CapHolders::Only(_)) && !tried.is_empty() {
            return None;
        }
        if let Some(local) = self.local.as_ref().filter(|local| !tried.contains(&local.node.id)) {
            return Some(Arc::clone(&local.node));
        }
        // All nodes are ejected and this one is not a worker: trying one is better than refusing all calls.
        let random = self.entropy.next_u64();
        let index = if tried.is_empty() { endpoints.sample(random) } else { None };
        index.map(|index| Arc::clone(&endpoints.list[index].node))
    }
}

/// How many concurrent calls one process takes. A worker's own default for HTTP servers may differ, which only changes
/// how soon calls spread.
fn calls_per_process(spec: &onrush_types::FunctionSpec) -> u32 {
    let is_server = spec.process.http || spec.runtime == RuntimeKind::Js;
    spec.process.calls.unwrap_or(if is_server { ProcessSpec::DEFAULT_SERVER_CALLS } else { 1 })
}

/// The key of the latency and of the warm nodes of a version.
pub(super) fn hash_target(target: &CallTarget) -> u64 {
    policy::function_hash(target.function.namespace.as_str(), target.function.name.as_str(), target.version.0)
}
