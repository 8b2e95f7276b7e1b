use std::{collections::BTreeSet, sync::atomic::Ordering};

use axum::body::{Body, to_bytes};
use http::{Request, Response};
use onrush_catalog::{CatalogStore as _, Command};
use onrush_types::{ArtifactRef, ClusterVersion, FunctionName, FunctionSpec, RuntimeKind};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::{
    Config,
    testing::{Bench, answer, bench, bench_with, commit, private_bench, token},
};

pub(super) async fn ask(bench: &Bench, method: &str, path: &str, body: impl Into<Body>) -> Response<Body> {
    let request = Request::builder().method(method).uri(path).body(body.into()).unwrap();
    bench.api.router().unwrap().oneshot(request).await.unwrap()
}

pub(super) async fn json_of(response: Response<Body>) -> (u16, Value) {
    let status = response.status().as_u16();
    let bytes = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, serde_json::from_slice(&bytes).unwrap_or_else(|_| panic!("no JSON: {bytes:?}")))
}

async fn refused(bench: &Bench, method: &str, path: &str, body: impl Into<Body>) -> (u16, String, String) {
    let (status, error) = json_of(ask(bench, method, path, body).await).await;
    let text = |field: &str| error[field].as_str().unwrap().to_owned();
    (status, text("code"), text("message"))
}

const HELLO: &str = "/v1/namespaces/default/functions/hello";

async fn deployed(bench: &Bench) -> ArtifactRef {
    let artifact = bench.artifacts.add(b"component");
    let spec = json!({ "digest": artifact.digest, "timeout": "5s", "memory": "64MiB" }).to_string();
    assert_eq!(ask(bench, "PUT", HELLO, spec).await.status(), 200);
    artifact
}

#[tokio::test]
async fn a_function_is_deployed_listed_and_removed() {
    let bench = bench();
    let artifact = deployed(&bench).await;
    let (status, list) = json_of(ask(&bench, "GET", "/v1/functions", "").await).await;
    assert_eq!(status, 200);
    assert_eq!(list[0]["name"], "hello");
    assert_eq!(list[0]["digest"], artifact.digest.to_string());
    assert_eq!((&list[0]["timeout"], &list[0]["memory"]), (&json!("5s"), &json!("64MiB")));
    let (_, one) = json_of(ask(&bench, "GET", &format!("{HELLO}?fresh=true"), "").await).await;
    assert_eq!(one["versions"].as_array().unwrap().len(), 1);
    let (_, none) = json_of(ask(&bench, "GET", "/v1/namespaces/other/functions", "").await).await;
    assert_eq!(none, json!([]));
    assert_eq!(ask(&bench, "DELETE", HELLO, "").await.status(), 200);
    assert_eq!(refused(&bench, "GET", HELLO, "").await.0, 404);
}

#[tokio::test]
async fn an_upload_must_match_its_digest() {
    let bench = bench();
    let artifact = bench.artifacts.add(b"component");
    let path = format!("/v1/artifacts/{}", artifact.digest);
    let (status, answer) = json_of(ask(&bench, "PUT", &path, "component").await).await;
    assert_eq!((status, &answer["size"]), (200, &json!(9)));
    assert_eq!(to_bytes(ask(&bench, "GET", &path, "").await.into_body(), 99).await.unwrap(), "component");
    assert_eq!(refused(&bench, "GET", &format!("/v1/artifacts/{}", "00".repeat(32)), "").await.0, 404);
    assert_eq!(refused(&bench, "PUT", &path, "something else").await.0, 400);
    let (status, _, why) = refused(&bench, "PUT", "/v1/artifacts/abc", "x").await;
    assert_eq!(status, 400);
    assert!(why.contains("digest"), "{why}");
}

#[tokio::test]
async fn an_artifact_over_the_limit_is_refused_with_and_without_its_size() {
    let bench = bench_with(Config { max_artifact: 4, ..Config::default() });
    let path = format!("/v1/artifacts/{}", "00".repeat(32));
    let chunks = futures::stream::iter(["abc", "def"].map(Ok::<_, std::io::Error>));
    assert_eq!(refused(&bench, "PUT", &path, Body::from_stream(chunks)).await.0, 413);
    let announced = Request::put(&path).header("content-length", "6").body(Body::from("abcdef")).unwrap();
    let answer = bench.api.router().unwrap().oneshot(announced).await.unwrap();
    assert_eq!(json_of(answer).await.1["code"], "too_large");
}

