//! What becomes of running calls when their function is deployed, their worker is taken away, or their gateway dies.

use onrush_tests::{cluster::TIMEOUT, wait};
use tokio::net::TcpStream;

use super::{
    GATEWAYS, LONG_TIMEOUT, TestCluster, expect_success,
    origin::{HeldRequest, Origin},
};

/// A call whose function waits for its first response.
struct RunningCall {
    target: String,
    origin: Origin,
    first: HeldRequest,
    /// `None` if it has left.
    client: Option<TcpStream>,
}

/// For each function, a call whose client waits and one whose client has left. A script also has work in `waitUntil`.
async fn start_calls(test: &TestCluster, gateways: &[usize], situation: &str) -> Vec<RunningCall> {
    let mut calls = Vec::new();
    for (gateway, function) in test.cases().into_iter().filter(|(gateway, _)| gateways.contains(gateway)) {
        let call = test.prepare_call(gateway, &format!("{function}/fetch"), situation).await;
        let (client, first) = call.start().await;
        calls.push(RunningCall { target: call.target, origin: call.origin, first, client: Some(client) });

        let paths = [(function != "server").then_some("fetch"), test.engines.contains(&function).then_some("later")];
        for path in paths.into_iter().flatten() {
            let call = test.prepare_call(gateway, &format!("{function}/{path}"), situation).await;
            let first = call.leave().await;
            calls.push(RunningCall { target: call.target, origin: call.origin, first, client: None });
        }
    }
    test.wait_for_running_calls(calls.len()).await;
    calls
}

async fn expect_to_finish(calls: Vec<RunningCall>) {
    for RunningCall { target, origin, first, client } in calls {
        origin.expect_to_finish(first).await;
        if let Some(mut client) = client {
            expect_success(&mut client, &target).await;
        }
    }
}

pub(super) async fn they_outlast_a_deploy(test: &TestCluster) {
    let calls = start_calls(test, &GATEWAYS, "deploy").await;
    for function in test.functions.keys() {
        test.deploy(function, "", &["--timeout", LONG_TIMEOUT, "--env", "RELEASE=2"]).await;
    }
    expect_to_finish(calls).await;
    test.wait_for_running_calls(0).await;
}

pub(super) async fn they_delay_a_drain(test: &TestCluster) {
    let calls = start_calls(test, &GATEWAYS, "drain").await;
    let worker = test.cluster.members[test.worker].name.as_str();
    let expected = format!("finishing {} calls", calls.len());
    let waits_for_all = async || {
        let output = test.cluster.onrush(0, &["node", "drain", worker, "--timeout", "1ms"]).await;
        if output.code != 0 && output.stderr.contains(&expected) { Ok(()) } else { Err(format!("{output:?}")) }
    };
    wait::until(&expected, TIMEOUT, waits_for_all).await;

    expect_to_finish(calls).await;
    test.cluster.onrush(0, &["node", "drain", worker]).await.success();
    test.cluster.onrush(0, &["node", "undrain", worker]).await.success();
    for (gateway, function) in test.cases() {
        test.wait_for_response(gateway, function).await;
    }
}

/// For an ephemeral worker, `SIGTERM` is a scale-in.
pub(super) async fn they_delay_a_stop(test: &mut TestCluster, gateways: &[usize]) {
    let calls = start_calls(test, gateways, "stop").await;
    let worker = &mut test.cluster.members[test.worker];
    let address = worker.gateway().replace("http://", "");
    let finish = async {
        let is_closed = async || TcpStream::connect(&address).await.map_or(Ok(()), |_| Err("it is open".to_owned()));
        wait::until("the gateway to close", TIMEOUT, is_closed).await;
        expect_to_finish(calls).await;
    };
    assert_eq!(tokio::join!(worker.terminate(), finish).0, 0);
}

/// All clients of a gateway leave with it.
pub(super) async fn they_outlast_their_gateway(test: &mut TestCluster, gateway: usize) {
    let calls = start_calls(test, &[gateway], "dead gateway").await;
    test.cluster.members[gateway].kill().await;

    // The end of the server's call shows that the worker has noticed.
    let (of_server, others): (Vec<_>, Vec<_>) = calls.into_iter().partition(|call| call.target.starts_with("server"));
    for call in of_server {
        call.first.expect_to_be_dropped().await;
    }
    for call in others {
        call.origin.expect_to_finish(call.first).await;
    }
    test.wait_for_running_calls(0).await;
}
