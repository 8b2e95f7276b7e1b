//! The rows of cluster version 7, as the released build 8bc6bc6 writes them. Every later build must read them. The
//! files never change.

use std::{sync::Arc, time::Duration};

use http::Request;
use onrush_catalog::{Catalog, CatalogStore as _, Command, Proposal, fake::FakeStore};
use onrush_invoke::Body;
use onrush_kv::{KeyValueStore as _, fake::FakeKeyValueStore};
use onrush_types::{
    ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, RequestId, RuntimeKind, TriggerSpec,
};
use tokio::sync::watch;

use crate::{
    CallOptions, Config, EventSink, NewCall, calls_store,
    fake::{parse_rows, queue},
    invariants::check_rows,
    record::StoredBody,
};

const CALLS: &str = include_str!("golden/calls-7.rows");
const TRIGGERS: &str = include_str!("golden/triggers-7.rows");

fn mail() -> FunctionName {
    FunctionName::new("shop".parse().unwrap(), "mail".parse().unwrap())
}

fn id(number: u8) -> InvocationId {
    format!("0190163d-8694-739b-aea5-966c26f8ad{number:02x}").parse().unwrap()
}

/// The function `mail.shop` with the schedule `nightly`.
async fn catalog() -> watch::Receiver<Arc<Catalog>> {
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

    store.watch()
}

fn new_call(id: InvocationId, options: CallOptions) -> NewCall {
    let request = Request::post("http://mail.shop/a?b").header("x-kind", "order").body(Body::from("body")).unwrap();
    NewCall { id, function: "mail.shop".parse().unwrap(), request, event: None, options }
}

fn with_key() -> CallOptions {
    CallOptions { idempotency_key: Some("order-7".to_owned()), ..CallOptions::default() }
}

#[tokio::test(start_paused = true)]
async fn the_released_rows_of_calls_keep_their_meaning() {
    let keys = Arc::new(FakeKeyValueStore::default());
    keys.write(&calls_store(), parse_rows(CALLS)).await.unwrap();
    let queue = queue(Config::default(), &keys, catalog().await);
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

#[tokio::test(start_paused = true)]
async fn the_released_rows_of_triggers_keep_their_meaning() {
    let keys = Arc::new(FakeKeyValueStore::default());
    keys.write(&calls_store(), parse_rows(TRIGGERS)).await.unwrap();
    let catalog = catalog().await;
    let queue = queue(Config::default(), &keys, catalog.clone());

    let schedule = queue.triggers(None).await.unwrap().remove(0);
    assert_eq!((schedule.last_ms, schedule.next_ms, schedule.last_call), (Some(11_000), Some(21_000), Some(id(6))));
    let sinks = EventSink::find_all(&queue, &catalog.borrow(), &mail().namespace, |_| true);
    let announced = sinks[0].announcements().await.unwrap().remove(0);
    assert_eq!((announced.announced_ms, announced.details), (16_000, "details".into()));
}