#[tokio::test]
async fn errors_name_the_invalid_field() {
    let bench = bench();
    bench.control.lacks.lock().unwrap().push(onrush_types::IsolationLayer::Cgroups);
    let digest = bench.artifacts.add(b"component").digest.to_string();
    for (document, word) in [
        (json!({ "digest": digest, "memroy": "1MiB" }), "memroy"),
        (json!({ "timeout": "5s" }), "digest"),
        (json!({ "digest": "zz" }), "digest"),
        (json!({ "digest": digest, "timeout": "soon" }), "document"),
        (json!({ "digest": digest, "runtime": "jvm" }), "runtime"),
        (json!({ "digest": digest, "runtime": "process" }), "isolation"),
        (json!({ "digest": digest, "request_id": "1" }), "request_id"),
    ] {
        let (status, code, why) = refused(&bench, "PUT", HELLO, document.to_string()).await;
        assert_eq!((status, code.as_str()), (400, "bad_request"), "{document}");
        assert!(why.contains(word), "{document}: {why}");
    }
    assert_eq!(refused(&bench, "PUT", HELLO, "{").await.0, 400);
    assert_eq!(
        refused(&bench, "PUT", "/v1/namespaces/A/functions/b", json!({"digest": digest}).to_string()).await.0,
        400
    );
    let (status, _, why) = refused(&bench, "GET", "/v1/functions?fersh=true", "").await;
    assert_eq!(status, 400);
    assert!(why.contains("fersh"), "{why}");
    let large = bench_with(Config { max_json: 8, ..Config::default() });
    assert_eq!(refused(&large, "PUT", HELLO, json!({ "digest": digest }).to_string()).await.0, 413);
}

#[tokio::test]
async fn an_unsupported_method_is_405_and_an_unknown_path_404() {
    let bench = bench();
    let answer = ask(&bench, "PATCH", HELLO, "").await;
    assert_eq!(answer.status(), 405);
    let allow: BTreeSet<_> = answer.headers()["allow"].to_str().unwrap().split(',').map(str::to_owned).collect();
    assert_eq!(allow, ["DELETE", "GET", "HEAD", "PUT"].map(str::to_owned).into());
    assert_eq!(json_of(answer).await.1["code"], "bad_request");
    assert_eq!(refused(&bench, "GET", "/v1/nothing", "").await.1, "not_found");
}

#[tokio::test]
async fn cross_site_requests_may_read_but_not_change() {
    let bench = bench();
    for (method, site, status) in
        [("POST", "cross-site", 403), ("POST", "same-origin", 200), ("GET", "cross-site", 405)]
    {
        let request = Request::builder().method(method).uri("/v1/nodes/1/drain").header("sec-fetch-site", site);
        let answer = bench.api.router().unwrap().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(answer.status(), status, "{method} {site}");
    }
}

#[tokio::test]
async fn a_page_whose_name_leads_to_loopback_is_refused() {
    let hosts = ["localhost", "127.0.0.1", "[::1]"].map(str::to_owned).to_vec();
    let bench = bench_with(Config { allowed_hosts: hosts, ..Config::default() });
    for (host, status) in [
        ("localhost:7070", 200),
        ("LOCALHOST", 200),
        ("127.0.0.1:7070", 200),
        ("[::1]:7070", 200),
        ("evil.example:7070", 403),
        ("localhost.evil.example", 403),
    ] {
        let request = Request::builder().uri("/v1/cluster").header("host", host).body(Body::empty()).unwrap();
        let answer = bench.api.router().unwrap().oneshot(request).await.unwrap();
        assert_eq!(answer.status(), status, "{host}");
    }
}

