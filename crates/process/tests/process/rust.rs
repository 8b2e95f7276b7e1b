//! A function with `lambda_runtime`, AWS's runtime for Rust from crates.io.

use std::{path::PathBuf, process::Command, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::future::join_all;
use http_body_util::BodyExt as _;
use onrush_invoke::Body;
use onrush_process::Config;
use onrush_runtime::Runtime as _;
use serde_json::{Value, json};

use super::bench::{Bench, LONG, read_body, wait_until};

/// Builds the program in `tests/programs/lambda`, unless `./x test` has built it already.
fn build_program() -> PathBuf {
    let target = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("programs");
    let manifest = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../tests/programs/Cargo.toml");
    let built = Command::new(env!("CARGO"))
        .args(["build", "--quiet", "--locked", "--workspace", "--bin=lambda", "--manifest-path"])
        .arg(manifest)
        .arg("--target-dir")
        .arg(&target)
        .status();
    assert!(built.unwrap().success(), "the program cannot be built");
    target.join("debug/lambda")
}

async fn start(calls: Option<u32>) -> Bench {
    let program = build_program().display().to_string();
    let script = "#!/bin/sh\nexec \"$PROGRAM\"";
    let config = Config { init_timeout: Some(LONG), ..Config::default() };
    Bench::start(config, &[("bootstrap", script)], |spec| {
        spec.environment.insert("PROGRAM".to_owned(), program);
        spec.process.calls = calls;
    })
    .await
}

#[tokio::test]
async fn replies_errors_and_panics_are_returned() {
    let bench = start(None).await;
    let context = STANDARD.encode(r#"{"custom":{"who":"Zoë"}}"#);
    let request = http::Request::get("http://shop.example/")
        .header("x-amz-client-context", context)
        .header("traceparent", "00-5759e988bd862e3fe1be46a994272793-53995c3f42cd8ad8-01");
    let reply = read_body(bench.send(request, Body::empty(), LONG).await.unwrap()).await;
    let reply: Value = serde_json::from_slice(&reply).unwrap();
    assert_eq!((&reply["function"], &reply["client"]), (&json!("shop"), &json!({ "who": "Zoë" })));
    assert_eq!(reply["trace"], "Root=1-5759e988-bd862e3fe1be46a994272793;Parent=53995c3f42cd8ad8;Sampled=1");
    for (path, words) in [("/error", "no such thing"), ("/panic", "Lambda panicked: no way")] {
        let error = bench.get(path, LONG).await.unwrap_err();
        assert!(error.message().ends_with(words), "{path}: {error}");
        assert!(bench.get_root().await.is_ok(), "after {path}");
    }
    bench.runtime.shut_down().await;
    wait_until("its last line", || bench.log.contains("farewell")).await;
}

#[tokio::test]
async fn a_streamed_reply_ends_completely_or_with_an_error() {
    let bench = start(None).await;
    for (path, fails) in [("/stream", false), ("/break", true)] {
        // The program sends the second chunk when this file exists.
        let signal = bench.create_folder("signals").join(&path[1..]);
        let request = http::Request::get(format!("http://shop.example{path}?{}", signal.display()));
        let reply = bench.send(request, Body::empty(), LONG).await.unwrap();
        assert_eq!(reply.status(), 202);
        assert_eq!(reply.headers()["x-made-by"], "lambda_runtime");
        assert_eq!(reply.headers()["set-cookie"], "a=1");
        let mut body = reply.into_body();
        let first = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!(first, "first,");
        std::fs::write(&signal, "").unwrap();
        match body.collect(1 << 10).await {
            Ok(rest) => assert!(!fails && rest == "last", "{path}: {rest:?}"),
            Err(error) => assert!(fails && error.message.ends_with("no more"), "{path}: {error}"),
        }
    }
    assert!(bench.get_root().await.is_ok());
}

#[tokio::test]
async fn a_process_may_have_several_concurrent_calls() {
    let bench = start(Some(3)).await;
    let meeting = bench.create_folder("meeting");
    let path = format!("/meet?{}", meeting.display());
    let replies = join_all((0..3).map(|_| bench.get(&path, Duration::from_secs(60)))).await;
    let mut pids: Vec<_> = replies.into_iter().map(Result::unwrap).collect();
    pids.dedup();
    assert_eq!(pids.len(), 1);
}
