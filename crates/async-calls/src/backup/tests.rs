//! A restored queue over fake stores. Time is paused, so hours pass instantly.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use async_trait::async_trait;
use onrush_catalog::{CatalogStore as _, Command, Proposal, fake::FakeStore};
use onrush_invoke::{Body, fake::FakeInvoke};
use onrush_kv::{KeyValueStore as _, fake::FakeKeyValueStore};
use onrush_types::{
    ArtifactRef, ClusterView, Digest, FunctionName, FunctionSpec, NodeId, RequestId, RuntimeKind, TriggerSpec,
};
use serde_json::{Value, json};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::{
    CallOptions, Config, Dispatcher, EventFollower, EventSink, EventSource, NewCall, Scheduler,
    changes::start_writes,
    fake::{queue, view_of_nodes},
    invariants::check_rows,
    record::Lease,
    restart_schedules,
    rows::QueueName,
};

const MINUTE: Duration = Duration::from_mins(1);

struct Bench {
    keys: Arc<FakeKeyValueStore>,
    catalog: Arc<FakeStore>,
    queue: Arc<CallQueue>,
    invoke: Arc<FakeInvoke>,
    nodes: watch::Sender<Arc<ClusterView>>,
}

fn mail() -> FunctionName {
    FunctionName::new("default".parse().unwrap(), "mail".parse().unwrap())
}

