//! Planned stops in a cluster of three nodes over one fake store. Node 1 leads at first, and all functions run on one
//! node. As with a connection, an attempt is cancelled when its sender drops it.

use std::{
    future::pending,
    sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst},
};

use async_trait::async_trait;
use bytes::Bytes;
use onrush_catalog::{CatalogStore as _, fake::FakeStore};
use onrush_kv::{KeySpace, StoreReplica, fake::FakeKeyValueStore};
use onrush_types::{AsyncPolicy, NodeId, NodeInfo};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{
    CallOptions, Config, Dispatcher, NewCall,
    fake::{catalog_with, queue, view_of_nodes},
    invariants::check_rows,
    record::{CallEnd, EndedCall, StoredBody, StoredCall},
};

/// How long the function takes: less than its timeout.
const WORK: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Function {
    /// It sends the head of its response before its work, not after it.
    streams: bool,
    started: AtomicUsize,
    finished: Arc<AtomicUsize>,
}

#[async_trait]
impl Invoke for Function {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        assert!(!call.request.headers().contains_key(&LEASE));
        self.started.fetch_add(1, SeqCst);
        let finished = Arc::clone(&self.finished);
        let work = async move {
            sleep(WORK).await;
            finished.fetch_add(1, SeqCst);
            Bytes::from("done")
        };
        let body = match self.streams {
            true => Body::stream(StreamBody::new(stream::once(work.map(|data| Ok::<_, BodyError>(Frame::data(data)))))),
            false => Body::whole(work.await),
        };
        // An attempt to forge a report.
        let response = Response::builder().header(&REPORT, "1").body(body).unwrap();
        Ok(Reply { response, node: "worker".into(), load: LoadReport::default() })
    }
}

struct Replica {
    me: u64,
    leader: Arc<AtomicU64>,
    keys: Arc<FakeKeyValueStore>,
}

#[async_trait]
impl StoreReplica for Replica {
    fn leading_state(&self) -> Option<Arc<KeySpace>> {
        (self.leader.load(SeqCst) == self.me).then(|| self.keys.state())
    }

    async fn wait_for_change(&self, _: u64) -> u64 {
        pending().await
    }
}

/// Sends all calls to the host of one node.
struct Router {
    hosts: Vec<Arc<AttemptHost>>,
    worker: AtomicUsize,
}

#[async_trait]
impl Invoke for Router {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        self.hosts[self.worker.load(SeqCst) - 1].invoke(call).await
    }
}

struct Node {
    queue: Arc<CallQueue>,
    view: watch::Sender<Arc<ClusterView>>,
    stop: CancellationToken,
    dispatcher: Option<JoinHandle<()>>,
}

struct Cluster {
    keys: Arc<FakeKeyValueStore>,
    leader: Arc<AtomicU64>,
    router: Arc<Router>,
    function: Arc<Function>,
    nodes: Vec<Node>,
}

impl Cluster {
    async fn start(worker: usize, function: Function) -> Self {
        Self::start_with(&*catalog_with(&["export.default"]).await, worker, function)
    }

    fn start_with(catalog: &FakeStore, worker: usize, function: Function) -> Self {
        let keys = Arc::new(FakeKeyValueStore::default());
        let new_node = |me| Node {
            queue: queue(Config::default(), &keys, catalog.watch()),
            view: watch::Sender::new(Arc::new(ClusterView {
                me: NodeId(me),
                ..view_of_nodes(&[(1, 1, true), (2, 1, true), (3, 1, true)])
            })),
            stop: CancellationToken::new(),
            dispatcher: None,
        };
        let mut nodes: Vec<_> = (1..=3).map(new_node).collect();

        let function = Arc::new(function);
        let host = |node: &Node| AttemptHost::new(Arc::clone(&node.queue), function.clone(), node.view.subscribe());
        let router = Arc::new(Router { hosts: nodes.iter().map(host).collect(), worker: worker.into() });

        let leader = Arc::new(AtomicU64::new(1));
        for (me, node) in (1..).zip(&mut nodes) {
            let replica = Arc::new(Replica { me, leader: Arc::clone(&leader), keys: Arc::clone(&keys) });
            let dispatcher = Dispatcher::new(Arc::clone(&node.queue), router.clone(), replica, node.view.subscribe());
            node.dispatcher = Some(tokio::spawn(dispatcher.run(node.stop.clone())));
        }
        Self { keys, leader, router, function, nodes }
    }

    fn announce(&self, id: usize, change: impl Fn(&mut NodeInfo)) {
        for node in &self.nodes {
            let id = NodeId(id as u64);
            node.view.send_modify(|view| change(Arc::make_mut(Arc::make_mut(view).nodes.get_mut(&id).unwrap())));
        }
    }

    /// Stops a node as SIGTERM does, with a grace of two seconds. Node 3 leads afterwards.
    async fn stop(&mut self, id: usize) {
        self.announce(id, |node| (node.draining, node.ready) = (true, false));
        self.leader.store(3, SeqCst);
        sleep(Duration::from_secs(2)).await;
        let node = &mut self.nodes[id - 1];
        node.stop.cancel();
        node.dispatcher.take().unwrap().await.unwrap();
        self.announce(id, |node| node.alive = false);
    }

