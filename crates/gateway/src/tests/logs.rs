//! Log lines for failed calls, and records of all calls.

use std::{
    io,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use http::Response;
use http_body_util::Full;
use onrush_invoke::{Body, Invocation, InvokeError};
use onrush_types::{CallOutcome, Code};
use serde_json::{Value, json};
use tokio::{io::AsyncWriteExt as _, sync::Notify};
use tracing::subscriber::DefaultGuard;

use super::harness::{
    TestGateway, body_channel, echo, read_to_close, read_until, spawn, start_gateway, start_private_gateway, wait_until,
};
use crate::Config;

/// The log lines of the current thread, on which a test and its gateway run.
#[derive(Clone, Default)]
struct CapturedLog(Arc<Mutex<Vec<u8>>>);

impl io::Write for CapturedLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl CapturedLog {
    /// Captures lines at the default log level until the guard is dropped.
    fn start() -> (Self, DefaultGuard) {
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone()).finish();
        (log, tracing::subscriber::set_default(subscriber))
    }

    /// The lines that contain a text.
    fn lines_with(&self, text: &str) -> Vec<String> {
        let log = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
        log.lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
    }

    async fn wait_for(&self, text: &str) -> String {
        wait_until(|| !self.lines_with(text).is_empty()).await;
        self.lines_with(text).remove(0)
    }
}

async fn never_answer(_: Invocation) -> Result<Response<Body>, InvokeError> {
    std::future::pending().await
}

/// Sends `first`, and ends the reply after a notification.
async fn start_two_step_gateway() -> (TestGateway, Arc<Notify>) {
    let finish = Arc::new(Notify::new());
    let notified = Arc::clone(&finish);
    let answer = move |_| {
        let notified = Arc::clone(&notified);
        async move {
            let (sender, body) = body_channel();
            spawn(async move {
                sender.send(Ok(Bytes::from("first"))).await.unwrap();
                notified.notified().await;
            });
            Ok(Response::new(Body::stream(body)))
        }
    };
    (start_gateway(Config::default(), answer).await, finish)
}

#[tokio::test]
async fn a_call_that_the_platform_refuses_or_loses_leaves_one_log_line() {
    let (log, _guard) = CapturedLog::start();
    let answer = |call: Invocation| async move {
        Err::<Response<Body>, _>(match call.request.uri().path() {
            "/full" => InvokeError::refused(Code::Overloaded, "the queue is full"),
            "/limit" => InvokeError::refused(Code::RateLimited, "too many\ncalls"),
            "/lost" => InvokeError::interrupted(Code::OutcomeUnknown, "connection reset"),
            _ => InvokeError::function(Code::FunctionFailed, "trap"),
        })
    };
    let gateway = start_gateway(Config::default(), answer).await;
    let function = "function=hello.default";
    for (path, expected) in [
        ("hello/full", &["WARN", "call refused", function, "code=\"overloaded\"", "reached=\"not sent\""][..]),
        ("hello/limit", &["INFO", "call refused", function, "reason=\"too many\\ncalls\""]),
        ("hello/lost", &["WARN", "call failed", function, "reached=\"may have run\"", "duration="]),
        ("missing", &["INFO", "path=\"/function/missing\"", "code=\"not_found\""]),
    ] {
        let response = gateway.get(&format!("/function/{path}")).await;
        let lines = log.lines_with(response.header("x-onrush-invocation"));
        assert_eq!(lines.len(), 1, "{path}: {lines:?}");
        assert!(expected.iter().all(|part| lines[0].contains(part)), "{path}: {lines:?}");
    }
    let failed = gateway.get("/function/hello/trap").await;
    let lines = log.lines_with(failed.header("x-onrush-invocation"));
    assert!(lines.is_empty(), "a failure of the function is not one of the platform: {lines:?}");
}

#[tokio::test]
async fn a_reason_that_a_public_route_hides_from_its_client_is_logged() {
    let (log, _guard) = CapturedLog::start();
    let answer = |_| async { Ok(Response::builder().header("content-length", 9).body(Body::from("short")).unwrap()) };
    let gateway = start_private_gateway(Some(Arc::default()), Config::default(), answer).await;
    gateway.set_route("open", json!({ "path": "/", "function": "hello", "filters": [{ "use": "public" }] })).await;

    let response = gateway.get("/").await;
    assert_eq!(response.status, 502);
    assert!(!String::from_utf8_lossy(&response.body).contains("content-length"));
    assert!(log.wait_for(response.header("x-onrush-invocation")).await.contains("declared content-length 9"));
}

