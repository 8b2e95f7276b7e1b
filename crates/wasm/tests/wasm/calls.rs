//! Replies, errors and output of single calls.

use std::time::Duration;

use futures::future::join_all;
use onrush_invoke::{Body, Reached};
use onrush_runtime::Runtime;
use onrush_types::{Code, LogStream, Origin, SecretValue};
use onrush_wasm::Config;
use tokio::task::coop;

use super::fixture::{WasmFixture, guest, read};

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_reply_is_sent_in_one_piece() {
    let fixture = WasmFixture::new();
    let hello = fixture.prepare("hello").await;
    let reply = hello.get("/").await.unwrap();
    assert_eq!(reply.status(), 200);
    assert_eq!(reply.headers()["content-type"], "text/plain; charset=utf-8");
    assert_eq!(reply.body().as_whole().unwrap(), "Hello from Onrush!\n");
    fixture.wait_until_idle().await;
}

/// tokio makes each task yield after some work, and a quick function runs inside of its caller's task.
#[tokio::test]
async fn a_reply_is_complete_even_if_its_callers_task_should_yield() {
    let fixture = WasmFixture::new();
    let hello = fixture.prepare("hello").await;
    for _ in 0..100 {
        while coop::has_budget_remaining() {
            coop::consume_budget().await;
        }
        assert_eq!(hello.text("/").await, "Hello from Onrush!\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guest_for_wasi_0_3_replies_and_streams() {
    let fixture = WasmFixture::new();
    let hello = fixture.prepare("hello-p3").await;
    assert_eq!(hello.text("/").await, "Hello from Onrush 0.3 at shop.example!\n");
    let body = vec![b'x'; 300_000];
    let reply = hello.send("/", Body::whole(body.clone()), TIMEOUT).await.unwrap();
    assert_eq!(read(reply).await, body);
    fixture.wait_until_idle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_becomes_a_thumbnail() {
    let fixture = WasmFixture::new();
    let image = fixture.prepare_with("image", |spec| {
        spec.environment.insert("QUALITY".to_owned(), "50".to_owned());
    });
    let image = image.await;
    // A PNG of one pixel.
    let png = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\0\x01\0\0\0\x01\x08\x02\0\0\0\x90wS\xde\0\0\0\x0cIDATx\x9cc\xf8\xcf\xc0\0\0\x03\x01\x01\0\xc9\xfe\x92\xef\0\0\0\0IEND\xaeB`\x82";
    let reply = image.send("/?w=8&h=8&fit=exact&format=jpeg", Body::whole(png.to_vec()), TIMEOUT).await.unwrap();
    assert_eq!((reply.status().as_u16(), reply.headers()["content-type"].to_str().unwrap()), (200, "image/jpeg"));
    assert!(read(reply).await.starts_with(&[0xff, 0xd8, 0xff]));
    let status =
        async |path: &str, body: &'static str| image.send(path, Body::from(body), TIMEOUT).await.unwrap().status();
    assert_eq!(status("/?w=zero", "x").await, 400);
    assert_eq!(status("/", "no picture").await, 415);
    assert_eq!(image.get("/").await.unwrap().status(), 405);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_guest_sees_scheme_and_authority_and_only_its_own_environment() {
    let fixture = WasmFixture::new();
    let mut artifact = fixture.artifact("hostile", |spec| {
        spec.environment.insert("A".to_owned(), "1".to_owned());
    });
    artifact.secrets.push(("S3_KEY".to_owned(), SecretValue::new("hunter2").unwrap()));
    let guest = fixture.prepare_artifact(artifact).await;
    assert_eq!(guest.text("/env").await, r#"[("A", "1"), ("S3_KEY", "hunter2")]"#);
    assert_eq!(guest.text("/where").await, "http://shop.example");
    let request = http::Request::builder().uri("https://a.example:8443/where").body(Body::empty()).unwrap();
    assert_eq!(read(guest.call(request, TIMEOUT).await.unwrap()).await, "https://a.example:8443");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn output_becomes_log_lines_of_the_call() {
    let fixture = WasmFixture::new();
    let guest = fixture.prepare("hostile").await;
    assert_eq!(guest.text("/log").await, "logged");
    fixture.wait_until_idle().await;
    assert_eq!(fixture.log.lines(LogStream::Stdout), ["out line", "no end"]);
    assert_eq!(fixture.log.lines(LogStream::Stderr), ["err line"]);
    assert!(fixture.log.all_belong_to_a_call());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_of_a_failing_guest_names_the_function_and_the_reason() {
    let fixture = WasmFixture::new();
    let guest = fixture.prepare("hostile").await;
    for (path, part) in [
        ("/trap", "panicked"),
        ("/exit", "exited with status"),
        ("/silent", "without an answer"),
        ("/error", "on purpose"),
        ("/headers?10000000", "header-bytes"),
        ("/handles", "trapped|failed"),
        ("/random?1000000", "failed|trapped"),
        ("/short", "aborted its reply"),
    ] {
        let error = guest.get(path).await.unwrap_err();
        assert_eq!((error.code, error.origin), (Code::FunctionFailed, Origin::Function), "{path}: {error}");
        assert_eq!(error.reached, Reached::MaybeRan);
        assert!(part.split('|').any(|part| error.message().contains(part)), "{path}: {error}");
        assert_eq!(guest.text("/").await, "hello", "the call after {path}");
    }
    fixture.wait_until_idle().await;
    assert!(fixture.log.contains("panicked or aborted"), "the platform explains it in the function's log");
    assert!(fixture.log.contains("trapped on purpose"), "the guest's own output");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reply_with_too_many_headers_fails_the_call() {
    // Large enough that only the number of headers is limited.
    let fixture = WasmFixture::with(Config { header_bytes: 4 << 20, ..Config::default() });
    let guest = fixture.prepare("hostile").await;
    assert_eq!(guest.get("/headers?1000000").await.unwrap().headers().len(), 1000);
    let error = guest.get("/headers?1001000").await.unwrap_err();
    assert_eq!((error.code, error.origin), (Code::FunctionFailed, Origin::Function));
    assert!(error.message().contains("more than 1000 headers"), "{error}");
    fixture.wait_until_idle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn denied_outgoing_requests_are_logged() {
    let fixture = WasmFixture::new();
    let guest = fixture.prepare("hostile").await;
    assert!(guest.text("/outbound?127.0.0.1:1").await.contains("HttpRequestDenied"));
    assert!(fixture.log.contains("outbound HTTP to '127.0.0.1:1' is denied"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_concurrent_calls_all_succeed() {
    let fixture = WasmFixture::new();
    let hello = fixture.prepare("hello").await;
    let replies = join_all((0..256).map(|_| hello.get("/"))).await;
    assert!(replies.into_iter().all(|reply| reply.unwrap().status() == 200));
    fixture.wait_until_idle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn artifacts_are_inspected_without_running() {
    let fixture = WasmFixture::new();
    let inspection = fixture.runtime.inspect(guest("hello")).await.unwrap();
    assert!(inspection.world.starts_with("wasi:http/proxy@0.2."), "{inspection:?}");
    let inspection = fixture.runtime.inspect(guest("hello-p3")).await.unwrap();
    assert!(inspection.world.starts_with("wasi:http/service@0.3."), "{inspection:?}");
    assert!(fixture.runtime.inspect(guest("missing")).await.is_err());
}
