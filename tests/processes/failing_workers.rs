//! Nodes that half work: a worker that cannot reach a service, and a gateway that is paused.

use std::fs;

use onrush_tests::{Cluster, cluster::TIMEOUT, wait};
use rustix::process::Signal;
use serde_json::Value;

use crate::EXE;

/// Two nodes, of which only the second may reach the service that these functions need, except for `/ping`.
async fn start_with_broken_first_node(functions: &[&str], flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(EXE, 2, "[tune.calls]\nretry-pause = '50ms'\n");
    let config = cluster.root().join("healthy.toml");
    let settings = fs::read_to_string(&cluster.members[1].config).unwrap();
    fs::write(&config, settings + "\n[tune.wasm.egress]\nallow-networks = ['127.0.0.1/32']\n").unwrap();
    cluster.members[1].config = config;
    cluster.start_all().await;

    let service = cluster.members[1].gateway();
    let script = cluster.root().join("app.js");
    let code =
        format!("export default ({{ url }}) => url.endsWith('/ping') ? new Response() : fetch('{service}/readyz')");
    fs::write(&script, code).unwrap();
    for function in functions {
        let deploy = [&["deploy", function, "--js", script.to_str().unwrap(), "--egress", &service], flags].concat();
        cluster.onrush(0, &deploy).await.success();
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_and_retries_leave_a_worker_that_cannot_reach_a_service_and_the_status_names_it() {
    let cluster = start_with_broken_first_node(&["shop"], &[]).await;
    // Before any share of failures is known, a retry already changes the worker.
    let id = cluster.onrush(0, &["invoke", "shop", "--async"]).await.success();
    let url = format!("{}/v1/calls/{}/result", cluster.members[0].api(), id.trim());
    let has_ended = async || {
        let response = cluster.http.get(&url).send().await.unwrap();
        let state = response.headers()["x-onrush-call-state"].to_str().unwrap().to_owned();
        if ["finished", "dead"].contains(&state.as_str()) { Ok(state) } else { Err(state) }
    };
    assert_eq!(wait::until("the call to end", TIMEOUT, has_ended).await.0, "finished");

    let mut failed = 0;
    for path in ["/ping", "/", "/", "/"].repeat(20) {
        failed += usize::from(cluster.call(0, &format!("/function/shop{path}")).await.unwrap().0 != 200);
    }
    assert!((1..=8).contains(&failed), "{failed} of 60 calls failed");
    let finding = "worker n1 is avoided for shop.default: calls fail there";
    let warnings = cluster.status(1).await["warnings"].to_string();
    assert!(warnings.contains(finding), "{warnings}");
    let doctor = cluster.onrush(1, &["doctor"]).await.stdout;
    assert!(doctor.contains(finding), "{doctor}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_function_with_a_concurrency_of_one_leaves_the_worker_that_has_it_and_fails() {
    // By their names, each of the two nodes has the share of one of them.
    let functions = ["app", "shop"];
    // A permit that is not returned would block the next call for longer than its client waits.
    let cluster = start_with_broken_first_node(&functions, &["--concurrency", "1", "--timeout", "10m"]).await;
    let mut failed = 0;
    for function in functions.repeat(15) {
        failed += usize::from(cluster.call(1, &format!("/function/{function}")).await.unwrap().0 != 200);
    }
    assert!((1..=8).contains(&failed), "{failed} of 30 calls failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gateway_that_has_just_started_or_was_paused_finds_its_workers() {
    let mut cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    let gateway = cluster.launch_new("edge", &["--roles", "gateway"]);
    cluster.members[gateway].running().ready(TIMEOUT).await;
    assert_eq!(cluster.call(gateway, "/function/hello").await.unwrap().0, 200, "even before gossip has a verdict");
    let is_dead = |status: &Value| status["nodes"].as_array().unwrap().iter().any(|node| node["alive"] == false);
    cluster.status_until(0, "the gateway to count as alive", TIMEOUT, |status| !is_dead(status)).await;

    cluster.members[gateway].running().signal(Signal::STOP);
    cluster.status_until(0, "the gateway to count as dead", TIMEOUT, is_dead).await;
    cluster.members[gateway].running().signal(Signal::CONT);

    let is_back = async || {
        let (status, _, body) = cluster.call(gateway, "/function/hello").await.unwrap();
        assert_eq!(status, 200, "{body:?}");
        let status = cluster.status(0).await;
        if is_dead(&status) { Err(status.to_string()) } else { Ok(()) }
    };
    wait::until("the gateway to count as alive", TIMEOUT, is_back).await;
}
