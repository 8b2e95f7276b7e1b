//! A rolling restart fails no call.

use onrush_tests::{Cluster, balanced_load::BalancedLoad, cluster::TIMEOUT, load::summary, wait};
use rustix::process::Signal;
use serde_json::Value;

use crate::EXE;

fn is_complete(status: &Value) -> bool {
    let nodes = status["nodes"].as_array().expect("nodes");
    nodes.len() == 3 && nodes.iter().all(|node| node["ready"] == true && node["voter"] == true)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_under_load_fails_no_call() {
    let mut cluster = Cluster::start(EXE, 3).await;
    cluster.deploy(0, "hello", "hello", &[]).await;
    cluster.status_until(0, "three voters", TIMEOUT, is_complete).await;
    let gateways: Vec<_> = cluster.members.iter().map(onrush_tests::Member::gateway).collect();
    let load = BalancedLoad::start(&cluster.http, &gateways, 100, |_| "/function/hello".to_owned());
    for node in 0..3 {
        let process = cluster.members[node].running();
        process.signal(Signal::TERM);
        assert_eq!(process.ended(TIMEOUT).await, 0, "{}", process.log());
        cluster.members[node].process = None;
        cluster.restart(node).await;
        for other in 0..3 {
            cluster.status_until(other, "all nodes to be ready", TIMEOUT, is_complete).await;
        }
    }
    let calls = load.finish().await;
    println!("{:?}", summary(&calls));
    let failed: Vec<_> = calls.iter().filter(|call| call.status != Some(200)).collect();
    assert!(calls.len() > 500, "{} calls are too few", calls.len());
    assert!(failed.is_empty(), "{} of {} calls failed, such as {:?}", failed.len(), calls.len(), failed[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_that_do_not_ask_a_node_to_end_cut_no_call() {
    let mut cluster = Cluster::start(EXE, 1).await;
    cluster.deploy(0, "work", "work", &[]).await;
    let url = format!("{}/function/work?sleep=1000", cluster.members[0].gateway());
    let call = tokio::spawn(cluster.http.get(&url).send());
    let metrics = format!("{}/metrics", cluster.members[0].api());
    let busy = async || {
        let text = cluster.http.get(&metrics).send().await.unwrap().text().await.unwrap();
        text.contains("\nonrush_gateway_requests_in_flight 1\n").then_some(()).ok_or(text)
    };
    wait::until("the call to run", TIMEOUT, busy).await;
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2] {
        cluster.members[0].running().signal(signal);
    }
    let reply = call.await.unwrap().expect("an answer");
    assert_eq!(reply.status(), 200);
    let process = cluster.members[0].running();
    process.signal(Signal::TERM);
    assert_eq!(process.ended(TIMEOUT).await, 0, "{}", process.log());
}