#[tokio::test]
async fn a_reply_is_streamed_and_an_error_names_its_origin() {
    let bench = bench();
    deployed(&bench).await;
    let answer = ask(&bench, "POST", &format!("{HELLO}/invoke?path=/x%3Fy=1&method=PUT"), "ping").await;
    assert_eq!(answer.status(), 200);
    assert_eq!(answer.headers()["x-onrush-node"], "fake");
    assert!(answer.headers()["server-timing"].to_str().unwrap().contains("instance;dur="));
    let id = answer.headers()["x-onrush-invocation"].to_str().unwrap().to_owned();
    assert_eq!(to_bytes(answer.into_body(), 99).await.unwrap(), "ping");
    let seen = bench.invoke.seen().await;
    assert_eq!((seen[0].0.to_string(), seen[0].3.to_string()), (id, "http://hello.default/x?y=1".to_owned()));
    assert_eq!(seen[0].2, "PUT");

    let trap = onrush_invoke::InvokeError::function(onrush_types::Code::FunctionFailed, "it trapped");
    bench.invoke.then(Err(trap)).await;
    let answer = ask(&bench, "POST", &format!("{HELLO}/invoke"), "").await;
    assert_eq!(answer.headers()["x-onrush-error-origin"], "function");
    let (status, error) = json_of(answer).await;
    assert_eq!((status, &error["code"], &error["origin"]), (502, &json!("function_failed"), &json!("function")));

    let late = onrush_invoke::InvokeError::deadline(onrush_invoke::Reached::MaybeRan, "too slow on node 2");
    bench.invoke.then(Err(late)).await;
    let (status, error) = json_of(ask(&bench, "POST", &format!("{HELLO}/invoke"), "").await).await;
    let message = "too slow on node 2: the limit is 5s (`onrush deploy --timeout`)";
    assert_eq!((status, &error["message"]), (504, &json!(message)));
}

#[tokio::test]
async fn clients_and_functions_cannot_set_the_platforms_headers() {
    let bench = bench();
    deployed(&bench).await;
    let forged = Response::builder().header("x-onrush-error-origin", "platform").body("".into()).unwrap();
    bench.invoke.then(Ok(forged)).await;
    let request = Request::post(format!("{HELLO}/invoke")).header("x-onrush-spin", "1").header("x-a", "b");
    let mut request = request.header("x-forwarded-for", "127.0.0.1").body(Body::empty()).unwrap();
    request.extensions_mut().insert(onrush_server::PeerAddress("192.0.2.7:9".parse().unwrap()));
    let answer = bench.api.router().unwrap().oneshot(request).await.unwrap();
    assert!(!answer.headers().contains_key("x-onrush-error-origin"), "{:?}", answer.headers());
    let seen = bench.headers.last();
    assert!(!seen.contains_key("x-onrush-spin") && seen["x-a"] == "b", "{seen:?}");
    assert_eq!(seen["x-forwarded-for"], "192.0.2.7");
}

#[tokio::test]
async fn functions_see_the_same_headers_as_behind_the_gateway() {
    let bench = bench();
    deployed(&bench).await;
    let request = Request::post(format!("{HELLO}/invoke")).header("cookie", "session=abc").header("cookie", "a=1");
    let request = request.header("connection", "x-hop").header("x-hop", "1").header("x_forwarded_for", "127.0.0.1");
    let answer = bench.api.router().unwrap().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    assert_eq!(answer.status(), 200);
    let seen = bench.headers.last();
    assert_eq!(seen.get_all("cookie").iter().collect::<Vec<_>>(), ["session=abc; a=1"]);
    assert_eq!(seen["via"], "1.1 onrush");
    assert!(!seen.contains_key("x-hop") && !seen.contains_key("x_forwarded_for"), "{seen:?}");
}

#[tokio::test]
async fn functions_get_the_credentials_that_the_api_does_not_need() {
    for (bench, is_passed) in [(bench(), true), (private_bench(), false)] {
        let spec = FunctionSpec::new(RuntimeKind::Wasm, bench.artifacts.add(b"component"));
        let name = FunctionName::new("default".parse().unwrap(), "hello".parse().unwrap());
        commit(&bench, Command::PutFunction { name, spec, expected: None }).await;
        let credentials = format!("Bearer {}", token(&bench, "caller", &["*:invoke"]).await);
        assert_eq!(answer(&bench, "POST", &format!("{HELLO}/invoke"), Some(&credentials)).await.status(), 200);
        assert_eq!(bench.headers.last().contains_key("authorization"), is_passed);
    }
}

