//! Refusals of clients that accept only server-sent events.

use http_body_util::Full;
use onrush_invoke::InvokeError;
use onrush_types::Code;
use serde_json::json;

use super::harness::start_gateway;
use crate::Config;

#[tokio::test]
async fn an_event_source_is_asked_to_reconnect_after_a_temporary_refusal() {
    let busy = |_| async { Err(InvokeError::refused(Code::Overloaded, "all workers are busy")) };
    let gateway = start_gateway(Config::default(), busy).await;
    let get = |path| gateway.request("GET", path).header("accept", "text/event-stream").body(Full::default()).unwrap();

    let refusal = gateway.send(get("/function/hello")).await;
    assert_eq!((refusal.status.as_u16(), refusal.header("content-type")), (200, "text/event-stream"));
    assert!(refusal.body.starts_with(b": refused with 503\nretry: "), "{:?}", refusal.body);
    gateway.call_records.wait_for("status", json!(503)).await;

    assert_eq!(gateway.send(get("/function/missing")).await.status, 404);
    assert_eq!(gateway.get("/function/hello").await.status, 503);
}
