use axum::body::{Body, to_bytes};
use http::Request;
use onrush_catalog::Command;
use onrush_types::{ArtifactRef, ClusterVersion, Digest, FunctionName, FunctionSpec, RuntimeKind};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::testing::{Bench, ask, bench, commit, private_bench, token};

const TRIGGERS: &str = "/v1/namespaces/default/functions/report/triggers";

async fn deploy(bench: &Bench) {
    let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 });
    let name = FunctionName::new("default".parse().unwrap(), "report".parse().unwrap());
    commit(bench, Command::PutFunction { name, spec, expected: None }).await;
}

async fn set(bench: &Bench, triggers: Value) -> (u16, Value) {
    let body = Body::from(json!({ "triggers": triggers }).to_string());
    let response = bench.api.router().unwrap().oneshot(Request::put(TRIGGERS).body(body).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    (status, serde_json::from_slice(&to_bytes(response.into_body(), 1 << 20).await.unwrap()).unwrap())
}

async fn read(bench: &Bench, line: &str) -> (u16, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let (status, body) = ask(bench, method, path, None).await;
    (status, serde_json::from_str(&body).unwrap())
}

#[tokio::test]
async fn no_trigger_observes_an_internal_store() {
    let bench = bench();
    deploy(&bench).await;
    let (status, refusal) = set(&bench, json!({ "bodies": { "objects": { "store": "onrush-calls" } } })).await;
    assert!(status == 400 && refusal.to_string().contains("is internal"), "{refusal}");
}

#[tokio::test]
async fn a_document_must_match_its_checksum() {
    let bench = bench();
    deploy(&bench).await;
    let request =
        Request::put(TRIGGERS).header("x-amz-checksum-crc32", "AAAAAA==").body(Body::from(r#"{"triggers":{}}"#));
    assert_eq!(bench.api.router().unwrap().oneshot(request.unwrap()).await.unwrap().status(), 400);
}

#[tokio::test]
async fn a_schedule_is_set_listed_run_and_paused() {
    let bench = bench();
    commit(&bench, Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
    deploy(&bench).await;
    let schedule = json!({ "cron": "0 7 * * 1-5", "timezone": "Europe/Berlin" });
    let (status, set_reply) = set(&bench, json!({ "nightly": { "schedule": schedule } })).await;
    assert_eq!(status, 200, "{set_reply}");
    let (_, listed) = read(&bench, "GET /v1/triggers").await;
    let expected = json!([{
        "name": "nightly", "function": "report", "namespace": "default", "kind": "schedule", "schedule": schedule,
        "state": "active", "paused": false,
    }]);
    assert_eq!(listed, expected);
    let (status, run) = read(&bench, "POST /v1/namespaces/default/schedules/nightly/run").await;
    assert_eq!(status, 200, "{run}");
    let (_, call) = read(&bench, &format!("GET /v1/calls/{}", run["id"].as_str().unwrap())).await;
    assert_eq!((&call["function"], &call["state"]), (&json!("report"), &json!("waiting")));
    let pause = "/v1/namespaces/default/schedules/nightly/pause";
    assert_eq!(read(&bench, &format!("PUT {pause}")).await, (200, json!({ "paused": true })));
    let (_, listed) = read(&bench, "GET /v1/triggers?namespace=default").await;
    assert_eq!((&listed[0]["paused"], &listed[0]["state"]), (&json!(true), &json!("paused")));
    assert_eq!(read(&bench, &format!("DELETE {pause}")).await, (200, json!({ "paused": false })));
    assert_eq!(read(&bench, "PUT /v1/namespaces/default/schedules/other/pause").await.0, 404);
    assert_eq!(set(&bench, json!({})).await.0, 200);
    assert_eq!(read(&bench, "GET /v1/triggers").await.1, json!([]));
}

#[tokio::test]
async fn a_trigger_that_cannot_work_is_refused_with_the_reason() {
    let bench = bench();
    deploy(&bench).await;
    for (trigger, status, words) in [
        (json!({ "schedule": { "cron": "0 0 30 2 *" } }), 400, "never fires"),
        (json!({ "schedule": { "cron": "every day" } }), 400, "is not a cron line"),
        (json!({ "schedule": { "cron": "* * * * *", "timezone": "Mars/Base" } }), 400, "timezone"),
        (json!({ "schedule": { "every": "1ms" } }), 400, "every"),
        (json!({ "schedule": {}, "nats": { "stream": "A" } }), 400, "exactly one"),
        (json!({ "webhook": { "secret": "key" } }), 404, "onrush secret set key"),
    ] {
        let (found, error) = set(&bench, json!({ "a": trigger })).await;
        let message = error["message"].as_str().unwrap_or_default();
        assert!(found == status && message.contains(words), "{trigger}: {found} {error}");
    }
}

#[tokio::test]
async fn triggers_of_other_namespaces_are_invisible() {
    let bench = private_bench();
    deploy(&bench).await;
    let name = FunctionName::new("default".parse().unwrap(), "report".parse().unwrap());
    let trigger = json!({ "nats": { "stream": "ORDERS" } });
    let triggers = [("orders".parse().unwrap(), serde_json::from_value(trigger).unwrap())].into();
    commit(&bench, Command::SetTriggers { name, triggers }).await;
    let owner = format!("Bearer {}", token(&bench, "owner", &["default:read"]).await);
    let other = format!("Bearer {}", token(&bench, "other", &["shop:read"]).await);
    assert!(ask(&bench, "GET", "/v1/triggers", Some(&owner)).await.1.contains("ORDERS"));
    assert_eq!(ask(&bench, "GET", "/v1/triggers", Some(&other)).await, (200, "[]".to_owned()));
    assert_eq!(ask(&bench, "GET", "/v1/triggers?namespace=default", Some(&other)).await.0, 403);
}
