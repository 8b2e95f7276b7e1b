//! Workers that answer, but cannot reach a service that the function needs.

use std::sync::atomic::AtomicU64;

use http::{HeaderValue, StatusCode};
use onrush_invoke::headers::ATTEMPT;
use onrush_types::{Affinity, mix_bits};
use tokio::{
    task::JoinSet,
    time::{sleep, sleep_until, timeout},
};

use super::*;

const SECOND: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(2);

/// What happens to the calls that need the service.
#[derive(Debug, Clone, Copy)]
enum Fault {
    Status(StatusCode),
    Hang,
}

struct Worker {
    id: u64,
    fault: Mutex<Option<Fault>>,
    calls: AtomicU32,
}

#[async_trait]
impl Invoke for Worker {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        self.calls.fetch_add(1, Ordering::SeqCst);
        let mut response = http::Response::new(Body::empty());
        let fault = *self.fault.lock();
        match (call.request.uri().path(), fault) {
            ("/bug", _) => *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR,
            ("/service", Some(Fault::Status(status))) => *response.status_mut() = status,
            ("/service", Some(Fault::Hang)) => {
                sleep_until(call.deadline.instant()).await;
                return Err(InvokeError::deadline(Reached::MaybeRan, "late"));
            }
            _ => sleep(Duration::from_millis(3)).await,
        }
        Ok(Reply { response, node: self.id.to_string().into(), load: idle() })
    }
}

#[async_trait]
impl LoadProbe for Worker {
    async fn load(&self) -> Result<LoadReport, InvokeError> {
        Ok(idle())
    }
}

/// Calls that wait for the service do not compute.
fn idle() -> LoadReport {
    LoadReport { in_flight: 1, slots: 2, compute_us: 100, ..LoadReport::default() }
}

#[derive(Default)]
struct SeededEntropy(AtomicU64);

impl Entropy for SeededEntropy {
    fn next_u64(&self) -> u64 {
        mix_bits(self.0.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::SeqCst))
    }
}

/// How the router chooses among idle workers.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Placement {
    Local,
    Forwarded,
    Program,
}

const PLACEMENTS: [Placement; 3] = [Placement::Local, Placement::Forwarded, Placement::Program];

/// A gateway and three workers.
struct Site {
    cluster: Cluster,
    /// The first one has got the first call.
    workers: Vec<Arc<Worker>>,
}

/// A call of an open loop.
struct Sent {
    sent_at: Instant,
    ended_at: Instant,
    has_failed: bool,
}

impl Site {
    async fn new(placement: Placement) -> Self {
        Self::with_spec(placement, |_| {}).await
    }

    async fn with_spec(placement: Placement, change: impl FnOnce(&mut FunctionSpec)) -> Self {
        let is_local = placement == Placement::Local;
        let ids = if is_local { 1..=3 } else { 2..=4 };
        let worker = |id| Arc::new(Worker { id, fault: Mutex::default(), calls: AtomicU32::new(0) });
        let mut workers: Vec<_> = ids.clone().map(worker).collect();
        let peers = workers.clone();
        let store = FakeStore::new();
        let view = watch::Sender::new(view(1..=*ids.end()));
        let parts = RouterDependencies {
            me: NodeId(1),
            local: is_local.then(|| LocalWorker { invoke: workers[0].clone(), load: Arc::new(idle) }),
            peers: Arc::new(move |id: NodeId| {
                let worker = peers.iter().find(|worker| worker.id == id.0).unwrap();
                PeerClient { invoke: worker.clone(), probe: worker.clone() }
            }),
            view: view.subscribe(),
            catalog: store.watch(),
            entropy: Arc::new(SeededEntropy::default()),
        };
        // Without probes: in paused time they take no time, so that probed nodes would seem to be nearer.
        let router = Router::new(Config { probe_percent: 0, ..Config::default() }, parts);
        let cluster = Cluster { router, nodes: Vec::new(), store, view };
        let deploy = cluster.deploy(|spec| {
            if placement == Placement::Program {
                spec.runtime = RuntimeKind::Process;
                spec.process.http = true;
            }
            change(spec);
        });
        deploy.await;

        cluster.router.invoke(get("/ping")).await.unwrap();
        workers.sort_by_key(|worker| worker.calls.swap(0, Ordering::SeqCst) == 0);
        Self { cluster, workers }
    }

