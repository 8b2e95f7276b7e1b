//! Rates, concurrency limits, fairness between keys, and the adaptive limit for long calls.

use onrush_types::QueueLimits;

use super::*;
use crate::{KeyBacklog, invariants::check_rows};

const SECOND: Duration = Duration::from_secs(1);

/// A function that takes a fixed time, and notes the body and the start of each call.
struct Recorder {
    duration: Duration,
    starts: Mutex<Vec<(String, Instant)>>,
    /// What the cluster reports to probes.
    load: Mutex<LoadReport>,
}

#[async_trait]
impl Invoke for Recorder {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let body = call.request.into_body().collect(99).await?;
        self.starts.lock().push((String::from_utf8_lossy(&body).into_owned(), Instant::now()));
        sleep(self.duration).await;
        Ok(Reply { response: Response::new(Body::empty()), node: "n".into(), load: LoadReport::default() })
    }
}

#[async_trait]
impl LoadProbe for Recorder {
    async fn load(&self) -> Result<LoadReport, InvokeError> {
        Ok(*self.load.lock())
    }
}

/// A queue without a dispatcher, so that tests can change the leader.
struct LimitedBench {
    bench: Bench,
    function: Arc<Recorder>,
}

impl LimitedBench {
    async fn new(limits: &str, duration: Duration) -> Self {
        let keys = Arc::new(FakeKeyValueStore::default());
        let catalog = catalog_with(&[]).await;
        let queue = queue_with_clock(Config::default(), &keys, catalog.watch(), FakeClock::default());
        let nodes = watch::Sender::new(Arc::new(view_of_nodes(&[(1, 1, true), (2, 1, true)])));
        let bench = Bench { keys, queue, catalog, nodes };
        let queue: QueueLimits = toml::from_str(limits).unwrap();
        bench.deploy(AsyncPolicy { queue, ..AsyncPolicy::default() }).await;
        let load = Mutex::new(LoadReport { slots: 2, ..LoadReport::default() });
        Self { bench, function: Arc::new(Recorder { duration, starts: Mutex::default(), load }) }
    }

    /// Aborting the task is a crash of the leader.
    fn lead_as(&self, node: u64) -> AbortOnDropHandle<()> {
        let Bench { keys, queue, nodes, .. } = &self.bench;
        nodes.send_modify(|view| Arc::make_mut(view).me = NodeId(node));
        let dispatcher = Dispatcher::new(Arc::clone(queue), self.function.clone(), keys.clone(), nodes.subscribe());
        let run = dispatcher.with_load_probe(self.function.clone()).run(CancellationToken::new());
        AbortOnDropHandle::new(tokio::spawn(run))
    }

    /// The key is the body too; an empty one is left out.
    async fn send(&self, key: &'static str, calls: usize, options: &CallOptions) {
        let options = CallOptions { key: (!key.is_empty()).then(|| key.to_owned()), ..options.clone() };
        for _ in 0..calls {
            self.bench.accept(key, options.clone()).await;
        }
    }

    fn starts(&self, key: &str) -> Vec<Instant> {
        check_rows(&self.bench.keys.state()).unwrap();
        self.function.starts.lock().iter().filter(|(body, _)| body == key).map(|(_, at)| *at).collect()
    }
}

