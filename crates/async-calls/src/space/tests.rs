//! Floods in a store of 4 MiB, of which a namespace may have half. The namespace `shop` does not flood.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytesize::ByteSize;
use http::{Request, Response};
use onrush_catalog::{CatalogStore as _, fake::FakeStore};
use onrush_invoke::{Body, Invocation, Invoke, InvokeError, LoadReport, Reply};
use onrush_kv::{
    Accounting, Change, Charge, ChargeKind, KeySpace, KeyValueStore as _, StoreReplica, Write, fake::FakeKeyValueStore,
};
use onrush_types::{ClusterView, Code, CodedError, FunctionName, InvocationId};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    CallOptions, CallQueue, Config, Dispatcher, NewCall, calls_store,
    encoding::{KnownRequest, Stored as _},
    fake::{catalog_with, lagging_queue, queue, view_of_nodes},
    record::StoredBody,
    upkeep::run_upkeep,
};

const FUNCTIONS: [&str; 4] = ["job.shop", "job.lab", "job.lab2", "job.lab3"];

const TOTAL: u64 = 4 << 20;

/// Responds with the status and the number of bytes in the path, as in `/200/9`.
struct Job;

#[async_trait]
impl Invoke for Job {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let (status, bytes) = call.request.uri().path()[1..].split_once('/').unwrap();
        let response = Response::builder().status(status).body(Body::whole(vec![7; bytes.parse().unwrap()])).unwrap();
        Ok(Reply { response, node: "n1".into(), load: LoadReport::default() })
    }
}

struct Bench {
    keys: Arc<FakeKeyValueStore>,
    queue: Arc<CallQueue>,
    /// A result and a dead letter of `shop`, older than all others.
    of_shop: Vec<InvocationId>,
    _nodes: watch::Sender<Arc<ClusterView>>,
}

fn with_key(key: usize) -> CallOptions {
    CallOptions { idempotency_key: Some(key.to_string()), ..CallOptions::default() }
}

fn job(namespace: &str) -> FunctionName {
    FunctionName::new(namespace.parse().unwrap(), "job".parse().unwrap())
}

impl Bench {
    async fn start() -> Self {
        Self::start_with(&*catalog_with(&FUNCTIONS).await, TOTAL).await
    }

    async fn start_with(catalog: &FakeStore, total: u64) -> Self {
        let keys = Arc::new(FakeKeyValueStore::default());
        let config = Config {
            total_bytes: Some(ByteSize(total)),
            namespace_bytes: Some(ByteSize(total / 2)),
            ..Config::default()
        };
        let queue = queue(config, &keys, catalog.watch());
        let nodes = watch::Sender::new(Arc::new(view_of_nodes(&[(1, 1, true)])));
        let dispatcher = Dispatcher::new(Arc::clone(&queue), Arc::new(Job), keys.clone(), nodes.subscribe());
        tokio::spawn(dispatcher.run(CancellationToken::new()));

        let mut bench = Self { keys, queue, of_shop: Vec::new(), _nodes: nodes };
        for path in ["/200/9", "/400/9"] {
            bench.of_shop.push(bench.send("shop", path, 9, CallOptions::default()).await.unwrap());
        }
        sleep(Duration::from_secs(1)).await;
        bench
    }

    async fn send(
        &self,
        namespace: &str,
        path: &str,
        bytes: usize,
        options: CallOptions,
    ) -> Result<InvocationId, CodedError> {
        let request = Request::post(format!("http://job{path}")).body(Body::whole(vec![7; bytes])).unwrap();
        let function = format!("job.{namespace}").parse().unwrap();
        self.queue.accept(NewCall { id: InvocationId::new(), function, request, event: None, options }).await
    }

    /// Sends calls of about 20 KB each, all of which must be accepted.
    async fn flood(&self, namespace: &str, path: &str, bytes: usize, count: usize) -> Vec<InvocationId> {
        let mut ids = Vec::new();
        for _ in 0..count {
            ids.push(self.send(namespace, path, bytes, CallOptions::default()).await.unwrap());
            sleep(Duration::from_millis(100)).await;
        }
        sleep(Duration::from_secs(2)).await;
        ids
    }

