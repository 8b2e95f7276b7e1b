use std::{
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

use async_trait::async_trait;
use http_body_util::BodyExt;
use onrush_catalog::{ArtifactError, ByteStream, CatalogStore, Command, Proposal, fake::FakeStore};
use onrush_invoke::{Deadline, Reached, WorkerTiming};
use onrush_runtime::fake::FakeRuntime;
use onrush_seams::SystemClock;
use onrush_trust::SharedKeys;
use onrush_types::{
    ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, Limits, NodeAddresses, NodeInfo, RequestId,
    Revision, Roles, RuntimeKind, SecretName, SecretValue, VersionNumber,
};
use parking_lot::Mutex;
use tokio::{sync::Semaphore, time::Instant};
use tokio_util::sync::CancellationToken;

use super::*;

mod busy_node;
mod cap_share;
mod demand;
mod deploys;
mod loans;
mod prefetch;
mod streams;

/// A store in which every artifact exists, unless the test says otherwise.
struct TestArtifacts {
    /// Artifacts are opened while this has permits.
    gate: Semaphore,
    opened: AtomicUsize,
    are_missing: AtomicBool,
}

#[async_trait]
impl ArtifactStore for TestArtifacts {
    async fn put(&self, _: ByteStream, _: Option<ArtifactRef>) -> Result<ArtifactRef, ArtifactError> {
        Err(ArtifactError::Unavailable("not in this test".to_owned()))
    }
    async fn secure(&self, _: ArtifactRef, _: Duration) -> Result<Vec<NodeId>, ArtifactError> {
        Ok(Vec::new())
    }
    async fn open(&self, artifact: ArtifactRef) -> Result<PathBuf, ArtifactError> {
        let _gate = self.gate.acquire().await.unwrap();
        self.opened.fetch_add(1, Ordering::SeqCst);
        if self.are_missing.load(Ordering::SeqCst) {
            Err(ArtifactError::Missing(artifact.digest))
        } else {
            Ok(PathBuf::new())
        }
    }
    async fn read(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ArtifactError> {
        Err(ArtifactError::Missing(digest))
    }
    async fn local_size(&self, _: Digest) -> Option<u64> {
        None
    }
}

/// A worker with everything around it.
struct TestNode {
    worker: Arc<Worker>,
    store: Arc<FakeStore>,
    artifacts: Arc<TestArtifacts>,
    runtime: Arc<FakeRuntime>,
    view: watch::Sender<Arc<ClusterView>>,
    lender: Arc<loans::TestLender>,
}

fn test_node(config: Config) -> TestNode {
    test_node_with(config, None)
}

fn test_node_with(config: Config, other_runtime: Option<Arc<dyn Runtime>>) -> TestNode {
    numbered_node(NodeId(1), config, other_runtime)
}

fn numbered_node(me: NodeId, config: Config, other_runtime: Option<Arc<dyn Runtime>>) -> TestNode {
    let store = FakeStore::new();
    let runtime = FakeRuntime::new();
    let artifacts = Arc::new(TestArtifacts {
        gate: Semaphore::new(100),
        opened: AtomicUsize::new(0),
        are_missing: AtomicBool::new(false),
    });
    let view = watch::Sender::new(Arc::new(ClusterView::empty(me)));
    let lender = Arc::new(loans::TestLender::default());
    let parts = WorkerDependencies {
        lenders: lender.clone(),
        log_directory: None,
        node_name: "node-1".into(),
        me,
        runtimes: other_runtime.into_iter().chain([Arc::clone(&runtime) as Arc<dyn Runtime>]).collect(),
        artifacts: Arc::clone(&artifacts) as Arc<dyn ArtifactStore>,
        vault: Vault::insecure(),
        catalog: store.watch(),
        view: view.subscribe(),
        clock: Arc::new(SystemClock),
    };
    TestNode { worker: Worker::new(config, parts), store, artifacts, runtime, view, lender }
}

/// What node `me` sees of a cluster with these workers.
fn view_of(me: u64, workers: &[u64]) -> Arc<ClusterView> {
    let address = "127.0.0.1:1".parse().unwrap();
    let info = |id| NodeInfo {
        id: NodeId(id),
        name: format!("n-{id}").parse().unwrap(),
        addresses: NodeAddresses { gateway: address, api: address, peer: address },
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
    };
    let nodes = workers.iter().map(|id| (NodeId(*id), Arc::new(info(*id)))).collect();
    Arc::new(ClusterView { me: NodeId(me), nodes })
}

fn name(text: &str) -> FunctionName {
    FunctionName::new("default".parse().unwrap(), text.parse().unwrap())
}

impl TestNode {
    /// Deploys a function and returns the target of a call to it.
    async fn deploy(&self, text: &str, limits: Limits) -> CallTarget {
        self.deploy_in("default", text, limits).await
    }

    async fn deploy_in(&self, namespace: &str, text: &str, limits: Limits) -> CallTarget {
        let name = FunctionName::new(namespace.parse().unwrap(), text.parse().unwrap());
        let mut digest = [0; 32];
        digest[..text.len()].copy_from_slice(text.as_bytes());
        let mut spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest(digest), size: 1 });
        spec.limits = limits;
        self.commit(Command::PutFunction { name: name.clone(), spec, expected: None }).await;
        let revision = self.store.watch().borrow().revision;
        CallTarget::new(name, VersionNumber(1), revision)
    }

    async fn commit(&self, command: Command) {
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
        self.store.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
    }

    async fn call(&self, target: &CallTarget, path: &str) -> Result<Reply, InvokeError> {
        self.worker.invoke(call(target, path, Duration::from_secs(5))).await
    }

    fn run(&self) -> (CancellationToken, tokio::task::JoinHandle<Result<(), RunError>>) {
        let stop = CancellationToken::new();
        (stop.clone(), tokio::spawn(Arc::clone(&self.worker).run(stop)))
    }
}