#[tokio::test]
async fn the_body_of_a_call_is_limited_and_its_reply_is_not() {
    let bench = bench_with(Config { max_call_body: 4, ..Config::default() });
    deployed(&bench).await;
    let invoke = format!("{HELLO}/invoke");
    let (status, code, why) = refused(&bench, "POST", &invoke, "12345").await;
    assert!(status == 413 && code == "too_large" && why.contains("gateway"), "{status} {why}");
    assert!(bench.invoke.seen().await.is_empty(), "a call whose length is over the limit does not run");
    // A body of unknown length is cut off at the limit.
    let chunks = futures::stream::iter(["123", "45"].map(Ok::<_, std::io::Error>));
    let echo = ask(&bench, "POST", &invoke, Body::from_stream(chunks)).await;
    assert!(to_bytes(echo.into_body(), 99).await.is_err());
    bench.invoke.then(Ok(Response::new(onrush_invoke::Body::whole("123456")))).await;
    let large = ask(&bench, "POST", &invoke, "1234").await;
    assert_eq!(to_bytes(large.into_body(), 99).await.unwrap(), "123456");
}

#[tokio::test]
async fn log_lines_are_json_documents() {
    let bench = bench();
    deployed(&bench).await;
    let answer = ask(&bench, "GET", &format!("{HELLO}/logs?tail=5"), "").await;
    assert_eq!(answer.headers()["content-type"], "application/x-ndjson");
    let bytes = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
    let lines: Vec<Value> = bytes
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty())
        .map(|line| serde_json::from_slice(line).unwrap())
        .collect();
    assert_eq!(lines.len(), 2);
    assert_eq!((&lines[0]["text"], &lines[0]["stream"]), (&json!("tail 5"), &json!("stdout")));
    assert_eq!(refused(&bench, "GET", "/v1/namespaces/default/functions/no/logs", "").await.0, 404);
}

#[tokio::test]
async fn health_and_metrics_are_served() {
    let bench = bench();
    assert_eq!(ask(&bench, "GET", "/readyz", "").await.status(), 200);
    bench.ready.store(false, Ordering::SeqCst);
    let (status, code, why) = refused(&bench, "GET", "/readyz", "").await;
    assert_eq!((status, code.as_str(), why.as_str()), (503, "unavailable", "waiting for a leader"));
    assert_eq!(ask(&bench, "GET", "/healthz", "").await.status(), 200);
    let metrics = to_bytes(ask(&bench, "GET", "/metrics", "").await.into_body(), 99).await.unwrap();
    assert_eq!(metrics, "onrush_up 1\n");
}