    /// Sends small calls until one is refused. Returns how many were accepted, and the refusal.
    async fn fill(&self, namespace: &str, options: impl Fn(usize) -> CallOptions) -> (usize, CodedError) {
        for number in 0..50_000 {
            if let Err(refusal) = self.send(namespace, "/200/0", 0, options(number)).await {
                sleep(Duration::from_secs(2)).await;
                return (number, refusal);
            }
            sleep(Duration::from_millis(10)).await;
        }
        panic!("no call of {namespace} was refused");
    }

    /// Sends calls of about 20 KB that have to wait, until one is refused. Returns how many were accepted.
    async fn fill_with_backlog(&self, namespace: &str, interval_ms: u64) -> usize {
        self.queue.set_paused(&job(namespace), true).await.unwrap();
        let mut accepted = 0;
        while self.send(namespace, "/200/0", 20_000, CallOptions::default()).await.is_ok() {
            accepted += 1;
            sleep(Duration::from_millis(interval_ms)).await;
        }
        accepted
    }

    async fn are_known(&self, ids: &[InvocationId]) -> Vec<bool> {
        let mut known = Vec::new();
        for id in ids {
            known.push(self.queue.find(*id).await.unwrap().is_some());
        }
        known
    }

    async fn assert_shop_is_unharmed(&self) {
        let new = self.send("shop", "/200/9", 9, with_key(self.keys.keys().len())).await.unwrap();
        sleep(Duration::from_secs(5)).await;
        assert_eq!(self.are_known(&self.of_shop).await, [true, true], "another namespace has lost data");
        assert_eq!(self.queue.find(new).await.unwrap().unwrap().state(), "finished");
    }
}

#[tokio::test(start_paused = true)]
async fn a_namespace_that_floods_loses_only_its_own_data() {
    let bench = Bench::start().await;
    let first_letter = bench.flood("lab", "/400/0", 20_000, 1).await;
    let results = bench.flood("lab", "/200/20000", 0, 250).await;
    bench.assert_shop_is_unharmed().await;
    let known = bench.are_known(&results).await;
    assert!(known.is_sorted() && (90..105).contains(&known.iter().filter(|is| **is).count()), "the oldest go first");
    assert_eq!(bench.are_known(&first_letter).await, [true]);
}

#[tokio::test(start_paused = true)]
async fn new_calls_are_refused_instead_of_evicting_dead_letters() {
    let bench = Bench::start().await;
    let mut letters = Vec::new();
    let refusal = loop {
        match bench.send("lab", "/400/0", 20_000, CallOptions::default()).await {
            Ok(id) => letters.push(id),
            Err(refusal) => break refusal,
        }
        assert!(letters.len() < 110, "no call was refused");
        sleep(Duration::from_millis(200)).await;
    };
    assert!(refusal.code == Code::RateLimited && refusal.why.contains("dlq purge"), "{refusal}");
    bench.assert_shop_is_unharmed().await;
    assert!(letters.len() > 90 && !bench.are_known(&letters).await.contains(&false));

    // As an earlier build has charged them.
    let mut state = KeySpace::clone(&bench.keys.state());
    state
        .set_accounting(Accounting {
            direct: |key, value| {
                let charge = (super::CALL_ACCOUNTING.direct)(key, value)?;
                let is_letter = key.as_str().starts_with("x/");
                Some(if is_letter {
                    Charge { kind: ChargeKind::DeadLetter { frees: charge.bytes }, ..charge }
                } else {
                    charge
                })
            },
            ..super::CALL_ACCOUNTING
        })
        .unwrap();
    let state = Arc::new(state);
    super::SpaceKeeper::default().enforce(&bench.queue, &state).await.unwrap();
    assert!(!bench.are_known(&letters).await.contains(&false));
    assert!(bench.queue.used_shares(&state).unwrap().iter().any(|(_, used)| *used >= 1.0));
}

#[tokio::test(start_paused = true)]
async fn several_floods_leave_room_for_the_others() {
    let bench = Bench::start().await;
    let flood = |namespace| bench.flood(namespace, "/200/8000", 0, 300);
    tokio::join!(flood("lab"), flood("lab2"), flood("lab3"));
    bench.assert_shop_is_unharmed().await;
}

