//! CGI programs: modules for WASI preview 1, and components of the command world.

use std::{fmt::Write, time::Duration};

use futures::future::join_all;
use http_body_util::BodyExt;
use onrush_invoke::Body;
use onrush_types::{Code, FunctionSpec, LogStream, Origin};

use super::fixture::{Guest, WasmFixture, read, until};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A module that prints `text` and then runs the instructions `then`. `$print` takes an address and a number of bytes.
pub(super) fn module(text: &str, then: &str) -> String {
    let bytes = text.bytes().fold(String::new(), |mut bytes, byte| {
        write!(bytes, "\\{byte:02x}").unwrap();
        bytes
    });
    format!(
        r#"(module
            (import "wasi_snapshot_preview1" "fd_write" (func $fd_write (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_read" (func $fd_read (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
            (memory (export "memory") 2)
            (table $table 1 funcref)
            (data (i32.const 1000) "{bytes}")
            (func $write (param $to i32) (param $from i32) (param $size i32)
                (i32.store (i32.const 0) (local.get $from))
                (i32.store (i32.const 4) (local.get $size))
                (drop (call $fd_write (local.get $to) (i32.const 0) (i32.const 1) (i32.const 8))))
            (func $print (param $from i32) (param $size i32)
                (call $write (i32.const 1) (local.get $from) (local.get $size)))
            (func $deep (param i64) (result i64)
                (i64.add (call $deep (i64.add (local.get 0) (i64.const 1))) (local.get 0)))
            (func (export "_start") (local $n i32)
                (call $print (i32.const 1000) (i32.const {size}))
                {then}))"#,
        size = text.len()
    )
}

async fn prepare_program(fixture: &WasmFixture, text: &str, then: &str) -> Guest {
    fixture.prepare_wat("program", &module(text, then), |_| {}).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_module_for_preview_1_replies() {
    let fixture = WasmFixture::new();
    let program =
        prepare_program(&fixture, "Content-Type: text/plain\r\nStatus: 404 Not Found\nx-own: 1\n\ngone", "").await;
    let reply = program.get("/").await.unwrap();
    assert_eq!((reply.status().as_u16(), &reply.headers()["x-own"]), (404, &"1".parse().unwrap()));
    assert_eq!(reply.body().as_whole().unwrap(), "gone", "a small reply is sent in one piece");
    let replies = join_all((0..64).map(|_| program.get("/"))).await;
    assert!(replies.into_iter().all(|reply| reply.unwrap().status() == 404));
    fixture.wait_until_idle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standard_input_is_the_requests_body() {
    let fixture = WasmFixture::new();
    // Reads up to 4,000 bytes at a time to the address 60,000 and prints them, until the input ends.
    let copy = "(loop $again
        (i32.store (i32.const 0) (i32.const 60000)) (i32.store (i32.const 4) (i32.const 4000))
        (drop (call $fd_read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 8)))
        (local.set $n (i32.load (i32.const 8)))
        (call $print (i32.const 60000) (local.get $n))
        (br_if $again (local.get $n)))";
    let program = prepare_program(&fixture, "content-type: text/plain\n\n", copy).await;
    for size in [0, 1, 4000, 1_000_001] {
        let body: Vec<u8> = (0..size).map(|index: u32| index.to_le_bytes()[0]).collect();
        let reply = program.send("/", Body::stream(Body::whole(body.clone())), TIMEOUT).await.unwrap();
        assert!(read(reply).await == body, "{size} bytes");
    }
    fixture.wait_until_idle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_component_from_rust_sees_the_request_and_logs() {
    let fixture = WasmFixture::new();
    let program = fixture.prepare("cgi").await;
    assert_eq!(program.text("/a%20b?c=d&e").await, "Hello from a program at /a b with [\"c=d\", \"e\"]!\n");
    assert_eq!(fixture.log.lines(LogStream::Stderr), ["asked for /a b"]);
    let request = http::Request::post("http://a.example/").header("content-type", "a/b").body(Body::from("sent"));
    let reply = program.call(request.unwrap(), TIMEOUT).await.unwrap();
    assert_eq!(reply.headers()["content-type"], "a/b");
    assert_eq!(read(reply).await, "sent");
    fixture.wait_until_idle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_reply_is_explained() {
    let fixture = WasmFixture::new();
    let head = "content-type: text/plain\n\n";
    for (text, then, expected) in [
        ("Hello, world\n\n", "", "first writes headers"),
        ("content-type: text/plain\n", "", "without an empty line"),
        ("", "", "without an empty line"),
        ("", "(call $exit (i32.const 3))", "exited with status 3"),
        ("", "(call $exit (i32.const 255))", "exited with a status above 125"),
        ("", "unreachable", "panicked or aborted"),
        (head, "(call $exit (i32.const 3))", "exited with status 3"),
        (head, "unreachable", "panicked or aborted"),
    ] {
        let program = prepare_program(&fixture, text, then).await;
        let error = program.get("/").await.unwrap_err();
        assert_eq!((error.code, error.origin), (Code::FunctionFailed, Origin::Function), "{text:?} {then}");
        assert!(error.message().contains(expected), "{text:?} {then}: {error}");
        until("the reason in the function's log", || fixture.log.contains(expected)).await;
    }
    assert_eq!(
        prepare_program(&fixture, &format!("{head}fine"), "(call $exit (i32.const 0))").await.text("/").await,
        "fine"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endless_program_waits_for_its_reader_and_ends_when_that_is_dropped() {
    let fixture = WasmFixture::new();
    let endless = prepare_program(
        &fixture,
        "content-type: text/plain\n\n",
        "(loop $on (call $print (i32.const 0) (i32.const 65536)) (br $on))",
    )
    .await;
    let mut reply = endless.get("/").await.unwrap();
    for _ in 0..100 {
        assert!(reply.body_mut().frame().await.unwrap().is_ok());
    }
    assert!(fixture.runtime.memory_in_use() > 0);
    drop(reply);
    fixture.wait_until_idle().await;
}

/// Reads the variable GREETING with `wasi:config` and writes it to its log with `wasi:logging`. Prints no reply.
pub(super) const WITH_DRAFTS: &str = r#"(component
    (import "wasi:config/store@0.2.0-rc.1" (instance $config
        (type $e (variant (case "upstream" string) (case "io" string)))
        (export "error" (type $error (eq $e)))
        (export "get" (func (param "key" string) (result (result (option string) (error $error)))))))
    (import "wasi:logging/logging@0.1.0-draft" (instance $logging
        (type $l (enum "trace" "debug" "info" "warn" "error" "critical"))
        (export "level" (type $level (eq $l)))
        (export "log" (func (param "level" $level) (param "context" string) (param "message" string)))))
    (core module $libc
        (memory (export "memory") 1)
        (global $next (mut i32) (i32.const 1024))
        (func (export "realloc") (param i32 i32 i32 i32) (result i32)
            (global.get $next)
            (global.set $next (i32.add (global.get $next) (local.get 3)))))
    (core instance $libc (instantiate $libc))
    (core func $get (canon lower (func $config "get") (memory (core memory $libc "memory")) (realloc (core func $libc "realloc"))))
    (core func $log (canon lower (func $logging "log") (memory (core memory $libc "memory"))))
    (core module $main
        (import "libc" "memory" (memory 1))
        (import "host" "get" (func $get (param i32 i32 i32)))
        (import "host" "log" (func $log (param i32 i32 i32 i32 i32)))
        (data (i32.const 0) "GREETINGtest")
        (func (export "run") (result i32)
            (call $get (i32.const 0) (i32.const 8) (i32.const 64))
            (call $log (i32.const 3) (i32.const 8) (i32.const 4) (i32.load (i32.const 72)) (i32.load (i32.const 76)))
            (i32.const 0)))
    (core instance $main (instantiate $main
        (with "libc" (instance $libc))
        (with "host" (instance (export "get" (func $get)) (export "log" (func $log))))))
    (func $run (result (result)) (canon lift (core func $main "run")))
    (instance $command (export "run" (func $run)))
    (export "wasi:cli/run@0.2.0" (instance $command)))"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drafts_of_wasi_give_access_to_environment_and_log() {
    let fixture = WasmFixture::new();
    let change = |spec: &mut FunctionSpec| {
        spec.environment.insert("GREETING".to_owned(), "hi".to_owned());
    };
    let program = fixture.prepare_wat("drafts", WITH_DRAFTS, change).await;
    assert!(program.get("/").await.unwrap_err().message().contains("without an empty line"));
    assert_eq!(fixture.log.lines(LogStream::Stderr), ["warn test: hi"]);
}
