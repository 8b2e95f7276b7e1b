use std::time::Duration;

use axum::body::{Body, to_bytes};
use http_body_util::BodyExt as _;
use onrush_catalog::Command;
use onrush_stats::{CacheResult, CallActivity, CallStats, FunctionActivity, NodeReport};
use onrush_types::{FunctionName, FunctionRef, FunctionSpec, NodeId, RouteName, RuntimeKind};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::{
    Config,
    testing::{Bench, answer, ask, bench, bench_with, commit, private_bench, token},
};

fn activity(calls: u64, failures: u64) -> CallActivity {
    CallActivity { calls_per_s: calls as f64, calls, failures, ..CallActivity::default() }
}

fn function(name: &str) -> FunctionName {
    name.parse::<FunctionRef>().unwrap().function
}

/// Lets the only node report these functions, with their calls and failures.
fn report(bench: &Bench, functions: &[(&str, u64, u64)]) {
    let functions = functions.iter().map(|(name, calls, failures)| FunctionActivity {
        name: function(name),
        activity: activity(*calls, *failures),
    });
    let report =
        NodeReport { functions: functions.collect(), executed: activity(7, 0), load: 0.5, ..NodeReport::default() };
    bench.reports.reports.lock().insert(NodeId(1), report);
}

async fn stats(bench: &Bench, query: &str, credentials: Option<&str>) -> Value {
    let (status, body) = ask(bench, "GET", &format!("/v1/stats{query}"), credentials).await;
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

fn names(stats: &Value) -> Vec<&str> {
    stats["functions"].as_array().unwrap().iter().map(|function| function["name"].as_str().unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn the_numbers_are_those_of_the_nodes_that_report() {
    let bench = bench();
    report(&bench, &[("hello", 10, 1), ("cart.shop", 5, 0)]);
    let document = stats(&bench, "", None).await;
    assert_eq!(document["cluster"]["calls_per_s"], 15.0);
    assert_eq!(document["cluster"]["p50_ms"], Value::Null);
    let node = &document["nodes"][0];
    assert_eq!((&node["name"], &node["state"], &node["leader"]), (&json!("node-1"), &json!("ready"), &json!(true)));
    assert_eq!((&node["load"], &node["calls_per_s"]), (&json!(0.5), &json!(7.0)));
    assert_eq!(names(&document), ["hello.default", "cart.shop"]);
    assert_eq!((&document["functions_omitted"], &document["missing_nodes"]), (&json!(0), &json!([])));

    bench.reports.reports.lock().clear();
    // Requests of the same instant share their reports.
    tokio::time::advance(std::time::Duration::from_millis(1)).await;
    let document = stats(&bench, "", None).await;
    assert_eq!(document["missing_nodes"], json!(["node-1"]));
    assert_eq!(document["nodes"][0]["calls_per_s"], Value::Null);
}

#[tokio::test]
async fn the_busiest_functions_and_those_that_fail_are_listed() {
    let bench = bench();
    let all: Vec<_> = (0..120).map(|number| format!("f-{number}")).collect();
    let functions: Vec<_> =
        all.iter().zip(1..).map(|(name, calls)| (name.as_str(), calls, u64::from(calls <= 3))).collect();
    report(&bench, &functions);
    let document = stats(&bench, "", None).await;
    let listed = names(&document);
    assert_eq!((listed.len(), &document["functions_omitted"]), (53, &json!(67)));
    assert!(listed[0] == "f-119.default" && listed.contains(&"f-0.default"), "{listed:?}");
}

#[tokio::test]
async fn selected_functions_are_listed_even_without_calls() {
    let bench = bench();
    let spec = FunctionSpec::new(RuntimeKind::Wasm, bench.artifacts.add(b"component"));
    commit(&bench, Command::PutFunction { name: function("quiet"), spec, expected: None }).await;
    report(&bench, &[("hello", 10, 1)]);
    let document = stats(&bench, "?functions=quiet,unknown", None).await;
    assert_eq!((names(&document), &document["functions_omitted"]), (vec!["quiet.default"], &json!(1)));
    assert_eq!(document["functions"][0]["calls_per_s"], 0.0);
    for (query, word) in [("?functions=A", "functions"), ("?follow=maybe", "expected true or false")] {
        let (status, body) = ask(&bench, "GET", &format!("/v1/stats{query}"), None).await;
        assert!(status == 400 && body.contains(word), "{status} {body}");
    }
}

#[tokio::test]
async fn a_token_shows_functions_of_its_own_namespaces() {
    let bench = private_bench();
    report(&bench, &[("hello", 10, 1), ("cart.shop", 5, 0)]);
    let reader = format!("Bearer {}", token(&bench, "reader", &["shop:read"]).await);
    let document = stats(&bench, "", Some(&reader)).await;
    assert_eq!((names(&document), &document["functions_omitted"]), (vec!["cart.shop"], &json!(0)));
    assert_eq!(document["cluster"]["calls_per_s"], 15.0);
}

/// Creates a route to a function of the same name, and lets the only node count a cache hit and a refusal on it.
async fn request_route(bench: &Bench, name: &str) {
    let function = function(name);
    let spec = FunctionSpec::new(RuntimeKind::Wasm, bench.artifacts.add(b"component"));
    commit(bench, Command::PutFunction { name: function.clone(), spec, expected: None }).await;
    let route = RouteName::new(function.namespace.clone(), function.name.clone());
    let spec = serde_json::from_value(json!({ "path": format!("/{name}"), "function": function.name })).unwrap();
    commit(bench, Command::SetRoute { name: route.clone(), spec, needs_idempotence: false, expected: None }).await;

    let mut nodes = bench.reports.routes.lock();
    let stats = nodes.entry(NodeId(1)).or_insert_with(|| CallStats::new(10));
    let counter = stats.add_route_counter(&route, "/");
    let path = format!("/{name}");
    for status in [200, 429] {
        stats.count_route_request(&counter, &onrush_stats::fake::route_request(&path, status));
    }
    counter.count_cache_result(CacheResult::Hit);
}

#[tokio::test]
async fn a_token_shows_the_requests_of_routes_in_its_own_namespaces() {
    let bench = private_bench();
    for name in ["hello", "cart.shop", "web.shop"] {
        request_route(&bench, name).await;
    }
    let reader = format!("Bearer {}", token(&bench, "reader", &["shop:read"]).await);
    let document = stats(&bench, "/routes", Some(&reader)).await;
    let totals =
        |name| json!({ "namespace": "shop", "name": name, "requests": { "2xx": 1, "4xx": 1 }, "cache": { "hit": 1 } });
    assert_eq!(document["routes"], json!([totals("cart"), totals("web")]));
    let path = |name| json!({ "route": format!("{name}.shop"), "value": format!("/{name}.shop"), "requests": 2 });
    assert_eq!(document["top"]["paths"], json!([path("cart"), path("web")]));
    assert!(!document.to_string().contains("hello"), "{document}");
    assert_eq!((&document["interval_ms"], &document["requests"]["4xx"][0]), (&json!(60_000), &json!(2)));

    let document = stats(&bench, "/routes?interval=second&namespace=shop&name=web", Some(&reader)).await;
    assert_eq!((&document["routes"], &document["interval_ms"]), (&json!([totals("web")]), &json!(1_000)));
    let document = stats(&bench, "/routes?namespace=default", Some(&reader)).await;
    assert_eq!((&document["routes"], &document["requests"]["4xx"]), (&json!([]), &json!(vec![0; 60])));
}

#[tokio::test]
async fn a_node_without_numbers_of_routes_is_named_and_an_invalid_query_is_refused() {
    let bench = bench();
    assert_eq!(stats(&bench, "/routes", None).await["missing_nodes"], json!(["node-1"]));
    for (query, word) in [("interval=day", "`second` or `minute`"), ("namespace=A", "namespace"), ("name=a.b", "name")]
    {
        let (status, body) = ask(&bench, "GET", &format!("/v1/stats/routes?{query}"), None).await;
        assert!(status == 400 && body.contains(word), "{status} {body}");
    }
}

/// The next document of a stream.
async fn next_document(body: &mut Body) -> Value {
    let line = body.frame().await.unwrap().unwrap().into_data().unwrap();
    assert!(line.ends_with(b"\n"));
    serde_json::from_slice(&line).unwrap()
}

#[tokio::test(start_paused = true)]
async fn all_streams_share_one_collection_per_second() {
    let bench = bench();
    report(&bench, &[("hello", 10, 1)]);
    let mut streams = Vec::new();
    for query in ["?follow", "?follow=true", "?follow&functions=hello"] {
        streams.push(answer(&bench, "GET", &format!("/v1/stats{query}"), None).await.into_body());
    }
    for _ in 0..4 {
        for stream in &mut streams {
            assert_eq!(next_document(stream).await["cluster"]["calls_per_s"], 10.0);
        }
    }
    assert_eq!(*bench.reports.collected.lock(), 4);
}

#[tokio::test(start_paused = true)]
async fn the_number_of_readers_is_limited() {
    let bench = bench_with(Config { max_stats_readers: 1, ..Config::default() });
    let first = answer(&bench, "GET", "/v1/stats?follow", None).await;
    assert_eq!(ask(&bench, "GET", "/v1/stats", None).await.0, 503);
    drop(first);
    assert_eq!(ask(&bench, "GET", "/v1/stats", None).await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_when_its_token_is_revoked() {
    let bench = private_bench();
    let reader = format!("Bearer {}", token(&bench, "reader", &["shop:read"]).await);
    let mut stream = answer(&bench, "GET", "/v1/stats?follow", Some(&reader)).await.into_body();
    next_document(&mut stream).await;
    commit(&bench, Command::RemoveToken { name: "reader".parse().unwrap() }).await;
    let rest = timeout(Duration::from_secs(60), to_bytes(stream, 1 << 20)).await.unwrap().unwrap();
    assert!(String::from_utf8_lossy(&rest).contains("was revoked"), "{rest:?}");
}

#[tokio::test(start_paused = true)]
async fn start_failures_of_newest_versions_are_listed() {
    let bench = bench();
    let artifact = onrush_types::ArtifactRef { digest: onrush_types::Digest([1; 32]), size: 1 };
    let spec = onrush_types::FunctionSpec::new(onrush_types::RuntimeKind::Process, artifact);
    commit(&bench, onrush_catalog::Command::PutFunction { name: function("app"), spec, expected: None }).await;
    let failure = |version, why: &str| onrush_stats::StartFailure {
        function: function("app"),
        version: onrush_types::VersionNumber(version),
        why: why.to_owned(),
    };
    let start_failures = vec![failure(1, "no python3"), failure(7, "of another version")];
    bench.reports.reports.lock().insert(NodeId(1), NodeReport { start_failures, ..NodeReport::default() });

    let listed = stats(&bench, "", None).await["start_failures"].take();
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["why"]), (1, &json!("no python3")));
    let (_, described) = ask(&bench, "GET", "/v1/namespaces/default/functions/app", None).await;
    assert_eq!(serde_json::from_str::<Value>(&described).unwrap()["start_failures"][0]["why"], "no python3");

    let roles = onrush_types::Roles { worker: false, ..onrush_types::Roles::default() };
    commit(&bench, Command::UpdateNode { node: NodeId(1), peer: "127.0.0.1:7071".to_owned(), roles }).await;
    assert_eq!(stats(&bench, "", None).await["start_failures"], json!([]), "the node runs no functions");
}
