use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use async_trait::async_trait;
use futures::{future::join_all, stream};
use http_body_util::{BodyExt, StreamBody};
use onrush_catalog::{CatalogStore, Command, Proposal, fake::FakeStore};
use onrush_invoke::{
    Body, BodyError, CallTarget, Deadline, LoadReport, Reached, SharingKey, SharingOptions, SharingScope,
};
use onrush_seams::OsEntropy;
use onrush_types::{
    ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, NodeAddresses, NodeInfo, RequestId, Revision, Roles,
    RuntimeKind, VersionNumber,
};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::*;

mod broken_nodes;
mod failing_workers;
mod lagging_workers;
mod lenders;

/// What a node does with calls.
#[derive(Clone)]
enum Behavior {
    Echo,
    Fail(InvokeError),
    /// Reads one frame of the body first.
    ReadAndFail(InvokeError),
    /// Is not ready: refuses calls that may go to another node, and serves the others.
    Prepare,
    /// The same, because calls have hung there.
    Hang,
}

struct TestNode {
    behavior: Mutex<Behavior>,
    /// Calls run while this has permits.
    gate: Semaphore,
    /// The id and attempt of each call.
    calls: Mutex<Vec<(InvocationId, u8)>>,
    /// The lender of each call.
    lenders: Mutex<Vec<Option<NodeId>>>,
    running: AtomicU32,
    /// Whether the bodies of its replies never end.
    is_endless: AtomicBool,
    probes: AtomicU32,
    probe_time_ms: AtomicU32,
    service_time_ms: AtomicU32,
}

impl TestNode {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            behavior: Mutex::new(Behavior::Echo),
            gate: Semaphore::new(1_000),
            calls: Mutex::default(),
            lenders: Mutex::default(),
            running: AtomicU32::new(0),
            is_endless: AtomicBool::new(false),
            probes: AtomicU32::new(0),
            probe_time_ms: AtomicU32::new(0),
            service_time_ms: AtomicU32::new(0),
        })
    }

    fn set(&self, behavior: Behavior) {
        *self.behavior.lock() = behavior;
    }

    fn calls(&self) -> usize {
        self.calls.lock().len()
    }

    fn probes(&self) -> u32 {
        self.probes.load(Ordering::SeqCst)
    }

    fn load(&self) -> LoadReport {
        let running = self.running.load(Ordering::SeqCst);
        let compute_us = self.service_time_ms.load(Ordering::SeqCst).max(1) * 1_000;
        LoadReport { in_flight: running, busy: running, slots: 2, compute_us, ..LoadReport::default() }
    }
}

#[async_trait]
impl Invoke for TestNode {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        self.calls.lock().push((call.id, call.attempt));
        self.lenders.lock().push(call.target.lender);
        self.running.fetch_add(1, Ordering::SeqCst);
        let _gate = self.gate.acquire().await.unwrap();
        let service_time = self.service_time_ms.load(Ordering::SeqCst);
        if service_time > 0 {
            tokio::time::sleep(Duration::from_millis(service_time.into())).await;
        }
        let behavior = self.behavior.lock().clone();
        let load = self.load();
        self.running.fetch_sub(1, Ordering::SeqCst);
        let may_refuse = call.target.fallback.other_node;
        let mut body = call.request.into_body();
        match behavior {
            Behavior::Prepare if may_refuse => {
                return Err(InvokeError::refused(Code::Behind, "not ready").with_load(load));
            }
            Behavior::Hang if may_refuse => {
                let mut refusal = InvokeError::refused(Code::Behind, "calls hang").with_load(load);
                refusal.origin = onrush_types::Origin::Function;
                return Err(refusal);
            }
            Behavior::Fail(error) => return Err(error),
            Behavior::ReadAndFail(error) => {
                body.frame().await.unwrap().unwrap();
                return Err(error);
            }
            Behavior::Echo | Behavior::Prepare | Behavior::Hang => {}
        }
        if self.is_endless.load(Ordering::SeqCst) {
            body = Body::stream(StreamBody::new(stream::pending::<Result<http_body::Frame<_>, BodyError>>()));
        }
        Ok(Reply { response: http::Response::new(body), node: "test".into(), load })
    }
}

