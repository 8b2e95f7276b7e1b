use std::{sync::Arc, time::Duration};

use axum::body::Body;
use http::{Request, Response};
use onrush_async_calls::{
    Dispatcher,
    fake::{spawn_dispatcher, view_of_nodes},
};
use onrush_catalog::Command;
use onrush_invoke::{Invoke, InvokeError, headers::INVOCATION};
use onrush_types::{ArtifactRef, ClusterView, Code, Digest, FunctionName, FunctionSpec, RuntimeKind};
use serde_json::{Value, json};
use tokio::sync::watch;
use tower::ServiceExt as _;

use crate::testing::{Bench, ask, bench, commit, private_bench, token};

async fn deploy(bench: &Bench, name: &str) {
    let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
    let mut spec = FunctionSpec::new(RuntimeKind::Wasm, artifact);
    spec.async_policy.retries = Some(0);
    let name = FunctionName::new("default".parse().unwrap(), name.parse().unwrap());
    commit(bench, Command::PutFunction { name, spec, expected: None }).await;
}

/// Runs the accepted calls, as long as the result is kept.
fn run_calls(bench: &Bench) -> watch::Sender<Arc<ClusterView>> {
    let nodes = watch::Sender::new(Arc::new(view_of_nodes(&[(1, 1, true)])));
    let invoke = Arc::clone(&bench.invoke) as Arc<dyn Invoke>;
    let dispatcher = Dispatcher::new(Arc::clone(&bench.calls), invoke, bench.call_rows.clone(), nodes.subscribe());
    spawn_dispatcher(dispatcher);
    nodes
}

async fn start(bench: &Bench, query: &str) -> Response<Body> {
    let request = Request::post(format!("/v1/calls?{query}")).header("idempotency-key", "k").body(Body::from("hi"));
    bench.api.router().unwrap().oneshot(request.unwrap()).await.unwrap()
}

async fn read(bench: &Bench, line: &str) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let (status, body) = ask(bench, method, path, None).await;
    (status, serde_json::from_str(&body).unwrap_or_else(|_| json!(body)))
}

#[tokio::test]
async fn restored_calls_are_counted_and_released_with_an_audit_line() {
    use onrush_catalog::Catalog;
    use onrush_kv::KeyValueStore as _;

    let bench = bench();
    deploy(&bench, "hello").await;
    let accepted = start(&bench, "function=hello").await;
    let location = accepted.headers()["location"].to_str().unwrap().to_owned();
    let state = bench.call_rows.state();
    let store = onrush_async_calls::calls_store();
    let writes = onrush_async_calls::hold_calls(state.reader(), &store, &Catalog::default()).0.collect();
    bench.call_rows.write(&onrush_async_calls::calls_store(), writes).await.unwrap();
    let _nodes = run_calls(&bench);

    let one_call = (200, json!({ "calls": 1, "runs": 0, "triggers": 0, "more": false }));
    assert_eq!(read(&bench, "GET /v1/held").await, one_call);
    assert_eq!(read(&bench, "POST /v1/held/release").await, one_call);
    assert_eq!(read(&bench, &format!("GET {location}/result?wait=30s")).await.0, 200);
    assert_eq!(read(&bench, "GET /v1/held").await.1["calls"], 0);
    let log = std::fs::read_to_string(bench.folder.path().join("audit/changes.jsonl")).unwrap();
    assert!(log.contains("calls release"), "{log}");
}

#[tokio::test]
async fn a_call_is_accepted_listed_and_answered() {
    let bench = bench();
    deploy(&bench, "hello").await;
    let accepted = start(&bench, "function=hello&path=/a").await;
    assert_eq!(accepted.status(), 202);
    let location = accepted.headers()["location"].to_str().unwrap().to_owned();
    let id = accepted.headers()[INVOCATION].to_str().unwrap().to_owned();
    assert_eq!(start(&bench, "function=hello&path=/a").await.headers()[INVOCATION], id.as_str(), "the same key");
    let (_, call) = read(&bench, &format!("GET {location}")).await;
    assert_eq!((&call["id"], &call["function"], &call["state"]), (&json!(id), &json!("hello"), &json!("waiting")));
    assert_eq!(read(&bench, "GET /v1/calls?namespace=default").await.1["calls"], json!([call]));
    assert_eq!(read(&bench, "GET /v1/calls?namespace=shop").await.1, json!({ "calls": [] }));
    assert_eq!(read(&bench, &format!("GET {location}/result")).await.0, 202);

    let _nodes = run_calls(&bench);
    let (status, reply) = read(&bench, &format!("GET {location}/result?wait=30s")).await;
    assert_eq!((status, reply), (200, json!("hi")));
    let (_, call) = read(&bench, &format!("GET {location}")).await;
    assert_eq!((&call["state"], &call["status"], &call["attempts"]), (&json!("finished"), &json!(200), &json!(1)));
    assert_eq!(read(&bench, &format!("DELETE {location}")).await.0, 409, "it has ended");
}