#[tokio::test]
async fn a_client_that_disconnects_before_the_end_of_the_reply_leaves_a_log_line() {
    let (log, _guard) = CapturedLog::start();
    let gateway = start_gateway(Config::default(), never_answer).await;
    let stream = gateway.send_raw(b"GET /function/hello HTTP/1.1\r\nhost: h\r\n\r\n").await;
    gateway.wait_until_running(1).await;
    drop(stream);
    let line = log.wait_for("call cancelled").await;
    assert!(line.contains("reached=\"may have run\"") && !line.contains("node="), "{line}");

    let (log, _guard) = CapturedLog::start();
    let (gateway, _finish) = start_two_step_gateway().await;
    let mut stream = gateway.send_raw(b"GET /function/hello HTTP/1.1\r\nhost: h\r\n\r\n").await;
    read_until(&mut stream, "first").await;
    drop(stream);
    let line = log.wait_for("call cancelled").await;
    assert!(line.contains("node=\"worker-7\"") && line.contains("code=\"cancelled\""), "{line}");
}

#[tokio::test]
async fn a_stream_that_has_sent_its_declared_length_is_not_cancelled() {
    let (log, _guard) = CapturedLog::start();
    let answer = |_| async {
        let (sender, body) = body_channel();
        spawn(async move {
            sender.send(Ok(Bytes::from("whole"))).await.unwrap();
            sender.closed().await;
        });
        Ok(Response::builder().header("content-length", 5).body(Body::stream(body)).unwrap())
    };
    let mut config = Config::default();
    config.server.http2_max_resets = 1;
    let gateway = start_gateway(config, answer).await;

    let mut stream = gateway.send_raw(b"").await;
    for _ in 0..5 {
        stream.write_all(b"GET /function/hello HTTP/1.1\r\nhost: h\r\n\r\n").await.unwrap();
        read_until(&mut stream, "whole").await;
    }
    wait_until(|| gateway.call_records.count() == 5).await;
    assert_eq!(log.lines_with("call cancelled"), [""; 0]);
}

#[tokio::test]
async fn log_lines_over_the_limit_are_left_out_and_counted() {
    let (log, _guard) = CapturedLog::start();
    let gateway = start_gateway(Config { failure_log_rate: 0, ..Config::default() }, echo).await;
    for _ in 0..5 {
        assert_eq!(gateway.get("/function/missing").await.status, 404);
    }
    let count_suppressed = || -> u32 {
        let lines = log.lines_with("suppressed=");
        lines.iter().map(|line| line.rsplit_once("suppressed=").unwrap().1.parse::<u32>().unwrap()).sum()
    };
    wait_until(|| count_suppressed() == 5).await;
    assert!(log.lines_with("invocation=").is_empty());
}

#[tokio::test]
async fn a_record_has_no_credential_of_its_path() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.set_route("join", json!({ "path": "/join/{team}/{token}", "function": "hello" })).await;
    for (path, recorded) in [("/join/red/x7", "/join/red/…"), ("/function/hello/reset/x7", "/function/hello/reset/…")]
    {
        gateway.get(path).await;
        gateway.call_records.wait_for("path", json!(recorded)).await;
    }
}

#[tokio::test]
async fn a_call_is_recorded_after_the_last_byte_of_its_reply() {
    let (gateway, finish) = start_two_step_gateway().await;
    let head = b"GET /function/hello/a\"b?key=secret HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n";
    let mut stream = gateway.send_raw(head).await;
    let text = read_until(&mut stream, "first").await;
    assert_eq!(gateway.call_records.count(), 0);
    finish.notify_one();
    read_to_close(&mut stream).await;
    let record = gateway.call_records.wait_for("status", json!(200)).await;
    for (key, value) in [
        ("client", json!("127.0.0.1")),
        ("method", json!("GET")),
        ("path", json!("/function/hello/a\"b")),
        ("function", json!("hello.default")),
        ("version", json!(1)),
        ("node", json!("worker-7")),
        ("response_bytes", json!(5)),
        ("code", Value::Null),
    ] {
        assert_eq!(record.json[key], value, "{key}");
    }
    assert!(text.contains(record.json["invocation"].as_str().unwrap()), "{text}");
    assert!(record.text.contains(" GET \"/function/hello/a\\\"b\" 200 hello.default@1 worker-7 "), "{}", record.text);
}