#[async_trait]
impl LoadProbe for TestNode {
    async fn load(&self) -> Result<LoadReport, InvokeError> {
        self.probes.fetch_add(1, Ordering::SeqCst);
        let probe_time = self.probe_time_ms.load(Ordering::SeqCst);
        if probe_time > 0 {
            tokio::time::sleep(Duration::from_millis(probe_time.into())).await;
        }
        match &*self.behavior.lock() {
            Behavior::Fail(error) if error.reached == Reached::NotSent && error.load.is_none() => Err(error.clone()),
            _ => Ok(TestNode::load(self)),
        }
    }
}

struct Cluster {
    router: Arc<Router>,
    nodes: Vec<Arc<TestNode>>,
    store: Arc<FakeStore>,
    view: watch::Sender<Arc<ClusterView>>,
}

fn info(id: u64) -> Arc<NodeInfo> {
    let any = "127.0.0.1:1".parse().unwrap();
    Arc::new(NodeInfo {
        id: NodeId(id),
        name: format!("n-{id}").parse().unwrap(),
        addresses: NodeAddresses { gateway: any, api: any, peer: any },
        roles: Roles::default(),
        slots: 2,
        speed: 100,
        zone: None,
        generation: 1,
        draining: false,
        ready: true,
        alive: true,
        disk_full: false,
        disk_low: false,
        disk_bytes: 0,
        behind_at: None,
        version: String::new(),
        levels: onrush_types::ClusterVersionRange::SUPPORTED,
        lacks: Vec::new(),
    })
}

fn view(ids: impl IntoIterator<Item = u64>) -> Arc<ClusterView> {
    Arc::new(ClusterView { me: NodeId(1), nodes: ids.into_iter().map(|id| (NodeId(id), info(id))).collect() })
}

/// A cluster of nodes 1 to `count`; the router is on node 1, which is a worker if `local`.
fn cluster(count: u64, local: bool, config: Config) -> Cluster {
    let nodes: Vec<_> = (0..count).map(|_| TestNode::new()).collect();
    let store = FakeStore::new();
    let view = watch::Sender::new(view(1..=count));
    let peers = nodes.clone();
    let parts = RouterDependencies {
        me: NodeId(1),
        local: local.then(|| {
            let node = Arc::clone(&nodes[0]);
            LocalWorker { invoke: node.clone(), load: Arc::new(move || TestNode::load(&node)) }
        }),
        peers: Arc::new(move |id: NodeId| {
            let node = &peers[usize::try_from(id.0).unwrap() - 1];
            PeerClient { invoke: node.clone(), probe: node.clone() }
        }),
        view: view.subscribe(),
        catalog: store.watch(),
        entropy: Arc::new(OsEntropy),
    };
    Cluster { router: Router::new(config, parts), nodes, store, view }
}

impl Cluster {
    async fn call(&self, body: Body) -> Result<Reply, InvokeError> {
        self.router.invoke(call(body)).await
    }

    /// The number of calls that each node has got.
    fn calls(&self) -> Vec<usize> {
        self.nodes.iter().map(|node| node.calls()).collect()
    }

    /// The same without the nodes that have got no call.
    fn calls_of_used_nodes(&self) -> Vec<usize> {
        self.calls().into_iter().filter(|calls| *calls > 0).collect()
    }

    async fn deploy(&self, change: impl FnOnce(&mut FunctionSpec)) {
        let mut spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([1; 32]), size: 1 });
        change(&mut spec);
        let command = Command::PutFunction { name: target().function, spec, expected: None };
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
        self.store.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
    }
}

/// A retry budget that does not run out.
fn many_retries() -> Config {
    Config { retry_per_second: 1_000, ..Config::default() }
}

fn target() -> CallTarget {
    let function = FunctionName::new("default".parse().unwrap(), "f".parse().unwrap());
    CallTarget::new(function, VersionNumber(1), Revision(0))
}

