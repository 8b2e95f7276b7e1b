use std::sync::Arc;

use axum::body::{Body, to_bytes};
use http::Request;
use onrush_async_calls::{
    Dispatcher,
    fake::{spawn_dispatcher, view_of_nodes},
};
use onrush_catalog::Command;
use onrush_invoke::Invoke;
use onrush_types::{ArtifactRef, ClusterView, Digest, FunctionName, FunctionSpec, RuntimeKind};
use onrush_workflows::Runner;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

use crate::testing::{Bench, ask, bench, commit, private_bench, token};

const ORDER: &str = "/v1/namespaces/default/workflows/order";

async fn deploy_echo(bench: &Bench) {
    let artifact = ArtifactRef { digest: Digest([7; 32]), size: 1 };
    let spec = FunctionSpec::new(RuntimeKind::Wasm, artifact);
    let name = FunctionName::new("default".parse().unwrap(), "echo".parse().unwrap());
    commit(bench, Command::PutFunction { name, spec, expected: None }).await;
}

/// Runs the workflows and their calls, as long as the result is kept.
fn run_workflows(bench: &Bench) -> watch::Sender<Arc<ClusterView>> {
    let nodes = watch::Sender::new(Arc::new(view_of_nodes(&[(1, 1, true)])));
    let invoke = Arc::clone(&bench.invoke) as Arc<dyn Invoke>;
    let dispatcher = Dispatcher::new(Arc::clone(&bench.calls), invoke, bench.call_rows.clone(), nodes.subscribe());
    spawn_dispatcher(dispatcher);
    let runner = Runner::new(Arc::clone(&bench.workflows), bench.call_rows.clone());
    tokio::spawn(runner.run(CancellationToken::new()));
    nodes
}

async fn send(bench: &Bench, line: &str, body: &Value) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path).header("content-type", "application/json");
    let request = request.body(Body::from(body.to_string())).unwrap();
    let response = bench.api.router().unwrap().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, serde_json::from_slice(&body).unwrap_or_default())
}

#[tokio::test]
async fn a_workflow_is_set_started_and_its_result_read_like_that_of_a_call() {
    let bench = bench();
    deploy_echo(&bench).await;
    let steps = json!(["echo", { "each": "echo" }]);
    assert_eq!(
        send(&bench, &format!("PUT {ORDER}"), &json!({ "steps": steps })).await,
        (200, json!({ "changed": true }))
    );
    let (_, listed) = send(&bench, "GET /v1/workflows?namespace=default", &json!({})).await;
    assert_eq!(listed, json!([{ "name": "order", "namespace": "default", "steps": steps }]));

    let (status, started) = send(&bench, &format!("POST {ORDER}/runs"), &json!([1, 2])).await;
    let id = started["id"].as_str().unwrap();
    assert_eq!(status, 202);
    let (_, run) = send(&bench, &format!("GET /v1/runs/{id}"), &json!({})).await;
    assert_eq!((&run["state"], &run["steps"][1]["state"]), (&json!("running"), &json!("pending")));
    assert_eq!(send(&bench, &format!("GET /v1/calls/{id}/result"), &json!({})).await.0, 202);

    let _nodes = run_workflows(&bench);
    let (status, result) = send(&bench, &format!("GET /v1/calls/{id}/result?wait=30s"), &json!({})).await;
    assert_eq!((status, result), (200, json!([1, 2])));
    let (_, page) = send(&bench, &format!("GET {ORDER}/runs"), &json!({})).await;
    assert_eq!((&page["runs"][0]["id"], &page["runs"][0]["state"]), (&json!(id), &json!("finished")));
    for line in [format!("DELETE /v1/runs/{id}"), format!("POST /v1/runs/{id}/resume")] {
        assert_eq!(send(&bench, &line, &json!({})).await.0, 409, "{line}: it has ended");
    }
    assert_eq!(send(&bench, &format!("DELETE {ORDER}"), &json!({})).await.0, 204);
    assert_eq!(send(&bench, &format!("POST {ORDER}/runs"), &json!({})).await.0, 404);
}

#[tokio::test]
async fn a_run_gets_signals_and_is_cancelled() {
    let bench = bench();
    let steps = json!({ "steps": [{ "signal": "paid" }, { "signal": "packed" }] });
    assert_eq!(send(&bench, &format!("PUT {ORDER}"), &steps).await.0, 200);
    let (_, started) = send(&bench, &format!("POST {ORDER}/runs"), &json!({})).await;
    let run = format!("/v1/runs/{}", started["id"].as_str().unwrap());
    assert_eq!(send(&bench, &format!("POST {run}/signals/paid"), &json!(7)).await.0, 204);
    assert_eq!(send(&bench, &format!("POST {run}/signals/paid"), &json!(7)).await.0, 409);
    let (status, error) = send(&bench, &format!("POST {run}/signals/late"), &json!(7)).await;
    assert!(status == 404 && error["message"].as_str().unwrap().contains("it has: paid, packed"), "{error}");
    let (status, cancelled) = send(&bench, &format!("DELETE {run}"), &json!({})).await;
    assert_eq!((status, &cancelled["state"]), (200, &json!("cancelled")));
}

#[tokio::test]
async fn invalid_workflows_are_refused_with_the_place() {
    let bench = bench();
    deploy_echo(&bench).await;
    for (steps, status, words) in [
        (json!(["echo", { "eahc": "echo" }]), 400, "unknown field `eahc`"),
        (json!(["echo", "gone"]), 404, "steps[1]: there is no function gone"),
        (json!([]), 400, "expected 1 to 100 steps"),
    ] {
        let (found, error) = send(&bench, &format!("PUT {ORDER}"), &json!({ "steps": steps })).await;
        assert!(found == status && error["message"].as_str().unwrap().contains(words), "{error}");
    }
}

#[tokio::test]
async fn runs_of_other_namespaces_are_hidden() {
    let bench = private_bench();
    let admin = format!("Bearer {}", token(&bench, "admin", &["*:admin"]).await);
    let stranger = format!("Bearer {}", token(&bench, "stranger", &["shop:invoke+read"]).await);
    let name = onrush_types::WorkflowName::new("default".parse().unwrap(), "order".parse().unwrap());
    let spec = serde_json::from_value(json!({ "steps": [{ "wait": "1h" }] })).unwrap();
    bench.workflows.set(&name, &spec).await.unwrap();
    let (status, started) = ask(&bench, "POST", &format!("{ORDER}/runs"), Some(&admin)).await;
    assert_eq!(status, 202, "{started}");
    let started: Value = serde_json::from_str(&started).unwrap();
    let id = started["id"].as_str().unwrap();
    for path in [format!("/v1/runs/{id}"), format!("/v1/calls/{id}/result")] {
        assert_eq!(ask(&bench, "GET", &path, Some(&stranger)).await.0, 404, "{path}");
        assert!(ask(&bench, "GET", &path, Some(&admin)).await.0 < 300, "{path}");
    }
    assert_eq!(ask(&bench, "GET", "/v1/workflows", Some(&stranger)).await, (200, "[]".to_owned()));
}
