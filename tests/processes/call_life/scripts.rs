//! What only scripts have: `waitUntil`, and on `v8` the timers of a process.

use futures::future::join_all;
use onrush_tests::{cluster::TIMEOUT, wait};
use reqwest::Method;

use super::{GATEWAYS, SHORT_TIMEOUT, TestCluster, expect_success};

/// One test, because each node first compiles the engine.
#[tokio::test(flavor = "multi_thread")]
async fn the_background_work_of_a_script_is_part_of_its_call() {
    let test = TestCluster::start().await;
    for engine in &test.engines {
        for gateway in GATEWAYS {
            wait_until_holds_a_permit(&test, gateway, engine).await;
            an_upload_is_read_after_the_response(&test, gateway, engine).await;
            the_source_of_a_cancelled_stream_finishes(&test, gateway, engine).await;
            test.wait_for_running_calls(0).await;
        }
    }

    let cases = || test.engines.iter().flat_map(|engine| GATEWAYS.map(|gateway| (gateway, *engine)));
    tokio::join!(
        join_all(cases().map(|(gateway, engine)| wait_until_ends_at_the_timeout(&test, gateway, engine))),
        join_all(cases().map(|(gateway, engine)| an_upload_outlasts_its_client(&test, gateway, engine))),
    );
    if test.engines.contains(&"v8") {
        tokio::join!(bindings_refuse_a_cancelled_call(&test), timers_outlast_their_call(&test));
        test.wait_for_running_calls(0).await;
        a_blocked_process_gets_no_new_calls(&test).await;
    }
}

async fn wait_until_holds_a_permit(test: &TestCluster, gateway: usize, engine: &str) {
    let mut pending = Vec::new();
    for path in ["later", "redirect", "throw", "events"] {
        let call = test.prepare_call(gateway, &format!("{engine}/{path}"), "waitUntil").await;
        pending.push((call.leave().await, call.origin));
    }
    test.wait_for_running_calls(pending.len()).await;
    for (first, origin) in pending {
        origin.expect_to_finish(first).await;
    }
    test.wait_for_running_calls(0).await;
}

async fn wait_until_ends_at_the_timeout(test: &TestCluster, gateway: usize, engine: &str) {
    let call = test.prepare_call(gateway, &format!("{engine}-short/later"), "timeout of waitUntil").await;
    assert_eq!(call.get().send().await.unwrap().status(), 202);
    call.origin.next_request().await.expect_to_be_dropped().await;
}

async fn an_upload_is_read_after_the_response(test: &TestCluster, gateway: usize, engine: &str) {
    for (bytes, header) in [(5, "x-whole"), (30_000, "x-whole"), (3_000_000, "x-whole"), (3_000_000, "x-streams")] {
        let call = test.prepare_call(gateway, &format!("{engine}/upload"), &format!("{bytes} bytes, {header}")).await;
        let request = call.request(Method::POST, "function").header("x-name", "size").header(header, "1");
        assert_eq!(request.body(vec![7; bytes]).send().await.unwrap().text().await.unwrap(), "accepted");
        let first = call.origin.next_request().await;
        assert_eq!(call.origin.expect_to_finish(first).await, format!("/size-{bytes}"));
    }
}

async fn the_source_of_a_cancelled_stream_finishes(test: &TestCluster, gateway: usize, engine: &str) {
    let call = test.prepare_call(gateway, &format!("{engine}/cancelled"), "stream of a client that has left").await;
    let mut client = test.send_get(gateway, &call.target).await;
    expect_success(&mut client, &call.target).await;
    drop(client);
    call.origin.expect_to_finish(call.origin.next_request().await).await;

    let call = test.prepare_call(gateway, &format!("{engine}/cancelled"), "stream for HEAD").await;
    assert_eq!(call.request(Method::HEAD, "function").send().await.unwrap().status(), 200);
    call.origin.expect_to_finish(call.origin.next_request().await).await;
}

async fn an_upload_outlasts_its_client(test: &TestCluster, gateway: usize, engine: &str) {
    let call = test.prepare_call(gateway, &format!("{engine}/upload"), "upload of a client that has left").await;
    let request = call.request(Method::POST, "function").header("x-name", "size").header("x-waits", "1");
    let first = call.time_out(request.header("x-onrush-timeout", SHORT_TIMEOUT).body(vec![7; 6_000_000])).await;
    assert_eq!(call.origin.expect_to_finish(first).await, "/size-6000000");
}

async fn bindings_refuse_a_cancelled_call(test: &TestCluster) {
    let call = test.prepare_call(0, "v8/stubborn", "late write").await;
    call.cancel().await.expect_to_be_dropped().await;
    let is_refused = async || {
        let log = test.cluster.onrush(0, &["logs", "v8"]).await.success();
        if log.contains("the late write got deadline_exceeded") { Ok(()) } else { Err(log) }
    };
    wait::until("the refusal", TIMEOUT, is_refused).await;
}

async fn timers_outlast_their_call(test: &TestCluster) {
    let timer = test.prepare_call(0, "v8-short/timer", "timer").await;
    assert_eq!(timer.get().send().await.unwrap().status(), 200);
    let of_timer = timer.origin.next_request().await;

    // The timer's call has started earlier, so its deadline has passed too.
    let interval = test.prepare_call(0, "v8-short/interval", "interval").await;
    let of_interval = interval.time_out(interval.get()).await;
    interval.origin.expect_to_finish(of_interval).await;
    timer.origin.expect_to_finish(of_timer).await;
}

async fn a_blocked_process_gets_no_new_calls(test: &TestCluster) {
    let call = test.prepare_call(0, "v8/loop", "endless loop").await;
    call.leave().await.answer().await;
    let url = format!("{}/function/v8/", test.cluster.members[0].gateway());
    // Far less than the function's timeout. The first of these calls are behind the loop.
    let is_answered = async || {
        let response = test.cluster.http.get(&url).header("x-onrush-timeout", "1s").send().await.unwrap();
        if response.status() == 200 { Ok(()) } else { Err(response.status().to_string()) }
    };
    wait::until("another process", TIMEOUT, is_answered).await;
}
