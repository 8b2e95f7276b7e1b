//! The rows of cluster version 7, as the released build 8bc6bc6 writes them. A cluster at that version must write the
//! same bytes, and every later one must read them. The files never change.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::Request;
use onrush_catalog::{Catalog, CatalogStore as _, Command, Proposal, fake::FakeStore};
use onrush_invoke::Body;
use onrush_kv::{Change, KeyValueStore as _, Write, fake::FakeKeyValueStore};
use onrush_types::{
    ArtifactRef, ClusterVersion, Digest, FunctionName, FunctionSpec, InvocationId, NodeId, RequestId, RuntimeKind,
    TriggerSpec,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

use crate::{
    CallOptions, CallQueue, Config, EventSink, NewCall, Scheduler, calls_store,
    changes::{end_writes, repeat_writes, start_writes},
    fake::{format_rows, parse_rows, queue},
    invariants::check_rows,
    record::{CallEnd, CallRecord, EndedCall, LargeBody, Lease, StoredBody, StoredResponse},
    rows::{QueueName, call_key},
};

const CALLS: &str = include_str!("golden/calls-7.rows");
const TRIGGERS: &str = include_str!("golden/triggers-7.rows");

fn mail() -> FunctionName {
    FunctionName::new("shop".parse().unwrap(), "mail".parse().unwrap())
}

fn id(number: u8) -> InvocationId {
    format!("0190163d-8694-739b-aea5-966c26f8ad{number:02x}").parse().unwrap()
}

/// The function `mail.shop` with the schedule `nightly`, in a cluster of this version.
async fn catalog(level: ClusterVersion) -> watch::Receiver<Arc<Catalog>> {
    let store = FakeStore::new();
    let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 });
    let schedule: TriggerSpec = serde_json::from_str(r#"{"schedule":{"every":"10s"}}"#).unwrap();
    let triggers = [("nightly".parse().unwrap(), schedule)].into_iter().collect();
    for command in
        [Command::PutFunction { name: mail(), spec, expected: None }, Command::SetTriggers { name: mail(), triggers }]
    {
        let proposal = Proposal { request: RequestId::new(), at_ms: 1_000, command };
        store.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
    }

    let mut catalog = Catalog::clone(&store.watch().borrow());
    catalog.cluster.as_mut().unwrap().level = Some(level);
    watch::channel(Arc::new(catalog)).1
}

fn new_call(id: InvocationId, options: CallOptions) -> NewCall {
    let request = Request::post("http://mail.shop/a?b").header("x-kind", "order").body(Body::from("body")).unwrap();
    NewCall { id, function: "mail.shop".parse().unwrap(), request, event: None, options }
}

fn with_key() -> CallOptions {
    CallOptions { idempotency_key: Some("order-7".to_owned()), ..CallOptions::default() }
}

fn stored_rows(keys: &FakeKeyValueStore, is_wanted: impl Fn(&str) -> bool) -> String {
    let state = keys.state();
    let rows = state
        .entries()
        .filter(|(key, _)| is_wanted(key.key.as_str()))
        .map(|(key, entry)| Write::new(key.key, Change::Set { value: entry.value, expires_ms: entry.expires_ms }));
    format_rows(&rows.collect::<Vec<_>>())
}

/// Accepts a call and starts its first attempt.
async fn start_call(queue: &CallQueue, id: InvocationId, options: CallOptions) -> (CallRecord, u64) {
    queue.accept(new_call(id, options)).await.unwrap();
    let stored = queue.parts.keys.get(&queue.store, &[call_key(id)], Default::default()).await.unwrap();
    let mut call = queue.find(id).await.unwrap().unwrap().record().clone();
    call.attempts = 1;
    call.lease = Some(Lease { node: NodeId(2), generation: 3 });
    let writes = start_writes(id, &call, stored[0].as_ref().unwrap().revision, QueueName::of(&call).row(0, id));
    (call, queue.parts.keys.write(&queue.store, writes).await.unwrap().revision)
}

