//! Both engines run the same seeded programs over `fetch`, streams and bindings. The programs are in
//! `tests/programs/engines`, and the differences that remain are in a table of `docs/guides/javascript.md`.

use onrush_tests::{Cluster, cluster::WITHOUT_LOAD_SHEDDING, deno};
use serde_json::{Value, json};

use crate::EXE;

const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/programs/engines");

/// Every third program has a fault.
const SEEDS: u32 = 90;

#[tokio::test(flavor = "multi_thread")]
async fn seeded_programs_have_the_same_results_on_both_engines() {
    let Some(_) = deno::find() else { return };
    let settings = "process-isolation = 'none'\n[tune.wasm.egress]\nallow-networks = ['127.0.0.0/8']\n";
    let cluster = Cluster::start_with(EXE, 1, &format!("{settings}{WITHOUT_LOAD_SHEDDING}")).await;
    for engine in ["snapshot", "v8"] {
        deploy(&cluster, engine).await;
    }

    for seed in 0..SEEDS {
        let seed = seed.to_string();
        let (on_snapshot, on_v8) = tokio::join!(run(&cluster, "snapshot", &seed), run(&cluster, "v8", &seed));
        assert_eq!(on_snapshot, on_v8, "seed {seed}");
    }

    assert_eq!(
        run(&cluster, "snapshot", "differences").await,
        json!({ "brotli": "stays encoded", "streamedPost302": "is followed", "requestHeaders": "can be changed" }),
    );
    assert_eq!(
        run(&cluster, "v8", "differences").await,
        json!({ "brotli": "is decoded", "streamedPost302": "fails", "requestHeaders": "are immutable" }),
    );
}

/// The programs under the engine's name, and their peer on the same engine.
async fn deploy(cluster: &Cluster, engine: &str) {
    let peer = format!("peer-{engine}");
    let source = format!("{PROGRAMS}/peer.js");
    cluster.onrush(0, &["deploy", &peer, "--js", &source, "--engine", engine]).await.success();

    let source = format!("{PROGRAMS}/main.js");
    let gateway = cluster.members[0].gateway();
    let code = ["deploy", engine, "--js", &source, "--engine", engine];
    let access = ["--call", &peer, "--store", "data", "--egress", &gateway];
    cluster.onrush(0, &[&code[..], &access[..]].concat()).await.success();
}

/// A program fails its call if it loses data, or if its fault causes no error.
async fn run(cluster: &Cluster, engine: &str, program: &str) -> Value {
    let (status, _, body) = cluster.call(0, &format!("/function/{engine}/{program}?{engine}")).await.unwrap();
    assert_eq!(status, 200, "program {program} on {engine}: {}", String::from_utf8_lossy(&body));
    serde_json::from_slice(&body).unwrap()
}