fn call(target: &CallTarget, path: &str, timeout: Duration) -> Invocation {
    let request = http::Request::post(format!("http://f{path}")).body(Body::from("body")).unwrap();
    Invocation {
        id: InvocationId::new(),
        target: target.clone(),
        deadline: Deadline::after(timeout),
        attempt: 1,
        sharing: None,
        event: None,
        request,
    }
}

/// Waits until `condition` holds.
async fn until(what: &str, condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), wait).await.unwrap_or_else(|_| panic!("never happened: {what}"));
}

#[tokio::test]
async fn a_call_runs_and_is_counted_to_its_last_byte() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits::default()).await;
    let reply = node.call(&target, "/echo").await.unwrap();
    assert_eq!((&*reply.node, reply.load.in_flight), ("node-1", 1));
    assert_eq!(node.worker.in_flight(), 1);
    assert_eq!(reply.response.into_body().collect(9).await.unwrap(), "body");
    assert_eq!(node.worker.in_flight(), 0);
    let dropped = node.call(&target, "/echo").await.unwrap();
    assert_eq!(node.worker.in_flight(), 1);
    drop(dropped);
    node.worker.wait_until_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_reply_tells_how_long_its_call_waited_and_ran() {
    let node = test_node(Config { slots: 1, ..Config::default() });
    let target = node.deploy("f", Limits::default()).await;
    node.call(&target, "/").await.unwrap();
    let (first, second) = tokio::join!(node.call(&target, "/compute/20"), node.call(&target, "/compute/5"));
    for (reply, queued, instance) in [(first, 0, 20), (second, 20, 5)] {
        let WorkerTiming { queued_us, instance_us } = reply.unwrap().load.timing;
        // Timers are precise to a millisecond.
        assert!((queued..=queued + 2).contains(&(queued_us / 1_000)), "{queued_us} us in the queue");
        assert!((instance..=instance + 2).contains(&(instance_us / 1_000)), "{instance_us} us on the instance");
    }
    let failed = node.call(&target, "/fail").await.unwrap_err();
    assert_eq!(failed.load.unwrap().timing.queued_us, 0);
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_shortly_for_a_catalog_that_is_behind() {
    let node = test_node(Config::default());
    let mut target = node.deploy("f", Limits::default()).await;
    target.revision = Revision(target.revision.0 + 1);
    let started = tokio::time::Instant::now();
    let error = node.call(&target, "/").await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::Behind, Reached::NotSent));
    assert!(error.load.is_some(), "a refusal carries the load");
    assert_eq!(started.elapsed(), Duration::from_millis(50));

    let catch_up = async {
        tokio::time::sleep(Duration::from_millis(20)).await;
        node.deploy("other", Limits::default()).await
    };
    let (reply, _) = tokio::join!(node.call(&target, "/"), catch_up);
    assert!(reply.is_ok());
    node.commit(Command::RemoveFunction { name: name("f"), with_routes: false }).await;
    node.worker.versions.apply_catalog(&node.store.watch().borrow());
    assert_eq!(node.call(&target, "/").await.unwrap_err().code, Code::NotFound);
}