fn call(body: Body) -> Invocation {
    Invocation {
        id: InvocationId::new(),
        target: target(),
        deadline: Deadline::after(Duration::from_secs(5)),
        attempt: 1,
        sharing: None,
        event: None,
        request: http::Request::post("http://f/").body(body).unwrap(),
    }
}

fn streamed() -> Body {
    Body::stream(Body::from("streamed"))
}

fn overloaded() -> Behavior {
    Behavior::Fail(InvokeError::refused(Code::Overloaded, "full").with_load(LoadReport::default()))
}

fn lost() -> InvokeError {
    InvokeError::interrupted(Code::OutcomeUnknown, "reset")
}

fn unreachable() -> Behavior {
    Behavior::Fail(InvokeError::refused(Code::Unavailable, "connection refused"))
}

#[tokio::test]
async fn an_idle_cluster_runs_calls_where_they_arrive() {
    let cluster = cluster(3, true, Config::default());
    for _ in 0..10 {
        let reply = cluster.call(Body::from("x")).await.unwrap();
        assert_eq!(reply.response.into_body().collect(9).await.unwrap(), "x");
    }
    assert_eq!(cluster.calls(), [10, 0, 0]);
}

#[tokio::test]
async fn a_refused_call_is_retried_once_and_marked_as_second_attempt() {
    let cluster = cluster(3, true, Config::default());
    cluster.nodes[0].set(overloaded());
    let reply = cluster.call(Body::from("x")).await.unwrap();
    assert_eq!(reply.response.into_body().collect(9).await.unwrap(), "x");
    assert_eq!((cluster.calls()[0], cluster.calls().iter().sum::<usize>()), (1, 2));
    let attempts: Vec<_> = cluster.nodes.iter().flat_map(|node| node.calls.lock().clone()).collect();
    assert_eq!(attempts[0].0, attempts[1].0);
    assert_eq!((attempts[0].1, attempts[1].1), (1, 2));

    cluster.nodes.iter().for_each(|node| node.set(overloaded()));
    let error = cluster.call(Body::from("x")).await.unwrap_err();
    assert_eq!((error.code, cluster.calls().iter().sum::<usize>()), (Code::Overloaded, 4), "two attempts, not three");
}

#[tokio::test]
async fn a_call_that_may_have_run_is_retried_only_if_it_is_idempotent() {
    for idempotent in [false, true] {
        let cluster = cluster(3, true, Config::default());
        cluster.deploy(|spec| spec.idempotent = idempotent).await;
        cluster.nodes[0].set(Behavior::Fail(lost()));
        let outcome = cluster.call(Body::from("x")).await;
        assert_eq!(outcome.is_ok(), idempotent);
        assert_eq!(cluster.calls().iter().sum::<usize>(), if idempotent { 2 } else { 1 });
    }
}

#[tokio::test]
async fn an_error_says_that_nothing_ran_only_if_that_is_true_of_every_attempt() {
    for (first, second) in
        [(Behavior::Fail(lost()), overloaded()), (overloaded(), Behavior::Fail(lost())), (overloaded(), overloaded())]
    {
        let is_lost = |behavior: &Behavior| matches!(behavior, Behavior::Fail(error) if error.is_outcome_unknown());
        let may_have_run = is_lost(&first) || is_lost(&second);
        let cluster = cluster(2, true, Config::default());
        cluster.deploy(|spec| spec.idempotent = true).await;
        cluster.nodes[0].set(first);
        cluster.nodes[1].set(second);
        let error = cluster.call(Body::from("x")).await.unwrap_err();
        assert_eq!((error.is_outcome_unknown(), cluster.calls()), (may_have_run, vec![1, 1]), "{error}");
    }
}

#[tokio::test]
async fn a_streamed_call_is_retried_only_if_no_node_has_read_from_it() {
    let cluster = cluster(2, true, Config::default());
    cluster.nodes[0].set(overloaded());
    let reply = cluster.call(streamed()).await.unwrap();
    assert_eq!(reply.response.into_body().collect(9).await.unwrap(), "streamed", "the other node gets all of it");
    assert_eq!(cluster.calls(), [1, 1]);

    let refusal = InvokeError::refused(Code::Overloaded, "full").with_load(LoadReport::default());
    cluster.nodes[0].set(Behavior::ReadAndFail(refusal));
    assert_eq!(cluster.call(streamed()).await.unwrap_err().code, Code::Overloaded);
    assert_eq!(cluster.calls(), [2, 1]);
    cluster.call(Body::from("whole")).await.unwrap();
}