fn most_within(starts: &[Instant], window: Duration) -> usize {
    let after = |(index, at): (usize, &Instant)| starts[index..].partition_point(|later| *later < *at + window);
    starts.iter().enumerate().map(after).max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_rate_delays_calls_and_another_key_does_not_wait_for_the_backlog() {
    let cluster = LimitedBench::new("rate = '100/s'", Duration::ZERO).await;
    cluster.send("big", 800, &CallOptions::default()).await;
    let _leader = cluster.lead_as(1);
    sleep(6 * SECOND).await;
    for key in ["small", ""] {
        cluster.send(key, 1, &CallOptions::default()).await;
    }
    sleep(SECOND / 10).await;
    assert_eq!((cluster.starts("small").len(), cluster.starts("").len()), (1, 1));
    assert!((450..=500).contains(&most_within(&cluster.starts("big"), 5 * SECOND)));
    sleep(3 * SECOND).await;
    assert_eq!(cluster.starts("big").len(), 800);
}

#[tokio::test(start_paused = true)]
async fn a_rate_per_key_holds_across_leaders_and_for_delayed_calls() {
    let cluster = LimitedBench::new("per-key = { rate = '1/m' }", Duration::ZERO).await;
    cluster.send("a/1", 3, &CallOptions::default()).await;
    cluster.send("b", 3, &CallOptions { delay: SECOND, ..CallOptions::default() }).await;
    for round in 0..20 {
        let _leader = cluster.lead_as(1 + round % 2);
        sleep(10 * SECOND).await;
    }
    for key in ["a/1", "b"] {
        assert_eq!((cluster.starts(key).len(), most_within(&cluster.starts(key), 60 * SECOND)), (3, 1), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_counts_the_attempts_of_the_former_one() {
    let cluster = LimitedBench::new("concurrency = 3\nper-key = { concurrency = 2 }", 20 * SECOND).await;
    cluster.send("a", 5, &CallOptions::default()).await;
    let first = cluster.lead_as(1);
    sleep(SECOND).await;
    drop(first);
    let _second = cluster.lead_as(2);
    cluster.send("b", 5, &CallOptions::default()).await;
    sleep(10 * SECOND).await;
    assert_eq!((cluster.starts("a").len(), cluster.starts("b").len()), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn ordered_calls_keep_their_order_across_keys() {
    let cluster = LimitedBench::new("per-key = { rate = '1/s' }", Duration::ZERO).await;
    let order = ["b", "a", "", "b", "b", "a"];
    for key in order {
        cluster.send(key, 1, &CallOptions { order_key: Some("o".to_owned()), ..CallOptions::default() }).await;
    }
    let _leader = cluster.lead_as(1);
    sleep(5 * SECOND).await;
    assert_eq!(most_within(&cluster.starts("b"), SECOND), 1);
    assert_eq!(cluster.function.starts.lock().iter().map(|(key, _)| key).collect::<Vec<_>>(), order);
}

#[tokio::test(start_paused = true)]
async fn the_backlog_is_counted_per_key_and_leaves_no_rows() {
    let cluster = LimitedBench::new("per-key = { rate = '10/s' }", Duration::ZERO).await;
    for (key, calls) in [("a", 2), ("b c/d", 3), ("", 1)] {
        cluster.send(key, calls, &CallOptions::default()).await;
    }
    let queue = &cluster.bench.queue;
    let backlog = queue.backlog(&mail()).await.unwrap();
    let keys = [("b c/d", 3), ("a", 2)].map(|(key, calls)| KeyBacklog { key: key.to_owned(), calls });
    assert_eq!((backlog.calls, backlog.keys), (6, keys.to_vec()));

    let _leader = cluster.lead_as(1);
    sleep(20 * SECOND).await;
    let state = cluster.bench.keys.state();
    let view = CallsView { state: state.reader(), store: &queue.store, now_ms: 0 };
    assert_eq!(view.entries("u/").chain(view.entries("w/")).count(), 0);
}

#[tokio::test(start_paused = true)]
async fn long_calls_fill_an_idle_cluster_within_a_second_and_leave_a_busy_one_alone() {
    let cluster = LimitedBench::new("", 20 * SECOND).await;
    cluster.send("", 500, &CallOptions::default()).await;
    cluster.function.load.lock().queued = 1;
    let _leader = cluster.lead_as(1);
    sleep(5 * SECOND).await;
    assert_eq!(cluster.starts("").len(), 4);
    cluster.function.load.lock().queued = 0;
    sleep(SECOND).await;
    assert_eq!(cluster.starts("").len(), 500);
}

#[tokio::test(start_paused = true)]
async fn only_calls_that_wait_for_capacity_count_as_backlog() {
    let delayed = CallOptions { delay: LONG / 48, ..CallOptions::default() };
    for (limits, key, options, calls, due) in [
        ("", "", CallOptions::default(), 30, Some(26)),
        ("", "", CallOptions::default(), 9_000, Some(8_996)),
        ("", "", delayed, 30, None),
        ("per-key = { concurrency = 1 }", "a", CallOptions::default(), 30, None),
    ] {
        let cluster = LimitedBench::new(limits, 20 * SECOND).await;
        cluster.function.load.lock().queued = 1;
        cluster.send(key, calls, &options).await;
        let _leader = cluster.lead_as(1);
        sleep(3 * SECOND).await;
        let backlogs = cluster.bench.queue.backlogs();
        assert_eq!(backlogs.first().map(|backlog| backlog.due), due, "{limits} {calls}: {backlogs:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_includes_its_source_names_its_limits_and_ends_with_a_pause() {
    let cluster = LimitedBench::new("rate = '2/s'\nconcurrency = 1", 20 * SECOND).await;
    let queue = &cluster.bench.queue;
    let source = queue.demand.add_source(&mail());
    source.set(1_000);
    cluster.send("", 10, &CallOptions::default()).await;
    let _leader = cluster.lead_as(1);
    sleep(3 * SECOND).await;
    let backlog = queue.backlogs().remove(0);
    assert_eq!((backlog.due, backlog.running, backlog.max_per_s, backlog.max_running), (1_009, 1, Some(2.0), Some(1)));

    drop(source);
    sleep(3 * SECOND).await;
    assert_eq!(queue.backlogs()[0].due, 9);
    queue.set_paused(&mail(), true).await.unwrap();
    sleep(3 * SECOND).await;
    assert_eq!(queue.backlogs(), []);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_says_how_long_it_takes_and_whether_calls_become_too_old_first() {
    for (limits, key, max_age, exceeds_max_age) in [
        ("rate = '10/s'", "", 200 * SECOND, false),
        ("rate = '10/s'", "", 90 * SECOND, true),
        ("per-key = { rate = '10/s' }", "a", 90 * SECOND, true),
    ] {
        let cluster = LimitedBench::new(limits, Duration::ZERO).await;
        let policy = AsyncPolicy { max_age: Some(max_age), ..AsyncPolicy::default() };
        cluster.send(key, 1_000, &CallOptions { policy, ..CallOptions::default() }).await;
        let _leader = cluster.lead_as(1);
        sleep(41 * SECOND).await;

        let drain = cluster.bench.queue.backlogs()[0].drain.unwrap();
        assert!((55..=65).contains(&drain.seconds) && drain.exceeds_max_age == exceeds_max_age, "{drain:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_of_workers_leave_a_backlog_but_those_of_the_function_do_not() {
    for is_function in [false, true] {
        let invoke = FakeInvoke::new();
        for _ in 0..100 {
            let throttled = Response::builder().status(429).body(Body::empty()).unwrap();
            let no_worker = InvokeError::refused(Code::Unavailable, "no worker");
            invoke.then(if is_function { Ok(throttled) } else { Err(no_worker) }).await;
        }
        let bench = Bench::start(invoke).await;
        bench.accept("a", CallOptions::default()).await;
        sleep(10 * SECOND).await;
        assert_eq!(bench.queue.backlogs().is_empty(), is_function);
    }
}

#[tokio::test(start_paused = true)]
async fn calls_that_have_waited_for_the_first_worker_start_soon_after_it_joins() {
    struct Router(Mutex<bool>);
    #[async_trait]
    impl Invoke for Router {
        async fn invoke(&self, _: Invocation) -> Result<Reply, InvokeError> {
            if !*self.0.lock() {
                return Err(InvokeError::refused(Code::Unavailable, "no worker"));
            }
            Ok(Reply { response: Response::new(Body::empty()), node: "n".into(), load: LoadReport::default() })
        }
    }

    let router = Arc::new(Router(Mutex::new(false)));
    let bench = Bench::start(router.clone()).await;
    let mut without_workers = view_of_nodes(&[(1, 1, true)]);
    for node in without_workers.nodes.values_mut() {
        Arc::make_mut(node).roles.worker = false;
    }
    let with_worker = bench.nodes.send_replace(Arc::new(without_workers));
    let mut ids = Vec::new();
    for _ in 0..5 {
        ids.push(bench.accept("a", CallOptions::default()).await);
    }
    sleep(Duration::from_mins(30)).await;

    *router.0.lock() = true;
    bench.nodes.send_replace(with_worker);
    let joined = Instant::now();
    for id in ids {
        assert_eq!(bench.end_of(id).await.end, CallEnd::Finished);
    }
    assert!(joined.elapsed() < 25 * SECOND, "{:?}", joined.elapsed());
}