#[tokio::test]
async fn a_version_is_prepared_once_however_many_calls_wait_for_it() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits::default()).await;
    let closed = node.artifacts.gate.acquire_many(100).await.unwrap();
    let calls = futures::future::join_all((0..20).map(|_| node.call(&target, "/echo")));
    tokio::pin!(calls);
    assert!(futures::poll!(&mut calls).is_pending());
    assert_eq!(node.worker.load().queued, 20, "calls that wait for a version are counted");
    drop(closed);
    assert!(calls.await.iter().all(Result::is_ok));
    assert_eq!((node.runtime.prepared(), node.artifacts.opened.load(Ordering::SeqCst)), (1, 1));
    node.worker.wait_until_idle().await;
}

#[tokio::test(start_paused = true)]
async fn the_first_call_waits_until_its_deadline_and_the_preparation_goes_on() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits::default()).await;
    let closed = node.artifacts.gate.acquire_many(100).await.unwrap();
    let error = node.worker.invoke(call(&target, "/", Duration::from_millis(100))).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::DeadlineExceeded, Reached::NotSent));
    assert_eq!(node.worker.in_flight(), 0);
    drop(closed);
    node.call(&target, "/").await.unwrap();
    assert_eq!(node.artifacts.opened.load(Ordering::SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn preparing_a_version_is_retried_after_a_backoff_that_doubles() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits::default()).await;
    node.artifacts.are_missing.store(true, Ordering::SeqCst);
    let error = node.call(&target, "/").await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::Unavailable, Reached::NotSent));
    assert!(error.may_retry_elsewhere(false) && error.load.is_some() && error.retry_after.is_some());
    for (seconds, attempts) in [(0, 1), (1, 2), (1, 2), (1, 3)] {
        tokio::time::advance(Duration::from_secs(seconds)).await;
        node.call(&target, "/").await.unwrap_err();
        assert_eq!(node.artifacts.opened.load(Ordering::SeqCst), attempts);
    }
    node.artifacts.are_missing.store(false, Ordering::SeqCst);
    tokio::time::advance(Duration::from_secs(4)).await;
    node.call(&target, "/").await.unwrap();
    node.runtime.refuse();
    let unfit = node.deploy("g", Limits::default()).await;
    let error = node.call(&unfit, "/").await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::FunctionFailed, Reached::NotSent));
    assert!(!error.may_retry_elsewhere(true), "no node can run it");
}

#[tokio::test(start_paused = true)]
async fn a_function_that_runs_past_the_deadline_may_have_run() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits::default()).await;
    let error = node.worker.invoke(call(&target, "/sleep/9000", Duration::from_millis(100))).await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::DeadlineExceeded, Reached::MaybeRan));
    assert_eq!(node.call(&target, "/fail").await.unwrap_err().code, Code::FunctionFailed);
    assert_eq!(node.worker.in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_functions_cap_is_divided_over_the_nodes_that_serve() {
    let node = test_node(Config::default());
    let (stop, running) = node.run();
    let target = node.deploy("f", Limits { concurrency: Some(2), ..Limits::default() }).await;
    let max_running = async |calls: usize| {
        let calls = futures::future::join_all((0..calls).map(|_| node.call(&target, "/sleep/1000")));
        tokio::pin!(calls);
        assert!(futures::poll!(&mut calls).is_pending());
        tokio::time::sleep(Duration::from_millis(10)).await;
        assert!(futures::poll!(&mut calls).is_pending());
        let load = node.worker.load();
        calls.await;
        load.in_flight - load.queued
    };
    assert_eq!(max_running(4).await, 2, "one node has all of it");
    node.view.send_replace(view_of(1, &[1, 2]));
    let both = [NodeId(1), NodeId(2)];
    until("the worker knows both nodes", || *node.worker.serving_nodes.nodes() == both).await;
    assert_eq!(max_running(4).await, 1, "each of two nodes has half");
    node.commit(Command::SetCap { name: name("f"), cap: Some(6) }).await;
    let is_applied = || {
        let version = node.worker.versions.get(&name("f"), VersionNumber(1));
        version.is_some_and(|version| version.concurrency_cap() == Some(6))
    };
    until("the worker applies the function's own cap", is_applied).await;
    assert_eq!(max_running(6).await, 3, "it overrides the version's");
    stop.cancel();
    running.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_draining_worker_finishes_its_calls_and_refuses_new_ones() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits::default()).await;
    let reply = node.call(&target, "/echo").await.unwrap();
    node.worker.drain();
    let error = node.call(&target, "/").await.unwrap_err();
    assert_eq!((error.code, error.reached), (Code::Unavailable, Reached::NotSent));
    assert!(error.load.is_some() && error.may_retry_elsewhere(false));
    let idle = node.worker.wait_until_idle();
    tokio::pin!(idle);
    assert!(futures::poll!(&mut idle).is_pending());
    assert_eq!(reply.response.into_body().collect(9).await.unwrap(), "body");
    idle.await;
    node.worker.undrain();
    node.call(&target, "/").await.unwrap();
}

