//! Deployed components keep running after an upgrade. These are the examples as release e55074fa has built them, one
//! for each world. Never rebuild them.

use std::{path::Path, time::Duration};

use onrush_invoke::Body;
use onrush_types::LogStream;

use crate::fixture::{Guest, WasmFixture, digest, read};

async fn prepare_released(fixture: &WasmFixture, name: &str) -> Guest {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/guests/released-e55074fa");
    let mut artifact = fixture.artifact(name, |_| {});
    artifact.path = folder.join(name).with_extension("wasm");
    artifact.digest = digest(&artifact.path);
    fixture.prepare_artifact(artifact).await
}

async fn assert_echoes(guest: &Guest) {
    for size in [5, 300_000] {
        let body = vec![b'x'; size];
        let reply = guest.send("/", Body::whole(body.clone()), Duration::from_secs(30)).await.unwrap();
        assert_eq!(reply.status(), 200);
        assert!(read(reply).await == body, "{size} bytes");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_released_handler_for_wasi_0_2_runs() {
    let fixture = WasmFixture::new();
    let echo = prepare_released(&fixture, "echo").await;
    assert_eq!(echo.get("/a?b=c").await.unwrap().headers()["x-echo-path"], "/a?b=c");
    assert_echoes(&echo).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_released_handler_for_wasi_0_3_runs() {
    let fixture = WasmFixture::new();
    let hello = prepare_released(&fixture, "hello-p3").await;
    assert_eq!(hello.text("/").await, "Hello from Onrush 0.3 at shop.example!\n");
    assert_echoes(&hello).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_released_cgi_program_runs() {
    let fixture = WasmFixture::new();
    let program = prepare_released(&fixture, "cgi").await;
    assert_eq!(program.text("/there?a=b").await, "Hello from a program at /there with [\"a=b\"]!\n");
    assert_eq!(fixture.log.lines(LogStream::Stderr), ["asked for /there"]);
    assert_echoes(&program).await;
}
