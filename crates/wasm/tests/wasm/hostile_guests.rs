//! Hostile guests: each fails with an explanation, and the runtime keeps working.

use std::{sync::Arc, time::Duration};

use onrush_invoke::Body;
use onrush_runtime::GuestLog;
use onrush_types::{Code, InvocationId, LogStream};
use onrush_wasm::Config;

use super::{
    cgi::module,
    fixture::{WasmFixture, read},
};

const SHORT_TIMEOUT: Duration = Duration::from_millis(300);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn modules_cannot_exceed_their_limits() {
    let fixture = WasmFixture::with(Config { table_elements: 1000, ..Config::default() });
    let head = "content-type: text/plain\n\n";
    for (name, then, code, expected) in [
        ("loop", "(loop $again (br $again))", Code::DeadlineExceeded, "longer than its time"),
        ("stack", "(drop (call $deep (i64.const 0)))", Code::FunctionFailed, "stack overflow"),
        // `memory.grow` and `table.grow` only return -1, so these guests abort themselves.
        (
            "memory",
            "(if (i32.eq (memory.grow (i32.const 4000)) (i32.const -1)) (then unreachable))",
            Code::FunctionFailed,
            "more memory than its limit of 16 MiB",
        ),
        (
            "table",
            "(if (i32.eq (table.grow $table (ref.null func) (i32.const 1000)) (i32.const -1)) (then unreachable))",
            Code::FunctionFailed,
            "a larger table than allowed",
        ),
        (
            "host calls",
            "(loop $again (drop (call $random (i32.const 0) (i32.const 8))) (br $again))",
            Code::DeadlineExceeded,
            "longer than its time",
        ),
        (
            "random bytes",
            "(if (call $random (i32.const 0) (i32.const 131072)) (then unreachable))",
            Code::FunctionFailed,
            "trapped|failed",
        ),
    ] {
        let text = module("", then);
        let guest = fixture.prepare_wat(name, &text, |spec| spec.limits.memory = 16 << 20).await;
        let error = guest.send("/", Body::empty(), SHORT_TIMEOUT).await.unwrap_err();
        assert_eq!(error.code, code, "{name}: {error}");
        assert!(expected.split('|').any(|part| error.message().contains(part)), "{name}: {error}");
    }
    let fine = fixture.prepare_wat("fine", &module(&format!("{head}fine"), ""), |_| {}).await;
    assert_eq!(fine.text("/").await, "fine");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn components_cannot_exceed_their_limits() {
    let fixture = WasmFixture::new();
    let guest = fixture.prepare("hostile").await;
    for (path, code, expected) in [
        ("/recurse", Code::FunctionFailed, "stack|memory"),
        ("/calls", Code::DeadlineExceeded, "longer than its time"),
        ("/handles", Code::FunctionFailed, "trapped|failed"),
        ("/headers?10000000", Code::FunctionFailed, "header-bytes"),
    ] {
        let error = guest.send(path, Body::empty(), SHORT_TIMEOUT * 3).await.unwrap_err();
        assert_eq!(error.code, code, "{path}: {error}");
        assert!(expected.split('|').any(|part| error.message().contains(part)), "{path}: {error}");
        assert_eq!(guest.text("/").await, "hello", "after {path}");
    }
    fixture.wait_until_idle().await;
}

/// Checks only the length of the lines.
struct DiscardedLog;

impl GuestLog for DiscardedLog {
    fn line(&self, _: Option<InvocationId>, _: LogStream, text: &str) {
        assert!(text.len() <= 8 << 10);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_megabytes_of_output_do_no_harm() {
    let fixture = WasmFixture::new();
    let mut artifact = fixture.artifact("hostile", |_| {});
    artifact.log = Arc::new(DiscardedLog);
    let guest = fixture.prepare_artifact(artifact).await;
    let reply = guest.send("/print?100000000", Body::empty(), Duration::from_secs(60)).await.unwrap();
    assert_eq!(read(reply).await, "printed");
    assert_eq!(guest.text("/").await, "hello");
}