    fn set_fault(&self, worker: usize, fault: Option<Fault>) {
        *self.workers[worker].fault.lock() = fault;
    }

    /// The calls of each worker since this was last asked.
    fn take_calls(&self) -> Vec<u32> {
        self.workers.iter().map(|worker| worker.calls.swap(0, Ordering::SeqCst)).collect()
    }

    /// Sends calls at a fixed rate, with the paths that `path` gives for their numbers.
    async fn load(&self, rate: f64, seconds: f64, path: impl Fn(u64) -> &'static str) -> Vec<Sent> {
        let mut calls = JoinSet::new();
        for number in 0..(rate * seconds) as u64 {
            let router = Arc::clone(&self.cluster.router);
            let call = get(path(number));
            calls.spawn(async move {
                let sent_at = Instant::now();
                let has_failed = !router.invoke(call).await.is_ok_and(|reply| reply.response.status().is_success());
                Sent { sent_at, ended_at: Instant::now(), has_failed }
            });
            sleep(Duration::from_secs_f64(1.0 / rate)).await;
        }
        calls.join_all().await
    }

    async fn worker_of(&self, call: Invocation) -> String {
        self.cluster.router.invoke(call).await.unwrap().node.to_string()
    }

    /// The positions in `workers` of the workers that the status would name, with the reasons.
    fn reported(&self) -> Vec<(usize, String)> {
        let position = |node: NodeId| self.workers.iter().position(|worker| worker.id == node.0).unwrap();
        let avoided = self.cluster.router.avoided_workers().into_iter();
        avoided.map(|avoided| (position(avoided.worker), avoided.reason)).collect()
    }
}

const REFUSED: Option<Fault> = Some(Fault::Status(StatusCode::INTERNAL_SERVER_ERROR));

fn get(path: &str) -> Invocation {
    let request = http::Request::get(format!("http://f{path}")).body(Body::empty()).unwrap();
    Invocation { request, deadline: Deadline::after(TIMEOUT), ..call(Body::empty()) }
}