#[tokio::test(start_paused = true)]
async fn a_cluster_of_version_7_writes_the_released_rows_of_calls() {
    let keys = Arc::new(FakeKeyValueStore::default());
    let queue = queue(Config::default(), &keys, catalog(ClusterVersion(7)).await);
    let delayed =
        CallOptions { order_key: Some("user".to_owned()), delay: Duration::from_secs(9), ..CallOptions::default() };
    queue.accept(new_call(id(1), delayed)).await.unwrap();
    start_call(&queue, id(2), CallOptions::default()).await;

    let (mut call, revision) = start_call(&queue, id(3), CallOptions::default()).await;
    call.add_note(2_000, "trap", false);
    let retry = CallRecord { lease: None, due_ms: 62_000, ..call };
    keys.write(&calls_store(), repeat_writes(id(3), &retry, revision)).await.unwrap();

    let large = StoredBody::Object(LargeBody { digest: Digest([9; 32]), size: 70_000 });
    for (id, options, end, status, body) in [
        (id(4), with_key(), CallEnd::Finished, 200, StoredBody::Inline("reply".into())),
        (id(5), CallOptions::default(), CallEnd::Permanent, 400, large),
    ] {
        let (call, revision) = start_call(&queue, id, options).await;
        let headers = vec![("content-type".to_owned(), Bytes::from_static(b"text/plain"))];
        let answer = Some(StoredResponse { status, headers, body, is_event_error: false, node: "n2".to_owned() });
        let ended =
            EndedCall { call: CallRecord { lease: None, ..call }, end, ended_ms: 3_000, answer, why: "w".into() };
        keys.write(&calls_store(), end_writes(id, &ended, revision, &queue.config.retention())).await.unwrap();
    }
    queue.set_paused(&mail(), true).await.unwrap();

    assert_eq!(stored_rows(&keys, |_| true), CALLS);
}

#[tokio::test(start_paused = true)]
async fn the_released_rows_of_calls_keep_their_meaning() {
    let keys = Arc::new(FakeKeyValueStore::default());
    keys.write(&calls_store(), parse_rows(CALLS)).await.unwrap();
    let queue = queue(Config::default(), &keys, catalog(ClusterVersion::NEWEST).await);
    assert_eq!(check_rows(&keys.state()), Ok(()));

    for (number, state) in (1..).zip(["waiting", "running", "waiting", "finished", "dead"]) {
        assert_eq!(queue.find(id(number)).await.unwrap().unwrap().state(), state);
    }
    let result = queue.find(id(4)).await.unwrap().unwrap();
    assert_eq!(result.ended().unwrap().answer.as_ref().unwrap().body, StoredBody::Inline("reply".into()));
    assert_eq!(queue.is_paused(&mail()).await, Ok(true));

    assert_eq!(queue.accept(new_call(id(9), with_key())).await, Ok(id(4)), "the key stands for its first call");
    let mut other = new_call(id(9), with_key());
    *other.request.body_mut() = Body::from("other");
    assert_eq!(queue.accept(other).await.unwrap_err().code, onrush_types::Code::Conflict);
}

/// Replaces the ids of calls, which are random, in keys and in the hexadecimal values.
fn with_fixed_id(rows: &str, random: InvocationId) -> String {
    let hex = |id: InvocationId| id.to_string().bytes().map(|byte| format!("{byte:02x}")).collect::<String>();
    rows.replace(&random.to_string(), &id(6).to_string()).replace(&hex(random), &hex(id(6)))
}

#[tokio::test(start_paused = true)]
async fn a_cluster_of_version_7_writes_the_released_rows_of_triggers() {
    let keys = Arc::new(FakeKeyValueStore::default());
    let catalog = catalog(ClusterVersion(7)).await;
    let queue = queue(Config::default(), &keys, catalog.clone());
    tokio::spawn(Scheduler::new(Arc::clone(&queue), keys.clone()).run(CancellationToken::new()));
    sleep(Duration::from_secs(15)).await;
    let last_call = queue.triggers(None).await.unwrap()[0].last_call.unwrap();
    let schedule = with_fixed_id(&stored_rows(&keys, |key| key.starts_with("g/")), last_call);

    let sinks = EventSink::find_all(&queue, &catalog.borrow(), &mail().namespace, |_| true);
    sinks[0].announce("details".into()).await.unwrap();
    let announced = stored_rows(&keys, |key| key.starts_with("v/"));
    let random = announced.split(['/', ' ']).nth(3).unwrap().parse().unwrap();

    assert_eq!(schedule + &with_fixed_id(&announced, random), TRIGGERS);
}

#[tokio::test(start_paused = true)]
async fn the_released_rows_of_triggers_keep_their_meaning() {
    let keys = Arc::new(FakeKeyValueStore::default());
    keys.write(&calls_store(), parse_rows(TRIGGERS)).await.unwrap();
    let catalog = catalog(ClusterVersion::NEWEST).await;
    let queue = queue(Config::default(), &keys, catalog.clone());

    let schedule = queue.triggers(None).await.unwrap().remove(0);
    assert_eq!((schedule.last_ms, schedule.next_ms, schedule.last_call), (Some(11_000), Some(21_000), Some(id(6))));
    let sinks = EventSink::find_all(&queue, &catalog.borrow(), &mail().namespace, |_| true);
    let announced = sinks[0].announcements().await.unwrap().remove(0);
    assert_eq!((announced.announced_ms, announced.details), (16_000, "details".into()));
}
