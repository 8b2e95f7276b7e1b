//! The load that nodes see: of short calls, and of calls that have not ended.

use onrush_tests::{Cluster, cluster::TIMEOUT, load::Load, wait};
use serde_json::Value;

use crate::EXE;

/// All calls count as quick, even those of an unoptimised build.
const SMALL_NODES: &str = "[tune.node]\nio-threads = 1\n[tune.worker]\nslots = 2\n[tune.wasm]\nquick = \"50ms\"\n";

async fn stats(cluster: &Cluster) -> Value {
    let url = format!("{}/v1/stats", cluster.members[0].api());
    serde_json::from_slice(&cluster.http.get(url).send().await.unwrap().bytes().await.unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_under_load_from_quick_calls_asks_for_a_worker_and_forwards_to_it() {
    let mut cluster = Cluster::start_with(EXE, 1, SMALL_NODES).await;
    cluster.deploy(0, "work", "work", &[]).await;
    let url = format!("{}/function/work?us=3000", cluster.members[0].gateway());
    let load = Load::start(&cluster.http, &[url], 32);
    wait::until("a full node that wants a worker", TIMEOUT, async || {
        let stats = stats(&cluster).await;
        let is_full = stats["nodes"][0]["load"].as_f64() > Some(0.9);
        let is_computing = stats["functions"][0]["usage"]["cores"].as_f64() > Some(0.0);
        (is_full && is_computing && stats["wanted_workers"] != 0).then_some(()).ok_or_else(|| stats.to_string())
    })
    .await;

    cluster.join("n2").await;
    wait::until("forwarded calls", TIMEOUT, async || (load.ran_on("n2") > 200).then_some(()).ok_or_else(String::new))
        .await;
    assert!(load.finish().await.iter().all(|call| call.status == Some(200)));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_call_of_a_function_shows_with_its_age_while_it_runs() {
    let cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "stuck", "hostile", &["--timeout", "10m"]).await;
    let is_listed = wait::until("a running call", TIMEOUT, async || {
        let function = stats(&cluster).await["functions"][0].clone();
        (function["usage"]["oldest_call_ms"].as_u64() > Some(1_000))
            .then(|| function.clone())
            .ok_or_else(|| function.to_string())
    });
    let function = tokio::select! {
        (function, _) = is_listed => function,
        reply = cluster.call(0, "/function/stuck/sleep?600000") => panic!("the call has ended: {reply:?}"),
    };
    assert_eq!((&function["name"], &function["usage"]["running_calls"]), (&"stuck.default".into(), &1.into()));
}
