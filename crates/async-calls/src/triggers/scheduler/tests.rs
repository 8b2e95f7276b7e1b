//! Schedules over fake stores, with several nodes that believe they are the leader. Time is paused, so hours pass
//! instantly.

mod clock_errors;

use std::{
    future::pending,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};

use async_trait::async_trait;
use onrush_catalog::{CatalogStore as _, Command, Proposal, fake::FakeStore};
use onrush_kv::{Consistency, KeySpace, KeyValueStore as _, fake::FakeKeyValueStore};
use onrush_types::{ArtifactRef, Code, Digest, FunctionName, FunctionSpec, Label, RequestId, RuntimeKind, TriggerSpec};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::*;
use crate::{
    Config,
    fake::{FakeClock, catalog_with, queue_with_clock},
    record::StoredRequest,
    rows::request_key,
};

/// The fake clock starts at this time.
const START_MS: u64 = 1_000;

/// A replica that is always one read behind the latest writes.
struct LaggingReplica {
    keys: Arc<FakeKeyValueStore>,
    seen: Mutex<Arc<KeySpace>>,
    is_leading: AtomicBool,
}

#[async_trait]
impl StoreReplica for LaggingReplica {
    fn leading_state(&self) -> Option<Arc<KeySpace>> {
        let older = std::mem::replace(&mut *self.seen.lock(), self.keys.state());
        self.is_leading.load(SeqCst).then_some(older)
    }

    async fn wait_for_change(&self, _: u64) -> u64 {
        pending().await
    }
}

struct Bench {
    keys: Arc<FakeKeyValueStore>,
    catalog: Arc<FakeStore>,
    queue: Arc<CallQueue>,
}

fn label(text: &str) -> Label {
    text.parse().unwrap()
}

fn report() -> FunctionName {
    FunctionName::new(label("default"), label("report"))
}

impl Bench {
    /// A function with one schedule, `nightly`.
    async fn new(schedule: Value) -> Self {
        Self::with_clock(schedule, FakeClock::default()).await
    }

    async fn with_clock(schedule: Value, clock: FakeClock) -> Self {
        let keys = Arc::new(FakeKeyValueStore::default());
        let catalog = catalog_with(&[]).await;
        let queue = queue_with_clock(Config::default(), &keys, catalog.watch(), clock);
        let bench = Self { keys, catalog, queue };
        let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 });
        bench.commit(Command::PutFunction { name: report(), spec, expected: None }).await;
        bench.set(Some(schedule)).await;
        bench
    }

    async fn commit(&self, command: Command) {
        let proposal = Proposal { request: RequestId::new(), at_ms: self.queue.deps.clock.now_ms(), command };
        self.catalog.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
    }

    async fn set(&self, schedule: Option<Value>) {
        let read = |schedule| serde_json::from_value::<TriggerSpec>(json!({ "schedule": schedule })).unwrap();
        let triggers = schedule.map(|schedule| (label("nightly"), read(schedule))).into_iter().collect();
        self.commit(Command::SetTriggers { name: report(), triggers }).await;
    }

    /// Another node.
    fn start_node(&self, is_leading: bool) -> Arc<LaggingReplica> {
        let replica = Arc::new(LaggingReplica {
            keys: Arc::clone(&self.keys),
            seen: Mutex::new(self.keys.state()),
            is_leading: is_leading.into(),
        });
        let scheduler = Scheduler::new(Arc::clone(&self.queue), replica.clone());
        tokio::spawn(scheduler.run(CancellationToken::new()));
        replica
    }

    /// The times for which all accepted calls were scheduled, in seconds after the start.
    async fn ticks(&self) -> Vec<u64> {
        let (calls, has_more) = self.queue.list(None, 0).await.unwrap();
        assert!(!has_more);
        let keys: Vec<_> = calls.iter().map(|(id, _)| request_key(*id)).collect();
        let requests = self.keys.get(&self.queue.store, &keys, Consistency::Fresh).await.unwrap();
        let tick = |entry: Option<onrush_kv::Entry>| {
            let request = StoredRequest::decode(&entry.unwrap().value).unwrap();
            let time = request.headers.iter().find(|(name, _)| name == "x-onrush-scheduled").unwrap().1.clone();
            let time = humantime::parse_rfc3339(std::str::from_utf8(&time).unwrap()).unwrap();
            time.duration_since(std::time::UNIX_EPOCH).unwrap().as_secs() - START_MS / 1_000
        };
        let mut ticks: Vec<_> = requests.into_iter().map(tick).collect();
        ticks.sort_unstable();
        ticks
    }
}

