//! Handlers under `awslambdaric`, AWS's runtime for Python from PyPI, and a Flask app. `./x test` installs a Python
//! with both; without it these tests are skipped.

use std::{path::Path, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::future::join_all;
use onrush_invoke::Body;
use onrush_process::Config;
use onrush_tests::skip;
use onrush_types::FunctionSpec;
use serde_json::{Value, json};
use tokio::{net::TcpListener, process::Command, time::timeout};

use super::bench::{Bench, LONG, read_body};

const HANDLERS: &str = r#"
import os, sys, time

def handler(event, context):
    path = event["rawPath"]
    if path == "/raise":
        raise ValueError("no such thing")
    if path == "/sleep":
        time.sleep(1000)
    if path == "/exit":
        os._exit(3)
    if path == "/huge":
        return "x" * (7 << 20)
    if path == "/large":
        return "x" * (5 << 20)
    if path == "/nothing":
        return None
    if path == "/bytes":
        return b"\x00\xff"
    if path == "/context":
        return {
            "id": context.aws_request_id == event["requestContext"]["requestId"],
            "left": context.get_remaining_time_in_millis(),
            "arn": context.invoked_function_arn,
            "function": [context.function_name, context.function_version, context.memory_limit_in_mb],
            "client": context.client_context.custom,
            "trace": os.environ["_X_AMZN_TRACE_ID"],
        }
    if path == "/meet":
        folder = event["rawQueryString"]
        open(f"{folder}/{context.aws_request_id}", "w").close()
        while len(os.listdir(folder)) < 3:
            time.sleep(0.005)
        return os.getppid()
    print("serving", path)
    return {"path": path, "text": "Zo\u00eb"}
"#;

/// The path of a Python with the packages.
fn find_python() -> Option<String> {
    #[allow(clippy::disallowed_methods, reason = "set by ./x test")]
    let python = std::env::var("ONRUSH_PYTHON").ok();
    if python.is_none() {
        skip::missing_tool("ONRUSH_PYTHON does not name a Python with awslambdaric and flask");
    }
    python
}

async fn start(python: String, handler: &str, change_spec: impl FnOnce(&mut FunctionSpec)) -> Bench {
    let script = "#!/bin/sh\nexec \"$PYTHON\" -m awslambdaric \"$_HANDLER\"";
    let config = Config { init_timeout: Some(LONG), ..Config::default() };
    Bench::start(config, &[("bootstrap", script), ("app.py", HANDLERS)], |spec| {
        spec.environment.extend([("PYTHON".to_owned(), python), ("_HANDLER".to_owned(), handler.to_owned())]);
        change_spec(spec);
    })
    .await
}

#[tokio::test]
async fn replies_are_returned_unchanged_and_failures_are_explained() {
    let Some(python) = find_python() else { return };
    let bench = start(python, "app.handler", |_| ()).await;
    let get = async |path: &str| {
        let request = http::Request::get(format!("http://shop.example{path}"));
        read_body(bench.send(request, Body::empty(), LONG).await.unwrap()).await
    };
    assert_eq!(get("/").await, r#"{"path": "/", "text": "Zo\u00eb"}"#);
    assert_eq!(get("/nothing").await, "null");
    assert_eq!(get("/bytes").await, &b"\x00\xff"[..]);
    assert_eq!(get("/large").await.len(), 5 << 20);
    for (path, words) in [
        ("/raise", "ValueError: no such thing"),
        ("/exit", "exit status: 3"),
        ("/huge", "the function's reply is larger than 6291556 bytes"),
        ("/sleep", "longer than its timeout"),
    ] {
        let timeout = if path == "/sleep" { Duration::from_secs(5) } else { LONG };
        let error = bench.get(path, timeout).await.unwrap_err();
        assert!(error.message().ends_with(words), "{path}: {error}");
        assert_eq!(get("/nothing").await, "null", "after {path}");
    }
    assert!(bench.log.contains("serving /") && bench.log.contains("[ERROR] ValueError: no such thing"));
}

#[tokio::test]
async fn a_handler_gets_its_context() {
    let Some(python) = find_python() else { return };
    let bench = start(python, "app.handler", |_| ()).await;
    let trace = "Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1";
    let request = http::Request::get("http://shop.example/context")
        .header("x-amz-client-context", STANDARD.encode(r#"{"custom":{"foo":"bar","baz":123}}"#))
        .header("x-amzn-trace-id", trace);
    let reply = read_body(bench.send(request, Body::empty(), LONG).await.unwrap()).await;
    let mut reply: Value = serde_json::from_slice(&reply).unwrap();
    let left = reply["left"].take().as_u64().unwrap();
    assert!((1..=40_000).contains(&left), "{left}");
    let expected = json!({
        "id": true,
        "left": null,
        "arn": "arn:aws:lambda:us-east-1:000000000000:function:shop",
        "function": ["shop", "3", "128"],
        "client": { "foo": "bar", "baz": 123 },
        "trace": trace,
    });
    assert_eq!(reply, expected);
}

#[tokio::test]
async fn the_error_of_a_failed_import_names_the_module() {
    let Some(python) = find_python() else { return };
    let bench = start(python, "nosuch.handler", |_| ()).await;
    let error = bench.get_root().await.unwrap_err();
    let words = "Runtime.ImportModuleError: Unable to import module 'nosuch': No module named 'nosuch'";
    assert!(error.message().ends_with(words), "{error}");
}

#[tokio::test]
async fn a_program_may_have_several_concurrent_calls() {
    let Some(python) = find_python() else { return };
    let bench = start(python, "app.handler", |spec| spec.process.calls = Some(3)).await;
    let path = format!("/meet?{}", bench.create_folder("meeting").display());
    let mut parents: Vec<_> =
        join_all((0..3).map(|_| bench.get(&path, LONG))).await.into_iter().map(Result::unwrap).collect();
    parents.dedup();
    assert_eq!(parents.len(), 1, "the three workers have one parent");
}

#[tokio::test]
async fn a_flask_app_runs_as_a_function() {
    let Some(python) = find_python() else { return };
    let app = r#"
import flask
app = flask.Flask(__name__)

@app.route("/greet/<name>", methods=["POST"])
def greet(name):
    return f"{flask.request.host}: {name} sent {len(flask.request.data)} bytes\n", 201, {"x-made-by": "flask"}
"#;
    let script = "#!/bin/sh\nexec \"$PYTHON\" -m flask run --port \"$PORT\"";
    let config = Config { init_timeout: Some(LONG), ..Config::default() };
    let bench = Bench::start(config, &[("bootstrap", script), ("app.py", app)], |spec| {
        spec.environment.insert("PYTHON".to_owned(), python);
        spec.process.http = true;
    })
    .await;
    for size in [3, 1 << 20] {
        let request = http::Request::post("http://shop.example/greet/ada?x=1");
        let reply = bench.send(request, Body::whole(vec![7; size]), LONG).await.unwrap();
        assert_eq!(reply.status(), 201);
        assert_eq!(reply.headers()["x-made-by"], "flask");
        assert_eq!(read_body(reply).await, format!("shop.example: ada sent {size} bytes\n"));
    }
    let missing = bench.send(http::Request::get("http://shop.example/no"), Body::empty(), LONG).await.unwrap();
    assert_eq!(missing.status(), 404);
}

#[tokio::test]
async fn the_managed_runtime_ends_quietly_when_its_node_closes_the_runtime_api() {
    const PYTHON: &str = "/usr/bin/python3";
    if !Path::new(PYTHON).is_file() {
        skip::missing_tool("/usr/bin/python3 is not installed");
        return;
    }
    let api = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = Command::new(PYTHON);
    client.args(["-c", include_str!("../../src/entry_point/runtime_client.py")]).env("_HANDLER", "builtins.max");
    client.env("AWS_LAMBDA_RUNTIME_API", api.local_addr().unwrap().to_string()).kill_on_drop(true);
    let close_connections = async { while api.accept().await.is_ok() {} };
    let output = tokio::select! {
        output = timeout(LONG, client.output()) => output.unwrap().unwrap(),
        () = close_connections => panic!("the listener has failed"),
    };
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}