/// One call in `period` has this path, at random.
fn one_in(period: u64, path: &'static str) -> impl Fn(u64) -> &'static str {
    move |number| if mix_bits(number + 1).is_multiple_of(period) { path } else { "/ping" }
}

fn count_failures(calls: &[Sent]) -> usize {
    calls.iter().filter(|call| call.has_failed).count()
}

fn count_failures_after_the_fifth(calls: &[Sent]) -> usize {
    let mut failed: Vec<_> = calls.iter().filter(|call| call.has_failed).collect();
    failed.sort_by_key(|call| call.ended_at);
    let Some(fifth) = failed.get(4) else { return 0 };
    failed[5..].iter().filter(|call| call.sent_at >= fifth.ended_at).count()
}

async fn check_five_minutes(placement: Placement, fault: Fault, rate: f64, period: u64) -> Site {
    let site = Site::new(placement).await;
    site.set_fault(0, Some(fault));
    let calls = site.load(rate, 300.0, one_in(period, "/service")).await;

    let failed = count_failures_after_the_fifth(&calls);
    let case = format!("{placement:?}, {fault:?}, {rate} calls a second, one in {period}");
    assert!(count_failures(&calls) >= 4, "the fault has no effect: {case}");
    assert!(failed <= (calls.len() / 50).max(6), "{failed} of {} calls failed: {case}", calls.len());
    site
}

#[tokio::test(start_paused = true)]
async fn rare_calls_leave_a_worker_that_cannot_reach_a_service() {
    for placement in PLACEMENTS {
        for fault in [REFUSED.unwrap(), Fault::Hang] {
            for period in [1, 3] {
                check_five_minutes(placement, fault, 0.5, period).await;
            }
        }
    }
}

/// Also checks that the worker has its share a minute after it is mended.
async fn check_frequent_calls(placement: Placement, refused_period: u64, hang_period: u64) {
    for (fault, period) in [(REFUSED.unwrap(), refused_period), (Fault::Hang, hang_period)] {
        let site = check_five_minutes(placement, fault, 200.0, period).await;
        assert_eq!(site.reported().len(), 1);

        site.set_fault(0, None);
        site.load(200.0, 55.0, |_| "/service").await;
        site.take_calls();
        site.load(200.0, 5.0, |_| "/service").await;
        let calls = site.take_calls();
        assert!(calls[0] >= if placement == Placement::Forwarded { 250 } else { 1_000 }, "{fault:?}: {calls:?}");
        assert_eq!(site.reported(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn frequent_calls_leave_the_local_worker_until_it_is_mended() {
    check_frequent_calls(Placement::Local, 3, 1).await;
}

#[tokio::test(start_paused = true)]
async fn frequent_calls_leave_another_worker_until_it_is_mended() {
    check_frequent_calls(Placement::Forwarded, 3, 3).await;
}

#[tokio::test(start_paused = true)]
async fn frequent_calls_leave_the_warm_worker_of_a_program_until_it_is_mended() {
    check_frequent_calls(Placement::Program, 1, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_worker_is_avoided_even_if_few_calls_need_the_service() {
    let site = Site::new(Placement::Local).await;
    site.set_fault(0, REFUSED);
    let calls = site.load(200.0, 60.0, one_in(25, "/service")).await;
    assert!(count_failures(&calls) <= calls.len() / 100, "{}", count_failures(&calls));
}

#[tokio::test(start_paused = true)]
async fn calls_find_the_only_healthy_worker() {
    for placement in PLACEMENTS {
        let site = Site::new(placement).await;
        (0..2).for_each(|worker| site.set_fault(worker, REFUSED));
        let failed = count_failures(&site.load(50.0, 60.0, one_in(3, "/service")).await);
        assert!(failed <= 30, "{placement:?}: {failed}");
        assert_eq!(site.reported().len(), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_version_that_fails_alike_everywhere_keeps_its_workers() {
    for placement in PLACEMENTS {
        for period in [1, 3, 10, 50] {
            let site = Site::new(placement).await;
            site.load(100.0, 60.0, one_in(period, "/bug")).await;
            let calls = site.take_calls();
            let is_as_usual = match placement {
                Placement::Forwarded => calls.iter().all(|calls| *calls > 1_500),
                Placement::Local | Placement::Program => calls[0] > 4_800,
            };
            assert!(is_as_usual, "{placement:?}, one in {period}: {calls:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_stays_broken_after_an_outage_of_all_workers_is_found() {
    let site = Site::new(Placement::Program).await;
    (0..3).for_each(|worker| site.set_fault(worker, REFUSED));
    site.load(50.0, 20.0, |_| "/service").await;
    assert_eq!(site.reported(), []);

    (1..3).for_each(|worker| site.set_fault(worker, None));
    site.load(50.0, 35.0, |_| "/service").await;
    let failed = count_failures(&site.load(50.0, 20.0, |_| "/service").await);
    assert!(failed <= 10, "{failed}");
}

#[tokio::test(start_paused = true)]
async fn a_mended_worker_returns_although_some_calls_fail_everywhere() {
    let site = Site::new(Placement::Local).await;
    let path = |number| if one_in(50, "/bug")(number) == "/bug" { "/bug" } else { "/service" };
    site.set_fault(0, Some(Fault::Hang));
    site.load(200.0, 70.0, path).await;
    site.set_fault(0, None);
    site.load(200.0, 55.0, path).await;
    site.take_calls();
    site.load(200.0, 5.0, path).await;
    let calls = site.take_calls();
    assert!(calls[0] > 800, "{calls:?}");
}

#[tokio::test(start_paused = true)]
async fn other_versions_stay_on_an_avoided_worker() {
    let site = Site::new(Placement::Local).await;
    site.set_fault(0, REFUSED);
    site.load(100.0, 0.5, |_| "/service").await;
    assert_eq!(site.reported(), [(0, "calls fail there".to_owned())]);

    let other = Invocation { target: CallTarget { version: VersionNumber(2), ..target() }, ..get("/ping") };
    assert_eq!(site.worker_of(other).await, "1");
    assert_ne!(site.worker_of(get("/ping")).await, "1");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_leaves_counts_only_after_far_longer_than_usual() {
    let leave = async |site: &Site, patience| {
        for _ in 0..12 {
            drop(timeout(patience, site.cluster.router.invoke(get("/service"))).await);
        }
        site.take_calls()[0]
    };
    let site = Site::new(Placement::Local).await;
    site.set_fault(0, Some(Fault::Status(StatusCode::NOT_FOUND)));
    assert_eq!(leave(&site, SECOND).await, 12, "4xx is not a failure");
    site.set_fault(0, Some(Fault::Hang));
    assert_eq!(leave(&site, SECOND / 10).await, 12);
    assert_eq!(leave(&site, SECOND).await, 4);
    assert_eq!(site.reported(), [(0, "calls hang there until their clients leave".to_owned())]);
}

#[tokio::test(start_paused = true)]
async fn failures_move_only_calls_without_a_session() {
    let affinity = |spec: &mut FunctionSpec| spec.process.affinity = Some(Affinity::Header("session".to_owned()));
    let site = Site::with_spec(Placement::Program, affinity).await;
    let in_session = |id: &str| {
        let mut call = get("/ping");
        call.request.headers_mut().insert("session", id.parse().unwrap());
        call
    };
    let home = site.workers[0].id;
    let mut sessions = vec![format!("onrush.{home:x}.1~issued")];
    for id in (0..20).map(|number| format!("chosen-{number}")) {
        if site.worker_of(in_session(&id)).await == home.to_string() {
            sessions.push(id);
        }
    }
    assert!(sessions.len() > 1);

    site.set_fault(0, REFUSED);
    site.load(100.0, 0.5, |_| "/service").await;
    assert_ne!(site.worker_of(get("/ping")).await, home.to_string());
    for id in sessions {
        assert_eq!(site.worker_of(in_session(&id)).await, home.to_string());
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_goes_to_a_worker_that_has_not_failed_the_call() {
    for placement in PLACEMENTS {
        for is_background in [false, true] {
            let site = Site::new(placement).await;
            let id = InvocationId::new();
            let mut workers = Vec::new();
            for attempt in 1..=4 {
                let mut call = Invocation { id, attempt, ..get("/bug") };
                if is_background {
                    call.attempt = 1;
                    call.request.headers_mut().insert(ATTEMPT, HeaderValue::from(u16::from(attempt)));
                }
                workers.push(site.worker_of(call).await);
            }
            assert_eq!(workers.pop(), Some(workers[0].clone()), "the one that failed longest ago");
            workers.sort();
            workers.dedup();
            assert_eq!(workers.len(), 3, "{placement:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_avoided_worker_gets_calls_that_would_wait_for_long_elsewhere() {
    let cluster = cluster(2, true, Config::default());
    cluster.nodes[0].set(Behavior::Fail(InvokeError::function(Code::FunctionFailed, "trap")));
    for (waiting, expected) in [(0, 4), (200, 4), (20_000, 5)] {
        cluster.nodes[1].running.store(waiting, Ordering::SeqCst);
        while cluster.calls()[0] < 4 {
            cluster.call(Body::empty()).await.unwrap_err();
        }
        // The first call brings the load report.
        for _ in 0..2 {
            drop(cluster.call(Body::empty()).await);
        }
        assert_eq!(cluster.calls()[0], expected, "{waiting} calls wait");
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_is_behind_the_catalog_is_avoided() {
    let cluster = cluster(3, true, many_retries());
    let behind = InvokeError::refused(Code::Behind, "old catalog").with_load(LoadReport::default());
    cluster.nodes[0].set(overloaded());
    cluster.nodes[1].set(Behavior::Fail(behind));
    for _ in 0..40 {
        drop(cluster.call(streamed()).await);
    }
    assert_eq!(cluster.calls()[1], 1);
}