#[tokio::test]
async fn a_dead_letter_is_listed_sent_again_and_deleted() {
    let bench = bench();
    deploy(&bench, "mail").await;
    bench.invoke.then(Err(InvokeError::function(Code::FunctionFailed, "trap"))).await;
    let location = start(&bench, "function=mail").await.headers()["location"].to_str().unwrap().to_owned();
    let _nodes = run_calls(&bench);
    let (status, error) = read(&bench, &format!("GET {location}/result?wait=30s")).await;
    assert_eq!((status, &error["code"], &error["message"]), (502, &json!("function_failed"), &json!("trap")));
    let (_, letters) = read(&bench, "GET /v1/dead-letters?namespace=default&function=mail").await;
    assert_eq!(letters["calls"][0]["reason"], "retries_exhausted");
    let (_, none) = read(&bench, "GET /v1/dead-letters?reason=too_old").await;
    assert_eq!(none, json!({ "calls": [] }));
    let changed = json!({ "changed": 1, "skipped": 0, "more": false });
    assert_eq!(read(&bench, "POST /v1/dead-letters/redrive?namespace=default").await, (200, changed));
    assert_eq!(read(&bench, &format!("GET {location}/result?wait=30s")).await.0, 200);
    assert_eq!(read(&bench, "DELETE /v1/dead-letters").await.1["changed"], 0);
}

#[tokio::test]
async fn a_paused_function_keeps_its_calls_until_it_is_resumed() {
    let bench = bench();
    deploy(&bench, "hello").await;
    let pause = "/v1/namespaces/default/functions/hello/pause";
    assert_eq!(read(&bench, &format!("PUT {pause}")).await, (200, json!({ "paused": true })));
    assert_eq!(read(&bench, &format!("GET {pause}")).await, (200, json!({ "paused": true })));
    let _nodes = run_calls(&bench);
    let location = start(&bench, "function=hello").await.headers()["location"].to_str().unwrap().to_owned();
    assert_eq!(read(&bench, &format!("GET {location}/result?wait=100ms")).await.0, 202);
    assert_eq!(read(&bench, &format!("DELETE {pause}")).await, (200, json!({ "paused": false })));
    assert_eq!(read(&bench, &format!("GET {pause}")).await, (200, json!({ "paused": false })));
    assert_eq!(read(&bench, &format!("GET {location}/result?wait=30s")).await.0, 200);
    assert_eq!(read(&bench, "PUT /v1/namespaces/default/functions/gone/pause").await.0, 404);
    assert_eq!(read(&bench, "GET /v1/namespaces/default/functions/gone/pause").await.0, 404);
}

#[tokio::test]
async fn calls_of_other_namespaces_are_invisible() {
    let bench = private_bench();
    deploy(&bench, "hello").await;
    let owner = format!("Bearer {}", token(&bench, "owner", &["default:invoke", "default:read"]).await);
    let other = format!("Bearer {}", token(&bench, "other", &["shop:invoke", "shop:read"]).await);
    let (status, accepted) = ask(&bench, "POST", "/v1/calls?function=hello", Some(&owner)).await;
    assert_eq!(status, 202, "{accepted}");
    let id = serde_json::from_str::<Value>(&accepted).unwrap()["id"].as_str().unwrap().to_owned();
    for path in [format!("/v1/calls/{id}"), format!("/v1/calls/{id}/result")] {
        assert!([200, 202].contains(&ask(&bench, "GET", &path, Some(&owner)).await.0));
        assert_eq!(ask(&bench, "GET", &path, Some(&other)).await.0, 404);
    }
    assert_eq!(ask(&bench, "GET", "/v1/calls", Some(&other)).await.1, r#"{"calls":[]}"#);
    assert_eq!(ask(&bench, "POST", "/v1/calls?function=hello", Some(&other)).await.0, 403);
    assert_eq!(ask(&bench, "DELETE", "/v1/dead-letters", Some(&owner)).await.0, 403);
    let kept = bench.calls.wait_for_end(id.parse().unwrap(), Duration::ZERO).await.unwrap();
    assert!(kept.is_some_and(|call| call.ended().is_none()));
}

#[tokio::test]
async fn errors_name_the_invalid_parameter() {
    let bench = bench();
    for (line, name) in [
        ("POST /v1/calls?function=A!", "function"),
        ("GET /v1/calls/7", "id"),
        ("GET /v1/calls?after=7", "after"),
        ("GET /v1/dead-letters?function=a", "namespace"),
        ("GET /v1/dead-letters?reason=bad", "reason"),
    ] {
        let (status, error) = read(&bench, line).await;
        assert!(status == 400 && error["message"].as_str().unwrap().starts_with(name), "{line}: {error}");
    }
}

#[tokio::test]
async fn a_call_with_a_wrong_checksum_is_not_accepted() {
    let bench = bench();
    deploy(&bench, "mail").await;
    let request = Request::post("/v1/calls?function=mail").header("x-amz-checksum-crc32", "AAAAAA==");
    let refused = bench.api.router().unwrap().oneshot(request.body(Body::from("hi")).unwrap()).await.unwrap();
    assert_eq!(refused.status(), 400);
    assert!(bench.calls.list(None, 0).await.unwrap().0.is_empty());
}