impl Bench {
    /// The function `mail`. Its calls do not run before [`Self::restore`].
    async fn new() -> Self {
        let keys = Arc::new(FakeKeyValueStore::default());
        let catalog = FakeStore::new();
        let queue = queue(Config::default(), &keys, catalog.watch());
        let nodes = watch::Sender::new(Arc::new(view_of_nodes(&[(1, 1, true)])));
        let bench = Self { keys, catalog, queue, invoke: FakeInvoke::new(), nodes };
        let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 });
        bench.commit(Command::PutFunction { name: mail(), spec, expected: None }).await;
        bench
    }

    async fn commit(&self, command: Command) {
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
        self.catalog.commit(proposal, MINUTE).await.unwrap().accepted().unwrap();
    }

    async fn set_trigger(&self, source: TriggerSource) {
        let triggers = [("nightly".parse().unwrap(), TriggerSpec::new(source))].into_iter().collect();
        self.commit(Command::SetTriggers { name: mail(), triggers }).await;
    }

    async fn set_schedule(&self, schedule: Value) {
        self.set_trigger(TriggerSource::Schedule(serde_json::from_value(schedule).unwrap())).await;
    }

    fn start_scheduler(&self) {
        tokio::spawn(Scheduler::new(Arc::clone(&self.queue), self.keys.clone()).run(CancellationToken::new()));
    }

    async fn accept(&self, order_key: Option<&str>) -> InvocationId {
        let request = http::Request::post("http://mail/").body(Body::from("text")).unwrap();
        let options = CallOptions { order_key: order_key.map(str::to_owned), ..CallOptions::default() };
        let call =
            NewCall { id: InvocationId::new(), function: "mail".parse().unwrap(), request, event: None, options };
        self.queue.accept(call).await.unwrap()
    }

    /// Starts an attempt on a node that the restored cluster does not have.
    async fn start_elsewhere(&self, id: InvocationId) {
        let state = self.keys.state();
        let view = CallsView { state: state.reader(), store: &self.queue.store, now_ms: 0 };
        let (mut call, revision) = view.read::<CallRecord>(&call_key(id)).unwrap().unwrap();
        call.attempts = 1;
        call.lease = Some(Lease { node: NodeId(9), generation: 1 });
        let row = QueueName::of(&call).row(call.due_ms, id);
        self.keys.write(&self.queue.store, start_writes(id, &call, revision, row)).await.unwrap();
    }

    /// Changes the rows as a restore does, and starts the dispatcher.
    async fn restore(&self) -> HeldWork {
        let catalog = self.catalog.watch().borrow().clone();
        let state = self.keys.state();
        let store = crate::calls_store();
        let (writes, held) = hold_calls(state.reader(), &store, &catalog);
        let mut writes: Vec<_> = writes.collect();
        writes.extend(restart_schedules(state.reader(), &catalog, self.queue.deps.clock.now_ms()));
        self.keys.write(&self.queue.store, writes).await.unwrap();

        let queue = Arc::clone(&self.queue);
        let dispatcher = Dispatcher::new(queue, self.invoke.clone(), self.keys.clone(), self.nodes.subscribe());
        tokio::spawn(dispatcher.run(CancellationToken::new()));
        held
    }

    /// The calls that have run after some more time, in order.
    async fn calls_after(&self, time: Duration) -> Vec<InvocationId> {
        sleep(time).await;
        assert_eq!(check_rows(&self.keys.state()), Ok(()));
        self.invoke.seen().await.into_iter().map(|seen| seen.0).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn restored_calls_wait_for_their_release_while_new_ones_run() {
    let bench = Bench::new().await;
    let waiting = bench.accept(None).await;
    let running = bench.accept(None).await;
    let cancelled = bench.accept(None).await;
    bench.start_elsewhere(running).await;
    assert_eq!(bench.restore().await.calls, 3);

    let new = bench.accept(None).await;
    bench.queue.cancel(cancelled).await.unwrap();
    assert_eq!(bench.calls_after(10 * MINUTE).await, [new]);
    assert_eq!(bench.queue.count_held(9).await.unwrap(), HeldWork { calls: 2, ..HeldWork::default() });

    assert_eq!(bench.queue.release_held(9).await.unwrap(), HeldWork { calls: 2, ..HeldWork::default() });
    assert_eq!(bench.calls_after(10 * MINUTE).await, [new, waiting, running]);
    assert!(bench.queue.release_held(9).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_new_call_neither_starts_nor_overtakes_the_held_calls_of_its_order() {
    let bench = Bench::new().await;
    let first = bench.accept(Some("a")).await;
    let second = bench.accept(Some("a")).await;
    bench.restore().await;
    let third = bench.accept(Some("a")).await;
    let other = bench.accept(Some("b")).await;
    assert_eq!(bench.calls_after(MINUTE).await, [other]);

    bench.queue.release_held(9).await.unwrap();
    assert_eq!(bench.calls_after(MINUTE).await, [other, first, second, third]);
}

#[tokio::test(start_paused = true)]
async fn many_calls_are_released_by_several_requests() {
    let bench = Bench::new().await;
    for _ in 0..=PAGE {
        bench.accept(None).await;
    }
    bench.restore().await;
    assert_eq!(bench.queue.count_held(1_000).await.unwrap().calls, PAGE as u64 + 1);
    assert!(bench.queue.count_held(1).await.unwrap().has_more);

    let first = bench.queue.release_held(2).await.unwrap();
    assert_eq!((first.calls, first.has_more), (PAGE as u64, true));
    assert_eq!(bench.queue.release_held(2).await.unwrap(), HeldWork { calls: 1, ..HeldWork::default() });
    assert_eq!(bench.calls_after(MINUTE).await.len(), PAGE + 1);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_continues_although_its_last_call_is_held() {
    for overlap in ["skip", "queue"] {
        let bench = Bench::new().await;
        bench.set_schedule(json!({ "every": "1m", "overlap": overlap })).await;
        bench.start_scheduler();
        sleep(MINUTE + MINUTE / 2).await;
        assert_eq!(bench.restore().await.calls, 1, "{overlap}");
        assert_eq!(bench.calls_after(2 * MINUTE).await.len(), 2, "{overlap}");

        bench.queue.release_held(9).await.unwrap();
        assert_eq!(bench.calls_after(MINUTE).await.len(), 4, "{overlap}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_schedule_without_a_state_in_the_backup_repeats_no_tick() {
    let bench = Bench::new().await;
    bench.set_schedule(json!({ "every": "1m", "missed": "all" })).await;
    sleep(10 * MINUTE + MINUTE / 2).await;
    bench.restore().await;
    bench.start_scheduler();
    assert_eq!(bench.calls_after(MINUTE).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_schedule_whose_state_is_newer_than_the_catalog_continues() {
    let newer = Bench::new().await;
    newer.set_schedule(json!({ "every": "2m" })).await;
    newer.set_schedule(json!({ "every": "1h" })).await;
    newer.start_scheduler();
    sleep(MINUTE / 2).await;

    let bench = Bench::new().await;
    bench.set_schedule(json!({ "every": "2m" })).await;
    let rows = newer.keys.state();
    let rows = rows.reader().entries().map(|(key, entry)| set(key.key, entry.value));
    bench.keys.write(&bench.queue.store, rows.collect()).await.unwrap();
    bench.restore().await;
    bench.start_scheduler();
    assert_eq!(bench.calls_after(3 * MINUTE).await.len(), 1);
}

#[derive(Default)]
struct CountingSource(AtomicUsize);

#[async_trait]
impl EventSource for CountingSource {
    fn provides(&self, _: &TriggerSource) -> bool {
        true
    }

    async fn follow(&self, _: &EventSink) -> onrush_types::CodedError {
        self.0.fetch_add(1, SeqCst);
        pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_trigger_takes_no_messages_before_its_release() {
    let bench = Bench::new().await;
    bench.set_trigger(TriggerSource::Nats(serde_json::from_value(json!({ "stream": "orders" })).unwrap())).await;
    assert_eq!(bench.restore().await.triggers, 1);
    let source = Arc::new(CountingSource::default());
    let follower = EventFollower::new(Arc::clone(&bench.queue), bench.keys.clone(), vec![source.clone()]);
    tokio::spawn(follower.run(CancellationToken::new()));
    sleep(MINUTE).await;
    assert_eq!(source.0.load(SeqCst), 0);
    assert_eq!(bench.queue.triggers(None).await.unwrap()[0].state, crate::TriggerState::Held);

    assert_eq!(bench.queue.release_held(9).await.unwrap().triggers, 1);
    sleep(MINUTE).await;
    assert_eq!(source.0.load(SeqCst), 1);
}