#[tokio::test(start_paused = true)]
async fn backlogs_of_small_calls_are_refused_before_they_fill_the_store() {
    let bench = Bench::start().await;
    for namespace in ["lab", "lab2", "lab3"] {
        bench.queue.set_paused(&job(namespace), true).await.unwrap();
        let (accepted, refusal) = bench.fill(namespace, |_| CallOptions::default()).await;
        assert!(accepted > 500 && refusal.code == Code::RateLimited, "{accepted}: {refusal}");
        assert!(refusal.why.contains(namespace) && refusal.why.contains("namespace-bytes"), "{refusal}");
        bench.assert_shop_is_unharmed().await;
    }

    bench.queue.set_paused(&job("lab"), false).await.unwrap();
    sleep(Duration::from_mins(2)).await;
    assert!(bench.send("lab", "/200/0", 0, CallOptions::default()).await.is_ok(), "its backlog is gone");
}

#[tokio::test(start_paused = true)]
async fn a_burst_that_fills_the_store_before_it_is_refused_does_not_block_the_others() {
    let bench = Bench::start().await;
    for namespace in ["lab", "lab2"] {
        bench.queue.set_paused(&job(namespace), true).await.unwrap();
        for bytes in [20_000, 0] {
            while bench.send(namespace, "/200/0", bytes, CallOptions::default()).await.is_ok() {}
        }
    }
    assert!(bench.keys.state().stored_bytes(None) > TOTAL / 8 * 7 - 1_000);
    bench.assert_shop_is_unharmed().await;
}

/// Reports changes, which the fake store does not.
struct WatchedReplica(Arc<FakeKeyValueStore>);

#[async_trait]
impl StoreReplica for WatchedReplica {
    fn leading_state(&self) -> Option<Arc<KeySpace>> {
        self.0.leading_state()
    }

    async fn wait_for_change(&self, revision: u64) -> u64 {
        while self.0.state().revision == revision {
            sleep(Duration::from_millis(1)).await;
        }
        self.0.state().revision
    }
}

