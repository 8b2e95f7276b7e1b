//! Asynchronous calls, by the name of a function and by routes.

use std::{sync::Arc, time::Duration};

use http_body_util::Full;
use onrush_async_calls::{
    Dispatcher,
    fake::{spawn_dispatcher, view_of_nodes},
};
use onrush_invoke::{Invoke, InvokeError};
use onrush_trust::Authenticator;
use onrush_types::{ClusterView, Code};
use serde_json::json;
use tokio::sync::watch;

use super::harness::{TestGateway, TestResponse, echo, start_gateway, start_private_gateway};
use crate::Config;

/// Runs the accepted calls with the gateway's function, as long as the result is kept.
pub(super) fn run_calls(gateway: &TestGateway) -> watch::Sender<Arc<ClusterView>> {
    let nodes = watch::Sender::new(Arc::new(view_of_nodes(&[(1, 1, true)])));
    let queue = gateway.queue.clone().unwrap();
    let invoke = Arc::clone(&gateway.function) as Arc<dyn Invoke>;
    let dispatcher = Dispatcher::new(queue, invoke, gateway.keys.clone(), nodes.subscribe());
    spawn_dispatcher(dispatcher);
    nodes
}

async fn send_preferring(gateway: &TestGateway, path: &str, preference: &str) -> TestResponse {
    let request = gateway.request("POST", path).header("prefer", preference);
    gateway.send(request.body(Full::from("hi")).unwrap()).await
}

#[tokio::test]
async fn a_call_has_an_id_by_which_its_reply_is_found() {
    let gateway = start_gateway(Config::default(), echo).await;
    let accepted = gateway.post("/async-function/hello/a/b?c=d", "hi").await;
    assert_eq!(accepted.status, 202);
    let id = accepted.header("x-call-id");
    assert_eq!((accepted.header("x-onrush-invocation"), accepted.header("x-start-time").len()), (id, 19));
    let location = accepted.header("location");
    let pending = gateway.get(location).await;
    assert_eq!((pending.status.as_u16(), pending.header("x-onrush-call-state")), (202, "waiting"));
    let _nodes = run_calls(&gateway);
    let queue = gateway.queue.clone().unwrap();
    queue.wait_for_end(id.parse().unwrap(), Duration::from_secs(30)).await.unwrap();
    let reply = gateway.get(location).await;
    assert_eq!((reply.status.as_u16(), &reply.body[..]), (200, &b"hi"[..]));
    assert_eq!((reply.header("x-onrush-call-state"), reply.header("x-onrush-node")), ("finished", "worker-7"));
    let call = gateway.take_last_call();
    assert_eq!(call.parts.uri.path_and_query().unwrap(), "/a/b?c=d");
    assert_eq!(call.parts.headers["x-call-id"], id);
}

#[tokio::test]
async fn a_call_can_be_cancelled_before_it_runs() {
    let gateway = start_gateway(Config::default(), echo).await;
    let location = gateway.post("/async-function/hello", "").await.header("location").to_owned();
    for _ in 0..2 {
        let cancel = gateway.request("DELETE", &location).body(Full::default()).unwrap();
        assert_eq!(gateway.send(cancel).await.status, 202);
    }
    let cancelled = gateway.get(&location).await;
    assert_eq!((cancelled.status.as_u16(), cancelled.header("x-onrush-call-state")), (409, "cancelled"));
}

#[tokio::test]
async fn what_cannot_be_accepted_is_refused_with_the_reason() {
    let gateway = start_gateway(Config::default(), echo).await;
    for (path, status) in [("/async-function/gone", 404), ("/async-function/hello@9", 404), ("/async-function/A!", 400)]
    {
        assert_eq!(gateway.post(path, "").await.status, status, "{path}");
    }
    let unknown = "/async-function/0190163d-8694-739b-aea5-966c26f8ad91";
    for (path, status) in [(unknown, 404), ("/async-function/hello", 400)] {
        assert_eq!(gateway.get(path).await.status, status, "{path}");
    }
    let late = gateway.request("POST", "/async-function/hello").header("x-onrush-delay", "soon");
    let refused = gateway.send(late.body(Full::default()).unwrap()).await;
    assert!(refused.status == 400 && refused.json()["message"].as_str().unwrap().starts_with("x-onrush-delay"));
    gateway.keys.set_down(true);
    let refused = gateway.post("/async-function/hello", "").await;
    assert_eq!((refused.status.as_u16(), refused.header("retry-after")), (503, "1"));
}

#[tokio::test]
async fn a_private_cluster_asks_for_a_token() {
    let authenticator = Arc::new(Authenticator::new(None));
    let gateway = start_private_gateway(Some(authenticator), Config::default(), echo).await;
    assert_eq!(gateway.post("/async-function/hello", "").await.status, 401);
    let refused = gateway.get("/async-function/0190163d-8694-739b-aea5-966c26f8ad91").await;
    assert!(refused.status == 401 && refused.header("www-authenticate").starts_with("Bearer"));
}

#[tokio::test]
async fn clients_of_a_route_can_prefer_an_answer_before_the_end() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.set_route("usual", json!({ "path": "/usual", "function": "hello" })).await;
    let route = json!({ "path": "/mail", "function": "hello", "filters": [{ "use": "async" }] });
    gateway.set_route("mail", route).await;
    assert_eq!(send_preferring(&gateway, "/usual", "respond-async").await.status, 200);
    assert_eq!(gateway.post("/mail", "hi").await.status, 200);
    let accepted = send_preferring(&gateway, "/mail", "respond-async").await;
    assert_eq!((accepted.status.as_u16(), accepted.header("preference-applied")), (202, "respond-async"));
    assert!(accepted.header("location").ends_with(accepted.header("x-call-id")));
    let _nodes = run_calls(&gateway);
    let reply = send_preferring(&gateway, "/mail", "respond-async, wait=30").await;
    assert_eq!((reply.status.as_u16(), &reply.body[..]), (200, &b"hi"[..]));
}

#[tokio::test]
async fn a_route_can_queue_only_what_the_cluster_would_refuse() {
    let busy = |_| async { Err(InvokeError::refused(Code::Overloaded, "all workers are busy")) };
    let gateway = start_gateway(Config::default(), busy).await;
    let filters = json!([{ "use": "async", "overflow": "queue" }]);
    gateway.set_route("mail", json!({ "path": "/mail", "function": "hello", "filters": filters })).await;
    assert_eq!(gateway.post("/mail", "hi").await.status, 503);
    assert_eq!(send_preferring(&gateway, "/mail", "respond-async").await.status, 202);
    let idle = start_gateway(Config::default(), echo).await;
    idle.set_route("mail", json!({ "path": "/mail", "function": "hello", "filters": filters })).await;
    assert_eq!(send_preferring(&idle, "/mail", "respond-async").await.status, 200);
}

#[tokio::test]
async fn a_call_is_stored_only_with_the_right_checksum() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.set_route("mail", json!({ "path": "/mail", "function": "hello", "filters": [{ "use": "async" }] })).await;
    for path in ["/mail", "/async-function/hello"] {
        for (body, status) in [("123456780", 400), ("123456789", 202)] {
            let request = gateway.request("POST", path).header("prefer", "respond-async");
            let request = request.header("x-amz-checksum-crc32", "y/Q5Jg==").body(Full::from(body));
            assert_eq!(gateway.send(request.unwrap()).await.status, status, "{path} {body}");
        }
    }
}
