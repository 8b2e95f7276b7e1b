use serde_json::{Value, json};

use super::*;
use crate::triggers::bench::TriggerBench;

fn nats() -> Value {
    json!({ "nats": { "stream": "ORDERS" } })
}

/// The first message of the stream that was created at this time.
fn message(created: u64, body: &'static str) -> Event {
    Event { id: Some(format!("ORDERS 1 {created}")), ignores_changes: true, body: body.into(), ..Event::default() }
}

fn delivery(body: &'static str) -> Event {
    Event { id: Some("ORDERS 1".to_owned()), body: body.into(), ..Event::default() }
}

async fn accept(bench: &TriggerBench, event: Event) -> InvocationId {
    bench.sink().accept(InvocationId::new(), event).await.unwrap()
}

#[tokio::test]
async fn each_message_has_one_call_although_its_stream_was_created_again() {
    let bench = TriggerBench::new(nats()).await;
    for (created, body) in [(1, "same"), (2, "same"), (3, "other")] {
        let first = accept(&bench, message(created, body)).await;
        assert_eq!(accept(&bench, message(created, body)).await, first);
        assert_eq!(bench.count_calls().await as u64, created, "{body}");
    }
}

#[tokio::test]
async fn an_id_with_another_body_is_refused_in_the_words_of_senders() {
    let bench = TriggerBench::new(json!({ "webhook": { "secret": "key" } })).await;
    accept(&bench, delivery("a")).await;
    let refusal = bench.sink().accept(InvocationId::new(), delivery("b")).await.unwrap_err();
    assert!(refusal.code == Code::Conflict && refusal.why.contains("an earlier delivery"), "{refusal}");
}

#[tokio::test]
async fn the_query_of_a_sender_follows_that_of_the_trigger_and_replaces_nothing() {
    for (path, query, expected) in [
        ("/in", "a=1&b=%20&a=2", "/in?a=1&b=%20&a=2"),
        ("/in?env=live", "a=1", "/in?env=live&a=1"),
        ("/in?env=live", "env=test&%65nv=test&&a", "/in?env=live&a"),
        ("/in", "", "/in"),
    ] {
        let bench = TriggerBench::new(json!({ "webhook": { "secret": "key" }, "path": path })).await;
        let id = accept(&bench, Event { query: Some(query.to_owned()), ..Event::default() }).await;
        assert_eq!(bench.request(id).await.uri, format!("http://mail.default{expected}"));
    }
}

#[tokio::test]
async fn an_event_keeps_its_depth_even_beyond_the_end_of_its_chain() {
    let bench = TriggerBench::new(nats()).await;
    let id = accept(&bench, Event { depth: 16, ..Event::default() }).await;
    assert_eq!(bench.queue.find(id).await.unwrap().unwrap().record().depth, 16);
}
