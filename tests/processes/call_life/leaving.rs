//! A client that leaves while its call is queued, before the first effect, within its upload, or within the response.

use futures::future::join_all;
use tokio::time::Instant;

use super::{GATEWAYS, LONG_TIMEOUT, SHORT_TIMEOUT, TestCluster, expect_success};

/// For each function and gateway.
const FLOOD_CLIENTS: usize = 10;

pub(super) async fn check_each_stage(test: &TestCluster) {
    for function in test.functions.keys() {
        test.deploy(function, "-single", &["--timeout", LONG_TIMEOUT, "--concurrency", "1"]).await;
    }
    for (gateway, function) in test.cases() {
        test.wait_for_running_calls(0).await;
        a_queued_call_is_dropped(test, gateway, function).await;
        before_the_first_effect(test, gateway, function).await;
        if test.engines.contains(&function) {
            an_upload_that_broke_off_is_an_error(test, gateway, function).await;
        }
        within_the_response(test, gateway, function).await;
    }
    test.wait_for_running_calls(0).await;
}

/// The call before it has lost its client too, and still counts against `concurrency`.
async fn a_queued_call_is_dropped(test: &TestCluster, gateway: usize, function: &str) {
    let target = format!("{function}-single/fetch");
    let running = test.prepare_call(gateway, &target, "before a queued call").await;
    // A server would give up without its client.
    let (_client, first) = if function == "server" {
        let (client, first) = running.start().await;
        (Some(client), first)
    } else {
        (None, running.leave().await)
    };

    let queued = test.prepare_call(gateway, &target, "queued").await;
    let client = test.send_get(gateway, &queued.target).await;
    test.wait_for_queued_calls(1).await;
    drop(client);
    test.wait_for_queued_calls(0).await;

    running.origin.expect_to_finish(first).await;
    test.wait_for_running_calls(0).await;
    queued.origin.expect_no_request();
}

/// The node cannot see the effects of a process, so a program has no such stage.
async fn before_the_first_effect(test: &TestCluster, gateway: usize, function: &str) {
    let target = match function {
        "component" => "component/sleep?600000",
        "snapshot" => "snapshot/idle",
        "v8" => return the_signal_aborts(test, gateway).await,
        _ => return,
    };
    let client = test.send_get(gateway, target).await;
    test.wait_for_running_calls(1).await;
    drop(client);
    test.wait_for_running_calls(0).await;
}

async fn the_signal_aborts(test: &TestCluster, gateway: usize) {
    let call = test.prepare_call(gateway, "v8/signal", "request.signal").await;
    let first = call.leave().await;
    call.origin.expect_to_finish(first).await;
}

async fn an_upload_that_broke_off_is_an_error(test: &TestCluster, gateway: usize, engine: &str) {
    let call = test.prepare_call(gateway, &format!("{engine}/upload"), "upload that broke off").await;
    for rest in ["content-length: 6000000\r\n\r\npage", "transfer-encoding: chunked\r\n\r\n4\r\npage\r\n"] {
        let head = format!("POST /function/{} HTTP/1.1\r\nhost: shop\r\nx-name: size\r\nx-waits: 1", call.target);
        let client = test.connect(gateway, &format!("{head}\r\n{rest}")).await;
        let first = call.origin.next_request().await;
        drop(client);
        assert_eq!(call.origin.expect_to_finish(first).await, "/size-unknown", "{engine} through node {gateway}");
    }
}

async fn within_the_response(test: &TestCluster, gateway: usize, function: &str) {
    if function == "component" {
        // It has had no effect, and its end shows in the number of running calls.
        let target = "component/large?4000000000";
        let mut client = test.send_get(gateway, target).await;
        return expect_success(&mut client, target).await;
    }

    let call = test.prepare_call(gateway, &format!("{function}/events"), "within the response").await;
    let (mut client, first) = call.start().await;
    expect_success(&mut client, &call.target).await;
    drop(client);
    test.wait_for_response(gateway, "component").await;
    if function == "server" {
        first.expect_to_be_dropped().await;
    } else {
        call.origin.expect_to_finish(first).await;
    }
}

/// The origins never answer, so only the `timeout` ends the calls that have had an effect.
pub(super) async fn a_flood_frees_its_permits_within_one_timeout(test: &TestCluster) {
    let start = |(gateway, function): (usize, &'static str)| async move {
        let call = test.prepare_call(gateway, &format!("{function}-short/fetch"), "flood").await;
        let first = call.leave().await;
        (call, first)
    };
    let calls = join_all(test.cases().into_iter().map(start)).await;
    let mut clients = Vec::new();
    for (call, _) in &calls {
        for _ in 0..FLOOD_CLIENTS {
            clients.push(test.send_get(call.gateway, &call.target).await);
        }
    }
    for gateway in GATEWAYS {
        test.wait_for_response(gateway, "component").await;
    }
    drop(clients);

    let left_at = Instant::now();
    test.wait_for_queued_calls(0).await;
    test.wait_for_running_calls(0).await;
    // The second half is for a busy machine.
    let limit = 2 * humantime::parse_duration(SHORT_TIMEOUT).unwrap();
    assert!(left_at.elapsed() < limit, "the permits were held for {:?}", left_at.elapsed());
}