    /// Accepts a call, and gives it the time to start.
    async fn send(&self, retries: u32) -> InvocationId {
        let policy = AsyncPolicy { retries: Some(retries), ..AsyncPolicy::default() };
        let request = http::Request::post("http://export/").body(Body::from("x")).unwrap();
        let options = CallOptions { policy, ..CallOptions::default() };
        let call =
            NewCall { id: InvocationId::new(), function: "export".parse().unwrap(), request, event: None, options };
        let id = self.nodes[2].queue.accept(call).await.unwrap();
        sleep(Duration::from_millis(500)).await;
        id
    }

    async fn end_of(&self, id: InvocationId) -> EndedCall {
        let found = self.nodes[2].queue.wait_for_end(id, Duration::from_mins(5)).await.unwrap();
        assert_eq!(check_rows(&self.keys.state()), Ok(()));
        let Some(StoredCall::Ended(ended)) = found else { panic!("{found:?}") };
        *ended
    }

    /// How often the function has started, and how often it has finished.
    fn executions(&self) -> (usize, usize) {
        (self.function.started.load(SeqCst), self.function.finished.load(SeqCst))
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_call_survives_the_stop_of_its_sender() {
    for (worker, streams) in [(2, false), (2, true), (3, false)] {
        let mut cluster = Cluster::start(worker, Function { streams, ..Function::default() }).await;
        let id = cluster.send(0).await;
        cluster.stop(1).await;
        assert_eq!(cluster.nodes[worker - 1].queue.attempts_in_flight(), 1);

        let ended = cluster.end_of(id).await;
        assert_eq!((ended.end, ended.call.attempts, cluster.executions()), (CallEnd::Finished, 1, (1, 1)));
        assert_eq!(ended.answer.unwrap().body, StoredBody::Inline("done".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn an_attempt_stays_with_a_sender_that_does_not_drain() {
    for streams in [false, true] {
        let cluster = Cluster::start(2, Function { streams, ..Function::default() }).await;
        let id = cluster.send(0).await;
        sleep(WORK / 2).await;
        assert_eq!(cluster.nodes.iter().map(|node| node.queue.attempts_in_flight()).collect::<Vec<_>>(), [1, 0, 0]);
        assert_eq!(cluster.end_of(id).await.answer.unwrap().body, StoredBody::Inline("done".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_a_planned_stop_cuts_off_uses_up_no_retry() {
    let mut cluster = Cluster::start(1, Function::default()).await;
    let id = cluster.send(1).await;
    // First on its sender, then on a node that only runs it.
    for stopping in [1, 2] {
        cluster.router.worker.store(stopping + 1, SeqCst);
        cluster.stop(stopping).await;
        sleep(Duration::from_secs(1)).await;
    }
    let ended = cluster.end_of(id).await;
    assert_eq!((ended.end, ended.call.attempts, cluster.executions()), (CallEnd::Finished, 1, (3, 1)));
}

#[tokio::test(start_paused = true)]
async fn without_retries_an_attempt_that_was_cut_off_is_not_repeated() {
    for (worker, stopping) in [(1, &[1][..]), (2, &[2]), (2, &[1, 2])] {
        let mut cluster = Cluster::start(worker, Function::default()).await;
        let id = cluster.send(0).await;
        cluster.router.worker.store(3, SeqCst);
        for node in stopping {
            cluster.stop(*node).await;
        }
        let ended = cluster.end_of(id).await;
        assert_eq!((ended.end, cluster.executions()), (CallEnd::RetriesExhausted, (1, 0)), "{stopping:?}");
        assert!(ended.why.contains("was stopped"), "{}", ended.why);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_is_repeated_if_the_node_fails_that_has_taken_it_over() {
    let mut cluster = Cluster::start(2, Function::default()).await;
    let id = cluster.send(1).await;
    cluster.stop(1).await;
    cluster.router.worker.store(3, SeqCst);
    cluster.nodes[1].dispatcher.take().unwrap().abort();
    cluster.announce(2, |node| node.alive = false);
    let ended = cluster.end_of(id).await;
    assert_eq!((ended.end, ended.call.attempts, cluster.executions()), (CallEnd::Finished, 2, (2, 1)));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_was_taken_over_can_be_cancelled() {
    let mut cluster = Cluster::start(2, Function::default()).await;
    let id = cluster.send(0).await;
    cluster.stop(1).await;
    cluster.nodes[2].queue.cancel(id).await.unwrap();
    sleep(WORK * 2).await;
    assert_eq!((cluster.end_of(id).await.end, cluster.executions()), (CallEnd::Cancelled, (1, 0)));
}

#[tokio::test(start_paused = true)]
async fn a_drained_leader_sends_calls_to_the_others_within_their_limit() {
    let cluster = Cluster::start(2, Function::default()).await;
    cluster.announce(1, |node| node.draining = true);
    let mut ids = Vec::new();
    for _ in 0..6 {
        ids.push(cluster.send(0).await);
    }
    sleep(WORK / 2).await;
    assert_eq!((cluster.executions(), cluster.nodes[0].queue.attempts_in_flight()), ((4, 0), 0));
    for id in ids {
        assert_eq!(cluster.end_of(id).await.end, CallEnd::Finished);
    }
    assert_eq!(cluster.executions(), (6, 6));
}