#[tokio::test]
async fn the_cluster_is_described_and_changed() {
    let bench = bench();
    let (_, status) = json_of(ask(&bench, "GET", "/v1/cluster", "").await).await;
    assert_eq!((&status["leader"], &status["nodes"][0]["gateway"]), (&json!(1), &json!("127.0.0.1:8080")));
    assert_eq!(status["nodes"][0]["api"], Value::Null);
    assert_eq!(ask(&bench, "PUT", "/v1/cluster/voters", r#"{"wanted":3}"#).await.status(), 200);
    assert_eq!(refused(&bench, "PUT", "/v1/cluster/voters", r#"{"wanted":2}"#).await.0, 400);
    assert_eq!(refused(&bench, "PUT", "/v1/cluster/voters", r#"{"wanted":300}"#).await.0, 400);
    for (path, array) in [("/v1/cluster/voters", "[1]"), ("/v1/cluster/upgrade", " []")] {
        let (status, _, why) = refused(&bench, "PUT", path, array).await;
        assert!(status == 400 && why.contains("not an array"), "{path}: {status} {why}");
    }
    assert_eq!(ask(&bench, "POST", "/v1/nodes/node-1/cordon", "").await.status(), 200);
    assert_eq!(refused(&bench, "DELETE", "/v1/nodes/node-1", "").await.1, "conflict");
    bench.store.set_down(true);
    let down = ask(&bench, "POST", "/v1/nodes/node-1/uncordon", "").await;
    assert!(down.headers().contains_key("retry-after"));
    assert_eq!(down.status(), 503);
}

#[tokio::test]
async fn an_upgrade_is_completed_or_suspended_and_outdated_nodes_are_named() {
    let bench = bench();
    let upgrade = "/v1/cluster/upgrade";
    bench.control.behind.lock().unwrap().push(onrush_types::NodeId(1));
    let (status, _, why) = refused(&bench, "PUT", upgrade, "{}").await;
    assert!(status == 409 && why.contains("node-1"), "{why}");
    bench.control.behind.lock().unwrap().clear();
    let newest = json!(ClusterVersion::NEWEST);
    for (document, held) in [("{}", false), (r#"{"hold":true}"#, true), ("{}", false)] {
        assert_eq!(ask(&bench, "PUT", upgrade, document).await.status(), 200);
        let (_, status) = json_of(ask(&bench, "GET", "/v1/cluster", "").await).await;
        assert_eq!((&status["level"], &status["level_held"]), (&newest, &json!(held)));
    }
}

#[tokio::test]
async fn a_version_is_published_and_an_alias_is_set_and_rolled_back() {
    let bench = bench();
    deployed(&bench).await;
    let (status, published) = json_of(ask(&bench, "POST", &format!("{HELLO}/releases"), "").await).await;
    assert_eq!((status, &published["release"], &published["version"]), (200, &json!(1), &json!(1)));
    let second = json!({ "digest": bench.artifacts.add(b"another").digest }).to_string();
    assert_eq!(ask(&bench, "PUT", HELLO, second).await.status(), 200);
    let live = format!("{HELLO}/aliases/live");
    for to in ["1", "1=90,2=10"] {
        assert_eq!(ask(&bench, "PUT", &live, json!({ "to": to }).to_string()).await.status(), 200);
    }
    let (_, listed) = json_of(ask(&bench, "GET", &format!("{HELLO}/aliases"), "").await).await;
    assert_eq!((&listed[0]["to"], &listed[0]["previous"]), (&json!("1=90,2=10"), &json!(1)));
    let (_, back) = json_of(ask(&bench, "POST", &format!("{live}/rollback"), "").await).await;
    assert_eq!((&back["to"], &back["changed"], &back["function"]), (&json!("1"), &json!(true), &json!("hello")));
    let (_, again) = json_of(ask(&bench, "POST", &format!("{live}/rollback"), "").await).await;
    assert!(again["message"].as_str().unwrap().contains("is at its previous version already"), "{again}");
    let answer = ask(&bench, "POST", &format!("{HELLO}/invoke?qualifier=live"), "ping").await;
    assert_eq!(answer.status(), 200);

    for (to, code) in [("live", "bad_request"), ("9", "not_found"), ("1=0", "bad_request")] {
        assert_eq!(refused(&bench, "PUT", &live, json!({ "to": to }).to_string()).await.1, code, "{to}");
    }
    assert_eq!(refused(&bench, "DELETE", &format!("{HELLO}/releases/1"), "").await.1, "conflict");
    assert_eq!(ask(&bench, "DELETE", &live, "").await.status(), 200);
    assert_eq!(ask(&bench, "DELETE", &format!("{HELLO}/releases/1"), "").await.status(), 200);
    assert_eq!(refused(&bench, "DELETE", &live, "").await.0, 404);
}

const THUMB: &str = "/v1/namespaces/default/routes/thumb";

#[tokio::test]
async fn a_route_is_set_listed_and_removed() {
    let bench = bench();
    deployed(&bench).await;
    let document = json!({ "path": "/thumb/{*rest}", "methods": ["GET"], "function": "hello" });
    let (status, set) = json_of(ask(&bench, "PUT", THUMB, document.to_string()).await).await;
    assert_eq!((status, &set["changed"], &set["name"]), (200, &json!(true), &json!("thumb")));
    let (_, list) = json_of(ask(&bench, "GET", "/v1/routes", "").await).await;
    let shown = json!([{
        "name": "thumb", "namespace": "default", "host": null, "path": "/thumb/{*rest}", "methods": ["GET"],
        "function": "hello", "qualifier": "latest", "filters": [], "revision": set["revision"],
    }]);
    assert_eq!(list, shown);
    assert_eq!(json_of(ask(&bench, "GET", "/v1/namespaces/default/routes", "").await).await.1, shown);
    assert_eq!(json_of(ask(&bench, "GET", "/v1/namespaces/shop/routes", "").await).await.1, json!([]));
    assert_eq!(json_of(ask(&bench, "GET", &format!("{THUMB}?fresh=true"), "").await).await.1, shown[0]);

    let mut changed = document.clone();
    changed["expected_revision"] = json!(0);
    changed["path"] = json!("/other");
    assert_eq!(refused(&bench, "PUT", THUMB, changed.to_string()).await.1, "conflict");
    changed["expected_revision"] = set["revision"].clone();
    assert_eq!(ask(&bench, "PUT", THUMB, changed.to_string()).await.status(), 200);

    let (status, code, why) = refused(&bench, "DELETE", HELLO, "").await;
    assert_eq!((status, code.as_str()), (409, "conflict"));
    assert!(why.contains("thumb.default"), "{why}");
    let (_, removed) = json_of(ask(&bench, "DELETE", &format!("{HELLO}?with_routes=true"), "").await).await;
    assert_eq!(removed["routes"], json!(["thumb.default"]));
    assert_eq!(refused(&bench, "GET", THUMB, "").await.0, 404);
    assert_eq!(refused(&bench, "DELETE", THUMB, "").await.0, 404);
}

#[tokio::test]
async fn errors_name_the_invalid_field_of_a_route() {
    let bench = bench();
    deployed(&bench).await;
    for (document, word) in [
        (json!({ "path": "/", "function": "hello", "pahts": 1 }), "pahts"),
        (json!({ "function": "hello" }), "path"),
        (json!({ "path": "/" }), "function"),
        (json!({ "path": "/", "function": "" }), "route \"thumb\": function: missing"),
        (json!({ "path": "/", "function": "Hello" }), "route \"thumb\": function: "),
        (json!({ "path": "/", "function": "hello", "qualifier": "No" }), "route \"thumb\": qualifier: "),
        (json!({ "path": "/", "function": "hello", "filters": [{}] }), "route \"thumb\": filters[0].use: missing"),
        (json!({ "path": "/", "function": "hello", "filters": [{ "use": 1 }] }), "route \"thumb\": filters[0].use: "),
        (
            json!({ "path": "/", "function": "hello", "filters": [{ "use": "no-such-filter" }] }),
            "route \"thumb\": filters[0].use: ",
        ),
        (json!({ "path": "x", "function": "hello" }), "route \"thumb\": path: "),
        (json!({ "path": "/", "host": "a:1", "function": "hello" }), "route \"thumb\": host: "),
        (json!({ "path": "/", "function": "hello", "methods": ["get"] }), "route \"thumb\": methods[0]: "),
    ] {
        let (status, code, why) = refused(&bench, "PUT", THUMB, document.to_string()).await;
        assert_eq!((status, code.as_str()), (400, "bad_request"), "{document}: {why}");
        assert!(why.contains(word), "{document}: {why}");
    }
    let nowhere = json!({ "path": "/", "function": "unknown" }).to_string();
    let (status, _, why) = refused(&bench, "PUT", THUMB, nowhere).await;
    assert_eq!(status, 404);
    assert!(why.contains("function: there is no function unknown.default"), "{why}");
}

#[tokio::test]
async fn a_conflict_names_the_other_route() {
    let bench = bench();
    deployed(&bench).await;
    let at = |path: &str| json!({ "path": path, "function": "hello" }).to_string();
    assert_eq!(ask(&bench, "PUT", THUMB, at("/a/{x}")).await.status(), 200);
    let (status, code, why) = refused(&bench, "PUT", "/v1/namespaces/default/routes/b", at("/a/{y}")).await;
    assert_eq!((status, code.as_str()), (409, "conflict"));
    assert!(why.starts_with("route \"b\": ") && why.contains("thumb.default"), "{why}");
}

#[tokio::test]
async fn the_filters_are_documented() {
    let (status, list) = json_of(ask(&bench(), "GET", "/v1/filters", "").await).await;
    assert_eq!(status, 200);
    let names: Vec<_> = list.as_array().unwrap().iter().map(|filter| filter["name"].as_str().unwrap()).collect();
    let expected: Vec<_> = onrush_filters::documentation().iter().map(|filter| filter.name).collect();
    assert_eq!(names, expected);
}

/// The router serves exactly the methods that the document lists for each path.
#[tokio::test]
async fn the_openapi_document_and_the_router_agree() {
    let bench = bench();
    let (_, document) = json_of(ask(&bench, "GET", "/openapi.json", "").await).await;
    let paths = document["paths"].as_object().unwrap();
    let rows: usize = paths.values().map(|path| path.as_object().unwrap().len()).sum();
    assert_eq!(rows, super::endpoints().count(), "two endpoints share a method and a path");
    for (path, methods) in paths {
        let real = path.replace(['{', '}'], "");
        let answer = ask(&bench, "TRACE", &real, "").await;
        assert_eq!(answer.status(), 405, "{path} is not served");
        let allow = answer.headers()["allow"].to_str().unwrap();
        let served: BTreeSet<_> = allow.split(',').filter(|method| *method != "HEAD").map(str::to_lowercase).collect();
        let said: BTreeSet<_> = methods.as_object().unwrap().keys().cloned().collect();
        assert_eq!(served, said, "{path}");
    }
}

#[tokio::test]
async fn a_secret_is_set_and_listed_and_its_value_is_never_returned() {
    const SECRETS: &str = "/v1/namespaces/default/secrets";
    let bench = bench();
    let key = format!("{SECRETS}/s3-key");
    let spec =
        |name: &str| json!({ "digest": bench.artifacts.add(b"component").digest, "secrets": [name] }).to_string();
    let (status, _, why) = refused(&bench, "PUT", HELLO, spec("s3-key")).await;
    assert!(status == 404 && why.contains("onrush secret set s3-key"), "{status} {why}");
    let (status, set) = json_of(ask(&bench, "PUT", &key, r#"{"value":"hunter2"}"#).await).await;
    assert_eq!((status, &set["laggards"]), (200, &json!([])), "{set}");
    assert_eq!(ask(&bench, "PUT", HELLO, spec("s3-key")).await.status(), 200);
    for path in [SECRETS, "/v1/secrets"] {
        let (_, listed) = json_of(ask(&bench, "GET", path, "").await).await;
        let one = &listed[0];
        assert_eq!(
            (&one["name"], &one["variable"], &one["functions"]),
            (&json!("s3-key"), &json!("S3_KEY"), &json!(["hello"]))
        );
        assert!(!listed.to_string().contains("hunter2"), "{listed}");
    }
    let (_, described) = json_of(ask(&bench, "GET", HELLO, "").await).await;
    assert_eq!(described["secrets"], json!(["s3-key"]));
    assert!(!described.to_string().contains("hunter2"));
    assert!(!format!("{:?}", bench.store.watch().borrow()).contains("hunter2"));

    assert_eq!(refused(&bench, "DELETE", &key, "").await.1, "conflict");
    for wrong in
        [r#"{"value":["hunter2"]}"#, r#"{"valeu":"hunter2"}"#, r#"{"value":"hunter2\u0000"}"#, r#"{"value":""}"#]
    {
        let (status, code, why) = refused(&bench, "PUT", &key, wrong).await;
        assert_eq!((status, code.as_str()), (400, "bad_request"));
        assert!(!why.contains("hunter2"), "{why}");
    }
    assert_eq!(refused(&bench, "PUT", &format!("{SECRETS}/path"), r#"{"value":"x"}"#).await.0, 400);
    assert_eq!(ask(&bench, "DELETE", HELLO, "").await.status(), 200);
    assert_eq!(ask(&bench, "DELETE", &key, "").await.status(), 200);
    assert_eq!(json_of(ask(&bench, "POST", "/v1/cluster/keys", "").await).await.1["secrets"], 0);
}
