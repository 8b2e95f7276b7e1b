//! Instances between calls: reuse, prewarming and eviction.

use std::time::Duration;

use futures::future::join_all;
use onrush_invoke::Body;
use onrush_system::run_with_deferred;
use onrush_types::Code;
use onrush_wasm::Config;

use super::fixture::{WasmFixture, invocation, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_call_gets_a_fresh_instance_unless_the_function_allows_reuse() {
    let fixture = WasmFixture::new();
    let fresh = fixture.prepare("hostile").await;
    assert_eq!([fresh.text("/count").await, fresh.text("/count").await], ["0", "0"]);
    let reused = fixture.prepare_with("hostile", |spec| spec.limits.reuse = 3).await;
    let mut counts = Vec::new();
    for _ in 0..7 {
        counts.push(reused.text("/count").await);
        until("the call's end", || fixture.in_flight(2) == 0).await;
    }
    assert_eq!(counts, ["0", "1", "2", "0", "1", "2", "0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_instance_is_not_reused() {
    let fixture = WasmFixture::new();
    let guest = fixture.prepare_with("hostile", |spec| spec.limits.reuse = 100).await;
    for path in ["/trap", "/spin", "/silent"] {
        assert_eq!(guest.text("/count").await, "0", "before {path}");
        until("the call's end", || fixture.in_flight(1) == 0).await;
        assert!(guest.send(path, Body::empty(), Duration::from_millis(100)).await.is_err());
        fixture.wait_until_idle().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_instances_are_evicted_when_capacity_is_missing() {
    let few_instances = Config { instances: 2, function_share: 100, ..Config::default() };
    // The initial memory of an instance is a bit more than one MiB.
    let little_memory = Config { memory_total: 3 << 20, ..Config::default() };
    for config in [few_instances, little_memory] {
        let fixture = WasmFixture::with(config);
        let idle = fixture.prepare_with("hostile", |spec| spec.limits.reuse = 100).await;
        let (first, second) = tokio::join!(idle.get("/sleep?50"), idle.get("/sleep?50"));
        assert!(first.is_ok() && second.is_ok());
        until("the calls' end", || fixture.in_flight(1) == 0).await;
        assert!(fixture.runtime.memory_in_use() > 0, "both instances are idle");
        let other = fixture.prepare("hello").await;
        assert_eq!(other.get("/").await.unwrap().status(), 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_instances_of_another_pool_are_not_evicted() {
    let idle_time = Duration::from_secs(60);
    let fixture = WasmFixture::with(Config { instances: 4, function_share: 100, idle_time, ..Config::default() });
    // WASI 0.3 has its own pool.
    let idle = fixture.prepare_with("hello-p3", |spec| spec.limits.reuse = 100).await;
    assert!(idle.text("/").await.starts_with("Hello from Onrush 0.3"));
    until("the call's end", || fixture.in_flight(1) == 0).await;
    let idle_memory = fixture.runtime.memory_in_use();
    assert!(idle_memory > 0, "the instance is idle");
    let guest = fixture.prepare("hostile").await;
    let other = fixture.prepare("hello").await;
    let calls: Vec<_> = (0..4)
        .map(|_| {
            let guest = guest.clone();
            tokio::spawn(async move { guest.get("/sleep?60000").await.map(drop) })
        })
        .collect();
    until("four instances", || fixture.runtime.memory_in_use() >= idle_memory + (4 << 20)).await;
    assert_eq!(other.get("/").await.unwrap_err().code, Code::Overloaded);
    calls.iter().for_each(tokio::task::JoinHandle::abort);
    join_all(calls).await;
    until("only the idle instance to be left", || fixture.runtime.memory_in_use() == idle_memory).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_instances_expire() {
    let fixture = WasmFixture::with(Config { idle_time: Duration::from_millis(50), ..Config::default() });
    let guest = fixture.prepare_with("hostile", |spec| spec.limits.reuse = 100).await;
    assert_eq!(guest.text("/count").await, "0");
    fixture.wait_until_idle().await;
    assert_eq!(guest.text("/count").await, "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn instances_for_wasi_0_3_are_reused_too() {
    let fixture = WasmFixture::new();
    let guest = fixture.prepare_with("hello-p3", |spec| spec.limits.reuse = 10).await;
    for _ in 0..25 {
        assert!(guest.text("/").await.starts_with("Hello from Onrush 0.3"));
    }
    until("the calls' end", || fixture.in_flight(1) == 0).await;
}

/// Enables prewarming, with limits that no slow machine exceeds.
fn prewarming(instances: u32) -> Config {
    let minute = Duration::from_secs(60);
    Config { prewarm_within: minute, quick: minute, instances, function_share: 100, ..Config::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prewarmed_instance_is_fresh_and_serves_one_call() {
    // A guest that yields at a tick would finish in its own task, which does not prewarm the next instance.
    let fixture = WasmFixture::with(Config { tick: Duration::from_secs(60), ..prewarming(4) });
    let guest = fixture.prepare("hostile").await;
    for _ in 0..50 {
        assert_eq!(guest.text("/count").await, "0");
    }
    until("the calls' end and a prewarmed instance", || {
        fixture.in_flight(1) == 0 && fixture.runtime.memory_in_use() > 0
    })
    .await;
    assert_eq!(guest.text("/count").await, "0");
    assert!(fixture.log.all_belong_to_a_call());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prewarmed_instances_are_evicted_and_expire() {
    let fixture = WasmFixture::with(Config { idle_time: Duration::from_millis(200), ..prewarming(1) });
    let one = fixture.prepare("hostile").await;
    let other = fixture.prepare("hello").await;
    for _ in 0..50 {
        assert_eq!(one.text("/count").await, "0");
        until("the call's end", || fixture.in_flight(2) == 0).await;
        assert_eq!(other.get("/").await.unwrap().status(), 200);
        until("the call's end", || fixture.in_flight(2) == 0).await;
    }
    until("all memory to be released", || fixture.runtime.memory_in_use() == 0).await;
}

/// A connection defers the cleanup of instances until its thread is idle, which may be after the next call.
#[tokio::test]
async fn finished_instances_are_evicted_for_the_next_call() {
    // A guest that yields at a tick could still have the only slot after its reply.
    let fixture = WasmFixture::with(Config { tick: Duration::from_secs(60), ..prewarming(1) });
    let guests = [fixture.prepare("hostile").await, fixture.prepare("hello").await];
    for guest in &guests {
        // Measured as quick from now on: on a single thread this is recorded before the call's end is visible.
        assert_eq!(guest.get("/").await.unwrap().status(), 200);
        until("the call's end", || fixture.in_flight(2) == 0).await;
    }
    run_with_deferred(async {
        for guest in guests.iter().cycle().take(50) {
            let request = http::Request::new(Body::empty());
            let call = invocation(request, Duration::from_secs(30));
            assert_eq!(
                onrush_runtime::CallLife::new().run(&*guest.prepared, call, Box::new(())).await.unwrap().status(),
                200
            );
        }
    })
    .await;
    until("the cleanup of all instances", || fixture.in_flight(2) == 0).await;
}
