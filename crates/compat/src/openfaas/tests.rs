use axum::body::{Body, to_bytes};
use futures::StreamExt as _;
use http::Request;
use onrush_api::{Config, testing::Bench};
use onrush_types::RuntimeKind;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use crate::testing::{bench, bench_with, private_bench};

async fn ask(bench: &Bench, method: &str, path: &str, document: &Value) -> (u16, Value) {
    let body = if document.is_null() { Body::empty() } else { Body::from(document.to_string()) };
    let request = Request::builder().method(method).uri(path).body(body).unwrap();
    let response = bench.api.router().unwrap().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let bytes = to_bytes(response.into_body(), 1 << 20).await.unwrap();
    (status, serde_json::from_slice(&bytes).unwrap_or_default())
}

const FUNCTIONS: &str = "/system/functions";

/// A deployment as `faas-cli` sends it, with `null` for missing members.
fn deployment(image: &str) -> Value {
    json!({
        "service": "thumb", "image": image, "namespace": "openfaas-fn", "envProcess": "", "constraints": null,
        "envVars": { "exec_timeout": "20s", "QUALITY": "80" }, "secrets": [], "labels": { "team": "feed" },
        "annotations": {}, "limits": { "memory": "64Mi", "cpu": "" }, "requests": null, "readOnlyRootFilesystem": false,
    })
}

/// The requests of `faas-cli` in the order of its commands.
#[tokio::test]
async fn faas_cli_manages_a_function_from_its_first_deploy_to_its_removal() {
    let bench = bench();
    let (_, info) = ask(&bench, "GET", "/system/info", &Value::Null).await;
    assert_eq!(info["provider"]["provider"], "onrush");
    assert!(info["version"]["release"].is_string() && info["provider"]["version"]["release"].is_string(), "{info}");
    assert_eq!(ask(&bench, "GET", FUNCTIONS, &Value::Null).await, (200, json!([])));

    let wasm = bench.artifacts.add(b"\0asm component");
    let image = format!("registry.example/thumb@sha256:{}", wasm.digest);
    let document = deployment(&image);
    assert_eq!(ask(&bench, "PUT", FUNCTIONS, &document).await.0, 404, "the reason to create it");
    assert_eq!(ask(&bench, "POST", FUNCTIONS, &document).await.0, 202);
    assert_eq!(ask(&bench, "PUT", FUNCTIONS, &document).await.0, 200);
    let spec = bench.api.list(None, false).await.unwrap()[0].latest.spec.clone();
    assert_eq!((spec.runtime, spec.limits.memory, spec.limits.timeout.as_secs()), (RuntimeKind::Wasm, 64 << 20, 20));

    let path = "/system/function/thumb?namespace=openfaas-fn&usage=1";
    let (status, one) = ask(&bench, "GET", path, &Value::Null).await;
    assert_eq!((status, &one["image"], &one["availableReplicas"]), (200, &json!(image), &json!(1)));
    assert_eq!((&one["labels"]["team"], &one["envVars"]["QUALITY"]), (&json!("feed"), &json!("80")));
    let list = format!("{FUNCTIONS}?namespace=openfaas-fn");
    assert_eq!(ask(&bench, "GET", &list, &Value::Null).await, (200, json!([one])));

    let request = Request::get("/system/logs?follow=true&name=thumb&tail=-1").body(Body::empty()).unwrap();
    let logs = bench.api.router().unwrap().oneshot(request).await.unwrap();
    let lines = logs.into_body().into_data_stream().take(2);
    let texts: Vec<_> =
        lines.map(|line| serde_json::from_slice::<Value>(&line.unwrap()).unwrap()["text"].take()).collect().await;
    assert!(texts[0].as_str().unwrap().contains("at most 10000 lines") && texts[1] == "tail 10000", "{texts:?}");

    let scaled = json!({ "serviceName": "thumb", "replicas": 3, "namespace": "openfaas-fn" });
    assert_eq!(ask(&bench, "POST", "/system/scale-function/thumb", &scaled).await.0, 202);
    let photo = json!({ "photo": 7 });
    assert_eq!(ask(&bench, "POST", "/function/thumb.openfaas-fn?width=100", &photo).await, (200, photo));
    let gone = json!({ "functionName": "thumb", "namespace": "openfaas-fn" });
    assert_eq!(ask(&bench, "DELETE", FUNCTIONS, &gone).await.0, 202);
    assert_eq!(ask(&bench, "DELETE", FUNCTIONS, &gone).await.0, 404);
}