#[tokio::test]
async fn the_least_recently_used_version_is_evicted() {
    let node = test_node(Config { prepared_versions: 2, ..Config::default() });
    let mut targets = Vec::new();
    for text in ["a", "b", "c"] {
        targets.push(node.deploy(text, Limits::default()).await);
    }
    for index in [0, 1, 0, 2, 0] {
        node.call(&targets[index], "/").await.unwrap();
        assert!(node.worker.versions.len() <= 2);
    }
    assert_eq!(node.runtime.prepared(), 3, "the version in use stayed");
    node.call(&targets[1], "/").await.unwrap();
    assert_eq!(node.runtime.prepared(), 4);
}

/// How long the calls of a quiet namespace take, in ascending order, while another namespace floods a node with one
/// slot.
async fn quiet_latencies(flooding_clients: usize) -> Vec<Duration> {
    let node = Arc::new(test_node(Config { slots: 1, ..Config::default() }));
    let flood = node.deploy("flood", Limits::default()).await;
    let quiet = node.deploy_in("quiet", "f", Limits::default()).await;
    node.call(&quiet, "/compute/5").await.unwrap();
    let stop = CancellationToken::new();
    for _ in 0..flooding_clients {
        let node = Arc::clone(&node);
        let flood = flood.clone();
        tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
            loop {
                // The client ignores `Retry-After`. It has to sleep, because time is paused while it spins.
                if node.call(&flood, "/compute/50").await.is_err() {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            }
        }));
    }
    let mut latencies = Vec::new();
    for _ in 0..200 {
        tokio::time::sleep(Duration::from_millis(13)).await;
        let started = tokio::time::Instant::now();
        node.call(&quiet, "/compute/5").await.unwrap();
        latencies.push(started.elapsed());
    }
    stop.cancel();
    latencies.sort_unstable();
    latencies
}

#[tokio::test(start_paused = true)]
async fn a_flood_in_one_namespace_does_not_slow_another_one_down() {
    let p99 = |latencies: &[Duration]| latencies[latencies.len() * 99 / 100];
    let alone = p99(&quiet_latencies(0).await);
    // The calls of the flood are ten times as long, are not interrupted, and hold the only regular slot all the time.
    let beside_flood = p99(&quiet_latencies(200).await);
    assert!(beside_flood <= 2 * alone, "{alone:?} alone, {beside_flood:?} beside a flood");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_from_the_queue_has_provably_not_run() {
    let node = Arc::new(test_node(Config { slots: 1, ..Config::default() }));
    let target = node.deploy("f", Limits::default()).await;
    node.call(&target, "/compute/5").await.unwrap();
    // Four seconds of ten times the capacity, open loop.
    let mut calls = Vec::new();
    for _ in 0..8_000 {
        let node = Arc::clone(&node);
        let target = target.clone();
        calls.push(tokio::spawn(async move { node.call(&target, "/compute/5").await.map(drop) }));
        tokio::time::sleep(Duration::from_micros(500)).await;
    }
    let outcomes: Vec<_> = futures::future::join_all(calls).await.into_iter().map(Result::unwrap).collect();
    let refused: Vec<_> = outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).collect();
    assert!(refused.len() > 4_000 && refused.len() < outcomes.len() - 500, "{}", refused.len());
    for error in refused {
        assert_eq!((error.code, error.reached), (Code::Overloaded, Reached::NotSent), "{error}");
        assert!(error.retry_after.is_some() && error.load.is_some());
    }
    node.worker.wait_until_idle().await;
}