/// The share of a second flood holds about 50 calls, and the store has space for 74.
fn assert_second_flood_was_stopped(accepted: usize) {
    assert!((45..60).contains(&accepted), "{accepted} calls of the second flood were accepted");
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_stops_a_flood_at_its_share() {
    let bench = Bench::start().await;
    bench.fill_with_backlog("lab", 0).await;
    bench.keys.set_leading(false);
    tokio::spawn(run_upkeep(Arc::clone(&bench.queue), Arc::new(WatchedReplica(Arc::clone(&bench.keys)))));
    sleep(Duration::from_millis(50)).await;

    bench.keys.set_leading(true);
    assert_second_flood_was_stopped(bench.fill_with_backlog("lab2", 6).await);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_replica_lags_stops_a_flood_too() {
    let catalog = catalog_with(&FUNCTIONS).await;
    let mut bench = Bench::start_with(&catalog, TOTAL).await;
    bench.queue = lagging_queue(bench.queue.config.clone(), &bench.keys, catalog.watch());
    bench.fill_with_backlog("lab", 0).await;
    assert_second_flood_was_stopped(bench.fill_with_backlog("lab2", 100).await);

    bench.fill_with_backlog("lab3", 0).await;
    assert!(bench.keys.state().stored_bytes(None) <= TOTAL / 8 * 7, "a flood has used the reserve");
}

#[tokio::test(start_paused = true)]
async fn a_namespace_full_of_keys_is_refused_only_new_keys() {
    let bench = Bench::start_with(&*catalog_with(&FUNCTIONS).await, TOTAL / 4).await;
    let first = bench.send("lab", "/200/0", 0, with_key(0)).await.unwrap();
    let (accepted, refusal) = bench.fill("lab", with_key).await;
    assert!(refusal.code == Code::RateLimited && refusal.why.contains("idempotency keys"), "{refusal}");
    assert!((3_100..3_300).contains(&accepted), "{accepted} keys of 126 bytes");
    bench.assert_shop_is_unharmed().await;

    assert_eq!(bench.are_known(&[first]).await, [false]);
    assert_eq!(bench.send("lab", "/200/0", 0, with_key(0)).await, Ok(first), "a key outlives its result");
    assert_eq!(bench.send("lab", "/200/0", 1, with_key(0)).await.unwrap_err().code, Code::Conflict);
    let without_key = bench.flood("lab", "/200/9", 9, 1).await;
    assert_eq!(bench.are_known(&without_key).await, [true]);

    // Each write deletes some expired rows.
    bench.keys.set_time(25 * 3_600_000);
    while bench.keys.state().reader().has_expired_entries(25 * 3_600_000) {
        bench.keys.write(&calls_store(), Vec::new()).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    assert!(bench.send("lab", "/200/0", 0, with_key(accepted)).await.is_ok(), "its keys have expired");
}

#[tokio::test(start_paused = true)]
async fn rows_of_version_7_count_against_their_namespace() {
    let bench = Bench::start_with(&*catalog_with(&FUNCTIONS).await, TOTAL / 4).await;
    let id = bench.send("lab", "/200/0", 0, CallOptions::default()).await.unwrap();
    let value = KnownRequest { id: id.to_string().into(), digest: vec![7; 32].into() }.encode();
    for key in 0..2_500 {
        let change = Change::Set { value: value.clone(), expires_ms: None };
        let row = Write::new(format!("k/{key:064}").parse().unwrap(), change);
        bench.keys.write(&calls_store(), vec![row]).await.unwrap();
    }

    sleep(Duration::from_secs(2)).await;
    assert_eq!(bench.send("lab", "/200/0", 0, with_key(1)).await.unwrap_err().code, Code::RateLimited);
    bench.assert_shop_is_unharmed().await;
}

#[tokio::test(start_paused = true)]
async fn large_bodies_are_deleted_with_their_calls() {
    let bench = Bench::start().await;
    let id = bench.flood("lab", "/200/70000", 0, 1).await[0];
    let body = bench.queue.find(id).await.unwrap().unwrap().ended().unwrap().answer.clone().unwrap().body;
    assert!(bench.queue.read_body(&body).await.is_ok());
    bench.flood("lab", "/200/20000", 0, 120).await;
    assert_eq!(bench.queue.read_body(&body).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test(start_paused = true)]
async fn replies_of_an_overfull_namespace_become_objects() {
    let bench = Bench::start().await;
    bench.keys.set_leading(false);
    let overfull = Write::new("f/lab".parse().unwrap(), Change::Set { value: "overfull".into(), expires_ms: None });
    bench.keys.write(&calls_store(), vec![overfull]).await.unwrap();
    for (namespace, is_object) in [("lab", true), ("shop", false)] {
        let response = Response::new(Body::whole(vec![7; 9_000]));
        let outcome = bench.queue.store_reply(InvocationId::new(), &namespace.parse().unwrap(), response, "n1").await;
        let crate::outcome::AttemptOutcome::Responded(answer) = outcome else { panic!("{outcome:?}") };
        assert_eq!(matches!(answer.body, StoredBody::Object(_)), is_object);
    }
}

#[tokio::test(start_paused = true)]
async fn the_usage_that_proposals_have_tracked_is_that_of_the_rows() {
    let bench = Bench::start().await;
    for number in 0..300 {
        let options = CallOptions { order_key: (number % 5 == 0).then(|| "a".to_owned()), ..with_key(number) };
        let path = ["/200/20000", "/400/9", "/500/0"][number % 3];
        bench.send(["lab", "lab2"][number % 2], path, number * 10, options).await.unwrap();
        sleep(Duration::from_millis(70)).await;
    }

    let tracked = bench.keys.state();
    let mut rebuilt = KeySpace::restore(tracked.revision, tracked.time_ms, tracked.reader().entries(), []);
    rebuilt.set_accounting(super::CALL_ACCOUNTING).unwrap();
    assert_eq!(tracked.accounts().collect::<Vec<_>>(), rebuilt.accounts().collect::<Vec<_>>());
    let charged: u64 = rebuilt.accounts().map(|(_, account)| account.total).sum();
    let stored = bench.keys.state().stored_bytes(None);
    assert!(charged.abs_diff(stored) < stored / 100, "{charged} of {stored} bytes");
}