#[tokio::test]
async fn a_function_is_shown_as_it_was_deployed() {
    let bench = bench();
    let wasm = bench.artifacts.add(b"\0asm component");
    let mut document = deployment(&format!("sha256:{}", wasm.digest));
    document["envProcess"] = json!("python3 index.py");
    assert_eq!(ask(&bench, "POST", FUNCTIONS, &document).await.0, 202);
    let (_, one) = ask(&bench, "GET", "/system/function/thumb?namespace=openfaas-fn", &Value::Null).await;
    for member in ["image", "namespace", "envProcess", "envVars", "secrets", "labels", "annotations"] {
        assert_eq!(one[member], document[member], "{member}");
    }
    let (_, all) = ask(&bench, "GET", FUNCTIONS, &Value::Null).await;
    assert_eq!(all[0]["namespace"], "default", "the name that the client uses");
    let spec = bench.api.list(None, false).await.unwrap()[0].latest.spec.clone();
    assert_eq!(spec.environment["fprocess"], "python3 index.py");
}

#[tokio::test]
async fn timeouts_have_the_format_of_the_watchdog_and_other_limits_are_refused() {
    let bench = bench();
    let wasm = bench.artifacts.add(b"\0asm component");
    let mut document = deployment(&format!("sha256:{}", wasm.digest));
    for (timeout, seconds) in [("30", 30), ("1m30s", 90), ("0s", 900), ("1h", 900), ("", 30)] {
        document["envVars"]["exec_timeout"] = json!(timeout);
        assert_eq!(ask(&bench, "POST", FUNCTIONS, &document).await.0, 202, "{timeout}");
        let spec = bench.api.list(None, false).await.unwrap()[0].latest.spec.clone();
        assert_eq!(spec.limits.timeout.as_secs(), seconds, "{timeout}");
    }
    document["limits"] = json!({ "nvidia.com/gpu": "1" });
    let (status, error) = ask(&bench, "POST", FUNCTIONS, &document).await;
    assert!(status == 400 && error["message"].as_str().unwrap().starts_with("limits.nvidia.com/gpu: "), "{error}");
}

#[tokio::test]
async fn an_image_of_a_registry_that_is_not_permitted_is_refused_with_an_alternative() {
    let (status, error) = ask(&bench(), "POST", FUNCTIONS, &deployment("ghcr.io/openfaas/figlet:latest")).await;
    assert_eq!(status, 400);
    assert!(error["message"].as_str().unwrap().contains("onrush deploy NAME --image"), "{error}");
}

#[tokio::test]
async fn calls_have_the_gateways_paths() {
    let bench = bench();
    let wasm = bench.artifacts.add(b"\0asm component");
    ask(&bench, "POST", FUNCTIONS, &deployment(&format!("sha256:{}", wasm.digest))).await;
    for path in
        ["/function/thumb", "/function/thumb/", "/function/thumb.openfaas-fn/a/b?c=d", "/function/thumb.default"]
    {
        let request = Request::builder().method("PUT").uri(path).body(Body::from("hi")).unwrap();
        let response = bench.api.router().unwrap().oneshot(request).await.unwrap();
        assert_eq!(response.status(), 200, "{path}");
        assert!(response.headers().contains_key("x-call-id"), "{path}");
        assert_eq!(response.headers()["content-security-policy"], "sandbox", "a page must not act as the API");
    }
    let seen = bench.invoke.seen().await;
    let paths: Vec<_> =
        seen.iter().map(|(_, _, method, uri)| format!("{method} {}", uri.path_and_query().unwrap())).collect();
    assert_eq!(paths, ["PUT /", "PUT /", "PUT /a/b?c=d", "PUT /"]);
    assert_eq!(ask(&bench, "POST", "/function/unknown", &Value::Null).await.0, 404);
}