#[tokio::test]
async fn a_call_leaves_a_node_that_is_not_ready_without_using_the_retry_budget() {
    let cluster = cluster(3, true, Config { retry_per_second: 0, retry_percent: 0, ..Config::default() });
    cluster.nodes[0].set(Behavior::Prepare);
    for body in [Body::from("x"), streamed()] {
        let reply = cluster.call(body).await.unwrap();
        assert!(!reply.response.into_body().collect(9).await.unwrap().is_empty());
    }
    assert_eq!((cluster.calls()[0], cluster.calls().iter().sum::<usize>()), (2, 4));

    cluster.nodes.iter().for_each(|node| node.set(Behavior::Prepare));
    cluster.call(Body::from("x")).await.unwrap();
    assert_eq!(cluster.calls().iter().sum::<usize>(), 7, "if no node is ready, the last one lets the call wait");
}

#[tokio::test]
async fn in_flight_returns_to_zero_however_a_call_ends() {
    let cluster = cluster(2, true, Config::default());
    cluster.nodes[0].is_endless.store(true, Ordering::SeqCst);
    let reply = cluster.call(Body::from("x")).await.unwrap();
    assert_eq!(cluster.router.in_flight(NodeId(1)), 1, "until the last byte");
    drop(reply);
    assert_eq!(cluster.router.in_flight(NodeId(1)), 0);

    cluster.nodes[0].is_endless.store(false, Ordering::SeqCst);
    let mut reply = cluster.call(streamed()).await.unwrap().response.into_body();
    assert_eq!(cluster.router.in_flight(NodeId(1)), 1);
    while let Some(frame) = reply.frame().await {
        frame.unwrap();
    }
    assert_eq!(cluster.router.in_flight(NodeId(1)), 0, "the last byte has been read");

    let closed = cluster.nodes[0].gate.acquire_many(1_000).await.unwrap();
    let mut waiting = Box::pin(cluster.call(Body::from("x")));
    assert!(futures::poll!(&mut waiting).is_pending());
    assert_eq!(cluster.router.in_flight(NodeId(1)), 1);
    drop(waiting);
    assert_eq!(cluster.router.in_flight(NodeId(1)), 0);
    drop(closed);
    cluster.nodes[0].set(Behavior::Fail(lost()));
    cluster.call(Body::from("x")).await.unwrap_err();
    assert_eq!((cluster.router.in_flight(NodeId(1)), cluster.router.in_flight(NodeId(2))), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_node_is_ejected_and_readmitted_after_a_probe() {
    let cluster = cluster(2, false, Config::default());
    // This gateway has no worker of its own, so node 2 is all there is.
    cluster.nodes[1].set(unreachable());
    let error = cluster.call(Body::from("x")).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::Unavailable, Reached::NotSent));

    let cluster = self::cluster(3, true, many_retries());
    cluster.nodes[0].set(overloaded());
    cluster.nodes[1].set(unreachable());
    for _ in 0..20 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    assert_eq!(cluster.calls()[1], 1, "ejected at its first failed connect");
    cluster.nodes[1].set(Behavior::Echo);
    tokio::time::advance(Duration::from_millis(1_100)).await;
    cluster.call(Body::from("x")).await.unwrap();
    assert_eq!((cluster.calls()[1], cluster.nodes[1].probes()), (1, 0), "no call is sent before a probe");
    cluster.router.probe_ejected().await;
    assert_eq!(cluster.nodes[1].probes(), 1);
    tokio::time::advance(Duration::from_secs(5)).await;
    for _ in 0..50 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    assert!(cluster.calls()[1] > 5, "it has replied to a probe: {:?}", cluster.calls());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_loses_calls_is_ejected_after_five_of_them() {
    let cluster = cluster(5, true, many_retries());
    cluster.nodes[0].set(overloaded());
    cluster.nodes[1].set(Behavior::Fail(lost()));
    let mut lost = 0;
    // Of different versions, so that none of them avoids the node by itself.
    for version in (0..200).map(VersionNumber) {
        let call = Invocation { target: CallTarget { version, ..target() }, ..call(Body::from("x")) };
        lost += usize::from(cluster.router.invoke(call).await.is_err_and(|error| error.code == Code::OutcomeUnknown));
        tokio::time::advance(Duration::from_millis(4)).await;
    }
    assert_eq!((lost, cluster.calls()[1]), (5, 5));
}

#[tokio::test]
async fn this_node_is_the_last_resort() {
    let cluster = cluster(3, true, Config::default());
    cluster.view.send_replace({
        let mut view = ClusterView::clone(&view(1..=3));
        let mut me = NodeInfo::clone(&info(1));
        me.ready = false;
        view.nodes.insert(NodeId(1), Arc::new(me));
        Arc::new(view)
    });
    cluster.nodes[1].set(unreachable());
    cluster.nodes[2].set(unreachable());
    cluster.call(streamed()).await.unwrap();
    assert_eq!(cluster.calls(), [1, 1, 1]);
    cluster.call(Body::from("x")).await.unwrap();
    assert_eq!(cluster.calls(), [2, 1, 1], "the others are ejected");
}

#[tokio::test]
async fn a_burst_on_one_gateway_spreads_over_all_nodes() {
    let cluster = cluster(3, true, Config::default());
    let closed: Vec<_> = join_all(cluster.nodes.iter().map(|node| node.gate.acquire_many(1_000))).await;
    let mut calls: Vec<_> = (0..64).map(|_| Box::pin(cluster.call(Body::from("x")))).collect();
    for call in &mut calls {
        assert!(futures::poll!(call).is_pending());
    }
    let calls_by_node = cluster.calls();
    assert!(calls_by_node.iter().all(|calls| (19..=24).contains(calls)), "{calls_by_node:?}");
    drop(closed);
    assert!(join_all(calls).await.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn reported_load_counts_until_the_report_is_old() {
    // Without probes: in paused time they take no time, so that probed nodes would seem to be nearer.
    let cluster = cluster(3, false, Config { probe_percent: 0, ..Config::default() });
    // Nodes 2 and 3 serve calls; node 2 has fifty calls of other gateways.
    cluster.nodes[1].running.store(50, Ordering::SeqCst);
    for _ in 0..40 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    assert!(cluster.calls()[1] <= 1, "it gets no more calls after its first report: {:?}", cluster.calls());
    cluster.nodes[1].running.store(0, Ordering::SeqCst);
    tokio::time::advance(Duration::from_secs(60)).await;
    // Without a recent report it is expected to have the average load, which takes a while to forget that report.
    for _ in 0..1_000 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    assert!(cluster.calls()[1] > 100, "an old report does not count: {:?}", cluster.calls());
}

#[tokio::test]
async fn two_choices_spread_calls_evenly_over_a_large_cluster() {
    let cluster = cluster(50, false, Config::default());
    let closed: Vec<_> = join_all(cluster.nodes.iter().map(|node| node.gate.acquire_many(1_000))).await;
    let mut calls: Vec<_> = (0..980).map(|_| Box::pin(cluster.call(Body::from("x")))).collect();
    for call in &mut calls {
        assert!(futures::poll!(call).is_pending());
    }
    let calls_by_node = cluster.calls();
    assert_eq!(calls_by_node[0], 0, "this gateway has no worker");
    let is_near_average = |calls: &usize| (14..=26).contains(calls);
    assert!(calls_by_node[1..].iter().all(is_near_average), "20 calls for each node: {calls_by_node:?}");
    drop(closed);
}

#[tokio::test]
async fn calls_with_a_low_cap_go_to_a_node_that_has_a_share() {
    let cluster = cluster(5, true, Config::default());
    cluster.deploy(|spec| spec.limits.concurrency = Some(1)).await;
    for _ in 0..10 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    assert_eq!(cluster.calls_of_used_nodes(), [10]);
}

#[tokio::test]
async fn a_refused_call_is_not_retried_on_a_node_without_a_share() {
    let cluster = cluster(5, true, many_retries());
    cluster.deploy(|spec| spec.limits.concurrency = Some(1)).await;
    cluster.nodes.iter().for_each(|node| node.set(overloaded()));
    cluster.call(Body::from("x")).await.unwrap_err();
    assert_eq!(cluster.calls_of_used_nodes(), [1]);
    assert_eq!(cluster.nodes[0].calls(), 0, "the test needs a gateway without a share");
}

#[tokio::test]
async fn the_cap_of_a_function_overrides_that_of_its_version() {
    let cluster = cluster(5, true, Config::default());
    cluster.deploy(|_| ()).await;
    let cap = Command::SetCap { name: target().function, cap: Some(1) };
    let proposal = Proposal { request: RequestId::new(), at_ms: 0, command: cap };
    cluster.store.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
    for _ in 0..10 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    assert_eq!(cluster.calls_of_used_nodes(), [10]);
}

#[tokio::test]
async fn without_any_worker_the_error_says_what_to_do() {
    let cluster = cluster(1, false, Config::default());
    let error = cluster.call(Body::from("x")).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::Unavailable, Reached::NotSent));
    assert!(error.retry_after.is_some() && error.message().contains("onrush node list"));
    cluster.view.send_replace(view([1, 2]));
}

#[tokio::test]
async fn retries_are_limited_by_the_budget() {
    let cluster = cluster(3, true, Config { retry_per_second: 2, ..Config::default() });
    cluster.nodes.iter().for_each(|node| node.set(overloaded()));
    for _ in 0..100 {
        cluster.call(Body::from("x")).await.unwrap_err();
    }
    let sent: usize = cluster.calls().iter().sum();
    assert!((102..=110).contains(&sent), "a hundred calls and a few retries: {sent}");
}

#[tokio::test(start_paused = true)]
async fn an_ejected_node_is_probed_in_the_background_at_growing_intervals() {
    let cluster = cluster(3, true, many_retries());
    cluster.nodes[0].set(overloaded());
    cluster.nodes[1].set(unreachable());
    for _ in 0..20 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    let stop = CancellationToken::new();
    let running = tokio::spawn(Arc::clone(&cluster.router).run(stop.clone()));
    tokio::time::sleep(Duration::from_secs(20)).await;
    // The intervals are 1, 2, 4 and 8 seconds.
    assert_eq!((cluster.nodes[1].probes(), cluster.calls()[1]), (4, 1));
    cluster.nodes[1].set(Behavior::Echo);
    tokio::time::sleep(Duration::from_secs(20)).await;
    for _ in 0..50 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    assert!(cluster.calls()[1] > 5, "{:?}", cluster.calls());
    stop.cancel();
    running.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_busy_node_probes_others_before_it_sends_them_calls() {
    // With a probe budget that does not run out.
    let cluster = cluster(20, true, Config { sampled: 7, probe_percent: 100, ..Config::default() });
    cluster.nodes[0].running.store(40, Ordering::SeqCst);
    cluster.nodes.iter().for_each(|node| node.service_time_ms.store(10, Ordering::SeqCst));
    for node in &cluster.nodes[2..] {
        node.running.store(30, Ordering::SeqCst);
    }
    // Only node 2 is idle. A sample of seven nodes out of nineteen contains it for one call in three.
    for _ in 0..60 {
        cluster.call(Body::from("x")).await.unwrap();
        tokio::time::advance(Duration::from_secs(60)).await;
    }
    let calls_by_node = cluster.calls();
    assert!(calls_by_node[1] > 8 && calls_by_node[2..].iter().sum::<usize>() < 60, "{calls_by_node:?}");
    let probes: u32 = cluster.nodes.iter().map(|node| node.probes()).sum();
    assert!(probes > 100, "{probes}");
    assert_eq!(cluster.nodes[0].probes(), 0, "the load of this node is read directly");
}

#[tokio::test(start_paused = true)]
async fn calls_leave_a_node_that_is_slower_than_others() {
    let cluster = cluster(3, true, Config::default());
    cluster.nodes[0].service_time_ms.store(30, Ordering::SeqCst);
    for node in &cluster.nodes[1..] {
        node.service_time_ms.store(10, Ordering::SeqCst);
    }
    // More calls than this node has slots for, so that the others get some and their latency is known.
    let calls = |count: usize| join_all((0..count).map(|_| cluster.call(Body::from("x"))));
    for _ in 0..120 {
        calls(6).await;
    }
    let before = cluster.calls();
    for _ in 0..40 {
        calls(1).await;
    }
    let local_calls = cluster.calls()[0] - before[0];
    assert!(local_calls <= 8, "it is idle, but slow: {local_calls} of 40, {before:?}");
}

#[tokio::test]
async fn calls_of_a_process_function_keep_to_the_node_where_it_is_warm() {
    let cluster = cluster(8, true, Config::default());
    cluster.deploy(|spec| spec.runtime = RuntimeKind::Process).await;
    for _ in 0..40 {
        cluster.call(Body::from("x")).await.unwrap();
    }
    assert_eq!(cluster.calls_of_used_nodes(), [40]);
}

#[tokio::test(start_paused = true)]
async fn calls_that_share_in_the_cluster_go_to_the_owner_of_their_key_or_the_next_node() {
    let cluster = cluster(3, true, many_retries());
    let shared_call = |key: u8, scope| {
        let sharing = SharingOptions {
            key: SharingKey([key; 32]),
            scope,
            coalesce: None,
            cache: None,
            largest: 0,
            timeout: None,
            client_path: None,
            is_for_any_host: false,
            compression: None,
        };
        Invocation { sharing: Some(Box::new(sharing)), ..call(Body::empty()) }
    };
    let owner = |key: u8, among: &[u64]| {
        let owner = onrush_catalog::owner_of(&[key; 32], among.iter().copied().map(NodeId)).unwrap();
        usize::try_from(owner.0).unwrap() - 1
    };
    let key = (0..).find(|key| owner(*key, &[1, 2, 3]) == 2).unwrap();
    for _ in 0..10 {
        cluster.router.invoke(shared_call(key, SharingScope::Cluster)).await.unwrap();
    }
    assert_eq!(cluster.calls(), [0, 0, 10]);
    // Calls that share only in their gateway go to any node.
    cluster.router.invoke(shared_call(key, SharingScope::Gateway)).await.unwrap();
    assert_eq!(cluster.calls(), [1, 0, 10]);
    let next = owner(key, &[1, 2]);
    for behavior in [overloaded(), unreachable()] {
        cluster.nodes[2].set(behavior);
        let before = cluster.nodes[next].calls();
        cluster.router.invoke(shared_call(key, SharingScope::Cluster)).await.unwrap();
        assert_eq!(cluster.nodes[next].calls(), before + 1);
    }
    // The owner is ejected now and gets no more calls.
    let before = cluster.nodes[2].calls();
    cluster.router.invoke(shared_call(key, SharingScope::Cluster)).await.unwrap();
    assert_eq!(cluster.nodes[2].calls(), before);
}

/// A measurement, not a test: `cargo test -p onrush-router -- --ignored --nocapture measure_choice`.
#[tokio::test]
#[ignore = "prints how long choosing a node takes"]
async fn measure_choice() {
    const COUNT: u32 = 200_000;
    for (nodes, is_busy) in [(3, false), (3, true), (1_000, false), (1_000, true)] {
        let cluster = cluster(nodes, true, Config { probe_percent: 0, ..Config::default() });
        cluster.deploy(|_| {}).await;
        if is_busy {
            cluster.nodes[0].running.store(64, Ordering::SeqCst);
        }
        let target = target();
        // Warm-up.
        for _ in 0..1_000 {
            cluster.router.choose_node(&target, &[]).await.unwrap();
        }
        let started_at = Instant::now();
        for _ in 0..COUNT {
            cluster.router.choose_node(&target, &[]).await.unwrap();
        }
        let state = if is_busy { "full" } else { "idle" };
        println!("{nodes} nodes, this one {state}: {:?}", started_at.elapsed() / COUNT);
    }
}