#[tokio::test(start_paused = true)]
async fn each_tick_fires_once_over_changes_of_the_leader() {
    let bench = Bench::new(json!({ "cron": "* * * * * *" })).await;
    let nodes = [true, false, false].map(|is_leading| bench.start_node(is_leading));

    for step in 0..200_u64 {
        // Sometimes none leads, and sometimes several believe that they do.
        for (number, node) in (0..).zip(&nodes) {
            node.is_leading.store((step * 7 + number * 5) % 11 < 4, SeqCst);
        }
        sleep(Duration::from_millis(130 + step * 37 % 900)).await;
    }

    let [first, ..] = &nodes;
    first.is_leading.store(true, SeqCst);
    sleep(Duration::from_secs(5)).await;
    let ticks = bench.ticks().await;
    assert!(ticks.len() > 100, "{ticks:?}");
    assert_eq!(ticks, (1..=ticks.len() as u64).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_removed_schedule_ends_and_leaves_nothing_behind() {
    let bench = Bench::new(json!({ "every": "10s" })).await;
    bench.start_node(true);
    sleep(Duration::from_secs(25)).await;
    assert_eq!(bench.ticks().await, [10, 20]);
    bench.set(None).await;
    sleep(Duration::from_secs(25)).await;
    assert_eq!(bench.ticks().await, [10, 20]);
    let store = crate::calls_store();
    let state = bench.keys.state();
    let view = CallsView { state: state.reader(), store: &store, now_ms: 0 };
    assert_eq!(view.entries(&schedule_prefix(None)).count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_is_paused_resumed_run_and_listed() {
    let bench = Bench::new(json!({ "every": "10s" })).await;
    let (namespace, name) = (label("default"), label("nightly"));
    bench.queue.set_schedule_paused(&namespace, &name, true).await.unwrap();
    bench.start_node(true);
    sleep(Duration::from_secs(35)).await;
    assert!(bench.ticks().await.is_empty());
    let listed = bench.queue.triggers(None).await.unwrap().remove(0);
    assert!(listed.is_paused && listed.next_ms.is_none() && listed.last_call.is_none(), "{listed:?}");

    bench.queue.set_schedule_paused(&namespace, &name, false).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(bench.ticks().await, [40]);
    let listed = bench.queue.triggers(Some(&namespace)).await.unwrap().remove(0);
    assert_eq!((listed.last_ms, listed.next_ms), (Some(START_MS + 40_000), Some(START_MS + 50_000)));
    assert_eq!((listed.last_state, listed.function), (Some("waiting"), report()));

    let id = bench.queue.run_schedule(&namespace, &name).await.unwrap();
    assert!(bench.queue.find(id).await.unwrap().is_some());
    assert_eq!(bench.queue.run_schedule(&namespace, &label("other")).await.unwrap_err().code, Code::NotFound);
    assert!(bench.queue.triggers(Some(&label("shop"))).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_ticks_are_late_and_not_lost() {
    let bench = Bench::new(json!({ "every": "1s" })).await;
    bench.start_node(true);
    sleep(Duration::from_millis(2_500)).await;
    bench.keys.set_down(true);
    sleep(Duration::from_secs(20)).await;
    bench.keys.set_down(false);
    sleep(Duration::from_secs(20)).await;
    let ticks = bench.ticks().await;
    assert!(ticks.len() > 35, "{ticks:?}");
    assert_eq!(ticks, (1..=ticks.len() as u64).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn a_time_that_other_rules_have_stored_does_not_double_a_run() {
    let bench = Bench::new(json!({ "cron": "10 * * * *" })).await;
    let definition = bench.catalog.watch().borrow().revision.0;
    let state = ScheduleState { definition, next_ms: Some(5 * 60_000), ..ScheduleState::default() };
    let change = Change::Set { value: Stored::encode(&state), expires_ms: None };
    let stored = Write::new(schedule_key(&label("default"), &label("nightly")), change);
    bench.keys.write(&bench.queue.store, vec![stored]).await.unwrap();
    bench.start_node(true);
    sleep(Duration::from_mins(11)).await;
    assert_eq!(bench.ticks().await, [599]);
}

#[tokio::test(start_paused = true)]
async fn a_run_on_request_and_a_tick_do_not_overlap_if_the_schedule_skips() {
    let bench = Bench::new(json!({ "every": "10s", "overlap": "skip" })).await;
    let run = async || bench.queue.run_schedule(&label("default"), &label("nightly")).await;
    let first = run().await.unwrap();
    bench.start_node(true);
    sleep(Duration::from_secs(15)).await;
    let refusal = run().await.unwrap_err();
    assert!(refusal.code == Code::Conflict && refusal.why.contains(&first.to_string()), "{refusal}");
    assert_eq!(bench.ticks().await, [0]);

    bench.queue.cancel(first).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(run().await.unwrap_err().code, Code::Conflict);
    assert_eq!(bench.ticks().await, [20]);
}

#[tokio::test(start_paused = true)]
async fn runs_on_request_queue_between_the_ticks() {
    let bench = Bench::new(json!({ "every": "10s", "overlap": "queue" })).await;
    bench.start_node(true);
    for pause in [0, 15, 0, 0, 10] {
        sleep(Duration::from_secs(pause)).await;
        bench.queue.run_schedule(&label("default"), &label("nightly")).await.unwrap();
    }
    let orders: Vec<_> =
        bench.queue.list(None, 0).await.unwrap().0.into_iter().map(|(_, call)| call.order.unwrap()).collect();
    assert!(orders.iter().all(|order| order.key == orders[0].key));
    let mut tickets: Vec<_> = orders.iter().map(|order| order.ticket).collect();
    tickets.sort_unstable();
    assert_eq!(tickets, [1, 11_000, 11_001, 11_002, 11_003, 21_000, 21_001]);
}