#[tokio::test]
async fn an_asynchronous_call_is_accepted_and_can_be_cancelled() {
    let bench = bench();
    let wasm = bench.artifacts.add(b"\0asm component");
    ask(&bench, "POST", FUNCTIONS, &deployment(&format!("sha256:{}", wasm.digest))).await;
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", receiver.local_addr().unwrap());
    let request = Request::post("/async-function/thumb.openfaas-fn/a?b=c").header("x-callback-url", &url);
    let response = bench.api.router().unwrap().oneshot(request.body(Body::from("hi")).unwrap()).await.unwrap();
    assert_eq!(response.status(), 202);
    let id = response.headers()["x-call-id"].to_str().unwrap();
    let call = bench.calls.find(id.parse().unwrap()).await.unwrap().unwrap();
    assert_eq!(call.record().function.to_string(), "thumb.default");
    assert_eq!(call.record().policy.callback.as_deref(), Some(&*url));
    let path = format!("/async-function/{id}");
    assert_eq!(ask(&bench, "DELETE", &path, &Value::Null).await.0, 202);
    assert_eq!(bench.calls.find(id.parse().unwrap()).await.unwrap().unwrap().state(), "cancelled");
    assert_eq!(ask(&bench, "POST", "/async-function/unknown", &Value::Null).await.0, 404);
    assert!(bench.invoke.seen().await.is_empty());
}

#[tokio::test]
async fn functions_see_the_id_of_a_call_which_clients_may_choose() {
    let bench = bench();
    let wasm = bench.artifacts.add(b"\0asm component");
    ask(&bench, "POST", FUNCTIONS, &deployment(&format!("sha256:{}", wasm.digest))).await;
    for own in [None, Some("order-7")] {
        let request = Request::post("http://api.example:7070/function/thumb");
        let request = own.into_iter().fold(request, |request, id| request.header("x-call-id", id));
        let response = bench.api.router().unwrap().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        let seen = bench.headers.last();
        assert_eq!(seen["x-start-time"], response.headers()["x-start-time"]);
        assert_eq!(seen["x-call-id"], response.headers()["x-call-id"]);
        assert_eq!(seen["x-call-id"], own.unwrap_or(response.headers()["x-onrush-invocation"].to_str().unwrap()));
        assert_eq!(seen["host"], "api.example:7070", "the host of an HTTP/2 request");
    }
}

#[tokio::test]
async fn the_body_of_a_call_is_limited_and_its_reply_is_not() {
    let bench = bench_with(Config { max_call_body: 4, ..Config::default() });
    let wasm = bench.artifacts.add(b"\0asm component");
    ask(&bench, "POST", FUNCTIONS, &deployment(&format!("sha256:{}", wasm.digest))).await;
    let call = async |body: Body| {
        let request = Request::post("/function/thumb").body(body).unwrap();
        bench.api.router().unwrap().oneshot(request).await.unwrap()
    };
    assert_eq!(call(Body::from("12345")).await.status(), 413);
    // A body of unknown length is cut off at the limit.
    let chunks = futures::stream::iter(["123", "45"].map(Ok::<_, std::io::Error>));
    assert!(to_bytes(call(Body::from_stream(chunks)).await.into_body(), 99).await.is_err());
    bench.invoke.then(Ok(http::Response::new(onrush_invoke::Body::whole("123456")))).await;
    assert_eq!(to_bytes(call(Body::from("1234")).await.into_body(), 99).await.unwrap(), "123456");
}

#[tokio::test]
async fn private_clusters_require_a_token() {
    let bench = private_bench();
    for path in ["/system/functions", "/function/hello"] {
        assert_eq!(ask(&bench, "GET", path, &Value::Null).await.0, 401, "{path}");
    }
}