#[tokio::test]
async fn a_record_tells_refusals_failures_and_server_errors_apart() {
    let answer = |call: Invocation| async move {
        match call.request.uri().path() {
            "/full" => Err(InvokeError::refused(Code::Overloaded, "the queue is full")),
            "/trap" => Err(InvokeError::function(Code::FunctionFailed, "trap")),
            "/500" => Ok(Response::builder().status(500).body(Body::empty()).unwrap()),
            _ => Ok(Response::new(Body::empty())),
        }
    };
    let gateway = start_gateway(Config::default(), answer).await;
    for (path, outcome) in [
        ("/full", CallOutcome::Refused(Code::Overloaded)),
        ("/trap", CallOutcome::Failed(Code::FunctionFailed)),
        ("/500", CallOutcome::ServerError),
        ("/", CallOutcome::Replied),
    ] {
        let path = format!("/function/hello{path}");
        gateway.get(&path).await;
        assert_eq!(gateway.call_records.wait_for("path", json!(path)).await.outcome, outcome, "{path}");
    }
}

#[tokio::test]
async fn failed_calls_and_replies_without_a_body_are_recorded_too() {
    let gateway = start_gateway(Config::default(), echo).await;
    gateway.set_route("put", json!({ "path": "/put", "methods": ["PUT"], "function": "hello" })).await;
    assert_eq!(gateway.get("/put").await.status, 405);
    let refused = gateway.call_records.wait_for("status", json!(405)).await;
    assert_eq!((&refused.json["code"], &refused.json["function"]), (&json!("bad_request"), &Value::Null));

    let head = gateway.request("HEAD", "/function/hello").body(Full::default()).unwrap();
    assert_eq!(gateway.send(head).await.status, 200);
    let answered = gateway.call_records.wait_for("method", json!("HEAD")).await;
    assert_eq!(answered.json["code"], Value::Null);

    gateway.get("/healthz").await;
    assert_eq!(gateway.call_records.count(), 2, "health checks are not calls");
}

#[tokio::test]
async fn a_head_that_cannot_be_parsed_gets_an_error_body_and_a_log_line() {
    let (log, _guard) = CapturedLog::start();
    let refuse = |_| async { Ok(Response::builder().status(400).body(Body::empty()).unwrap()) };
    let gateway = start_gateway(Config::default(), refuse).await;
    let many_headers = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(101));
    let mut ids = Vec::new();
    for (head, status, code, advice) in [
        ("GET /function/hello?filter={\"a\":1} HTTP/1.1\r\nhost: h\r\n\r\n", "400", "bad_request", "%22"),
        (&many_headers, "431", "too_large", "max-headers"),
    ] {
        // The function's own 400 has no body either, and stays as it is.
        let mut stream = gateway.send_raw(b"GET /function/hello HTTP/1.1\r\nhost: h\r\n\r\n").await;
        assert!(read_until(&mut stream, "\r\n\r\n").await.contains("content-length: 0\r\n"));
        tokio::io::AsyncWriteExt::write_all(&mut stream, head.as_bytes()).await.unwrap();

        let response = read_to_close(&mut stream).await;
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with(&format!("HTTP/1.1 {status}")) && head.contains("error-origin: platform"), "{head}");
        assert!(
            head.ends_with(&format!("content-length: {}", body.len())) && head.matches("content-length").count() == 1
        );
        let error: Value = serde_json::from_str(body).unwrap();
        assert_eq!((&error["code"], &error["origin"]), (&json!(code), &json!("platform")));
        assert!(error["message"].as_str().unwrap().contains(advice), "{error}");
        ids.push(error["invocation"].as_str().unwrap().to_owned());
    }
    assert!(log.wait_for(&ids[0]).await.contains("malformed request refused"));
}

#[tokio::test]
async fn a_guard_that_calls_by_name_can_bypass_is_logged_once() {
    let (log, _guard) = CapturedLog::start();
    let gateway = start_gateway(Config::default(), echo).await;
    for name in ["one", "two"] {
        let filters = json!([{ "use": "ip-allow", "allow": "192.0.2.1" }]);
        gateway.set_route(name, json!({ "path": format!("/{name}"), "function": "hello", "filters": filters })).await;
        assert_eq!(gateway.get(&format!("/{name}")).await.status, 403);
    }
    assert_eq!(log.lines_with("routes-only").len(), 1);
}