/// P8 through the whole worker: calls are cancelled at many points, with and without a prepared version.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_flight_returns_to_zero_wherever_calls_are_cancelled() {
    let node = Arc::new(test_node(Config { max_running: 4, ..Config::default() }));
    let mut targets = Vec::new();
    for text in ["a", "b", "c"] {
        targets.push(node.deploy(text, Limits { concurrency: Some(2), ..Limits::default() }).await);
    }
    let served = Arc::new(Mutex::new(0));
    let tasks = (0..600_usize).map(|number| {
        let node = Arc::clone(&node);
        let target = targets[number % 3].clone();
        let served = Arc::clone(&served);
        tokio::spawn(async move {
            let path = ["/echo", "/sleep/1", "/fail", "/"][number % 4];
            let work = async {
                if let Ok(reply) = node.call(&target, path).await {
                    if number % 5 != 0 {
                        BodyExt::collect(reply.response.into_body()).await.unwrap();
                    }
                    *served.lock() += 1;
                }
            };
            // Some clients cancel the call after a few polls, wherever it is then.
            tokio::pin!(work);
            for _ in 0..number % 7 {
                if futures::poll!(&mut work).is_ready() {
                    return;
                }
                tokio::task::yield_now().await;
            }
            if number % 2 == 0 {
                work.await;
            }
        })
    });
    for task in futures::future::join_all(tasks).await {
        task.unwrap();
    }
    tokio::time::timeout(Duration::from_secs(10), node.worker.wait_until_idle())
        .await
        .expect("a count that never returns to zero");
    assert_eq!(node.worker.load().in_flight, 0);
    assert!(*served.lock() > 0);
}

#[tokio::test]
async fn a_changed_secret_prepares_the_versions_that_name_it_anew() {
    let node = test_node(Config::default());
    let secret = SecretName::new("default".parse().unwrap(), "s3-key".parse().unwrap());
    let vault = Vault::insecure();
    let set = async |vault: &Vault, value| {
        let value = vault.seal(&secret, &SecretValue::new(value).unwrap(), None).unwrap();
        node.commit(Command::SetSecret { name: secret.clone(), value }).await;
    };
    set(&vault, "one").await;
    let (stop, run) = node.run();
    node.deploy("plain", Limits::default()).await;
    let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
    let spec = FunctionSpec { secrets: vec!["s3-key".into()], ..FunctionSpec::new(RuntimeKind::Wasm, artifact) };
    node.commit(Command::PutFunction { name: name("f"), spec, expected: None }).await;
    until("both versions are prepared", || node.runtime.prepared() == 2).await;
    let prepared_with = |value: &str| {
        let expected = [format!("S3_KEY={value}")];
        node.runtime.secrets().iter().filter(|secrets| **secrets == expected).count()
    };
    assert_eq!((prepared_with("one"), prepared_with("two")), (1, 0), "the other function gets no secret");
    set(&vault, "one").await;
    node.worker.versions.apply_catalog(&node.store.watch().borrow());
    assert_eq!(node.worker.versions.len(), 2, "the same value changes nothing");
    set(&vault, "two").await;
    until("the version that names the secret is prepared again", || node.runtime.prepared() == 3).await;
    assert_eq!((prepared_with("one"), prepared_with("two")), (1, 1));
    stop.cancel();
    run.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_secret_that_cannot_be_decrypted_is_named_and_nothing_runs() {
    let node = test_node(Config::default());
    let secret = SecretName::new("default".parse().unwrap(), "s3-key".parse().unwrap());
    let other_cluster = Vault::new(SharedKeys::random().unwrap());
    let value = other_cluster.seal(&secret, &SecretValue::new("hunter2").unwrap(), None).unwrap();
    let key = value.key;
    node.commit(Command::SetSecret { name: secret, value }).await;
    let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
    let spec = FunctionSpec { secrets: vec!["s3-key".into()], ..FunctionSpec::new(RuntimeKind::Wasm, artifact) };
    node.commit(Command::PutFunction { name: name("f"), spec, expected: None }).await;
    let target = CallTarget::new(name("f"), VersionNumber(1), Revision(0));
    let error = node.call(&target, "/").await.unwrap_err();
    assert_eq!((error.code, error.reached, node.runtime.prepared()), (Code::Unavailable, Reached::NotSent, 0));
    assert!(error.to_string().contains(&key.to_string()), "{error}");
}