#[tokio::test]
async fn logs_are_json_lines_and_can_be_filtered() {
    let bench = bench();
    let wasm = bench.artifacts.add(b"\0asm component");
    ask(&bench, "POST", FUNCTIONS, &deployment(&format!("sha256:{}", wasm.digest))).await;
    let (status, line) = ask(&bench, "GET", "/system/logs?name=thumb&tail=3", &Value::Null).await;
    assert_eq!((status, &line["text"]), (200, &json!("tail 3")));
    let (_, line) = ask(&bench, "GET", "/system/logs?name=thumb&tail=-1&follow=false", &Value::Null).await;
    assert_eq!(line["text"], "tail 4294967295", "faas-cli asks for all lines in this way");
    let since = "/system/logs?name=thumb&since=1970-01-01T01:00:00%2B01:00";
    assert_eq!(ask(&bench, "GET", since, &Value::Null).await.1["timestamp"], "1970-01-01T00:00:00.007Z");
    assert_eq!(line["timestamp"], "1970-01-01T00:00:00.007Z");
    let (_, none) = ask(&bench, "GET", "/system/logs?name=thumb&since=2026-01-01T00:00:00Z", &Value::Null).await;
    assert_eq!(none, Value::Null);
    assert_eq!(ask(&bench, "GET", "/system/logs?name=thumb&since=yesterday", &Value::Null).await.0, 400);
    assert_eq!(ask(&bench, "GET", "/system/namespaces", &Value::Null).await.1, json!(["default"]));
    for (method, path) in [("GET", "/system/namespace/shop"), ("POST", "/system/namespace/")] {
        assert_eq!(ask(&bench, method, path, &Value::Null).await.0, 501, "{method} {path}");
    }
}

#[tokio::test]
async fn secrets_are_created_updated_listed_used_and_removed() {
    const SECRETS: &str = "/system/secrets";
    for name in ["s3-key", "tls.crt", "2fa"] {
        let bench = bench();
        let document = json!({ "name": name, "namespace": "openfaas-fn", "value": "hunter2" });
        assert_eq!(ask(&bench, "PUT", SECRETS, &document).await.0, 404, "an update of a missing secret");
        assert_eq!(ask(&bench, "POST", SECRETS, &document).await.0, 202, "{name}");
        assert_eq!(ask(&bench, "POST", SECRETS, &document).await.0, 409);
        assert_eq!(ask(&bench, "PUT", SECRETS, &document).await.0, 202);
        let listed = json!([{ "name": name, "namespace": "openfaas-fn" }]);
        assert_eq!(ask(&bench, "GET", &format!("{SECRETS}?namespace=openfaas-fn"), &Value::Null).await, (200, listed));
        let wasm = bench.artifacts.add(b"\0asm component");
        let mut document = deployment(&format!("sha256:{}", wasm.digest));
        document["secrets"] = json!([name]);
        assert_eq!(ask(&bench, "POST", FUNCTIONS, &document).await.0, 202);
        let (_, function) = ask(&bench, "GET", "/system/function/thumb", &Value::Null).await;
        assert_eq!(function["secrets"], json!([name]));
        let gone = json!({ "name": name });
        assert_eq!(ask(&bench, "DELETE", SECRETS, &gone).await.0, 409, "a function names it");
        ask(&bench, "DELETE", FUNCTIONS, &json!({ "functionName": "thumb" })).await;
        assert_eq!(ask(&bench, "DELETE", SECRETS, &gone).await.0, 202);
    }
}

#[tokio::test]
async fn a_secret_from_a_file_is_text_in_base64() {
    let bench = bench();
    for (document, status) in [
        // What `faas-cli secret create --from-file` sends.
        (json!({ "name": "both", "value": "hunter2", "rawValue": "aHVudGVyMg==" }), 202),
        (json!({ "name": "raw", "rawValue": "aHVudGVyMg==" }), 202),
        (json!({ "name": "bytes", "rawValue": "/w==" }), 400),
        (json!({ "name": "neither" }), 400),
    ] {
        assert_eq!(ask(&bench, "POST", "/system/secrets", &document).await.0, status, "{document}");
    }
}
