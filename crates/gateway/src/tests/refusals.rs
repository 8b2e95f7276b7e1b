//! Delayed refusals for clients that retry at once.

use std::{sync::Arc, time::Duration};

use http::Response;
use onrush_invoke::{Body, Invocation, InvokeError};
use onrush_types::Code;
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout},
};

use super::harness::{TestGateway, TestResponse, start_gateway, wait_until};
use crate::Config;

/// Starts a gateway whose calls are all refused, and which delays refusals above one per second and core. Also
/// returns the number of cores, so of refusals that are answered at once.
async fn start_refusing_gateway() -> (Arc<TestGateway>, usize) {
    let config = Config {
        refusals_per_core: 1,
        refusal_delay: Duration::from_secs(14),
        refusal_memory: Duration::ZERO,
        ..Config::default()
    };
    let refuse = |_: Invocation| async {
        Err::<Response<Body>, _>(InvokeError::refused(Code::Overloaded, "full").retry_after(Duration::from_secs(2)))
    };
    let cores = std::thread::available_parallelism().unwrap().get();
    (Arc::new(start_gateway(config, refuse).await), cores)
}

fn spawn_calls(gateway: &Arc<TestGateway>, path: &'static str, count: usize) -> Vec<JoinHandle<TestResponse>> {
    let gateways = std::iter::repeat_n(Arc::clone(gateway), count);
    gateways.map(|gateway| tokio::spawn(async move { gateway.get(path).await })).collect()
}

#[tokio::test]
async fn delayed_refusals_do_not_delay_other_requests_and_end_with_a_drain() {
    let (gateway, at_once) = start_refusing_gateway().await;
    let all = 12 * at_once;
    let calls = spawn_calls(&gateway, "/function/hello", all);
    let answered = || calls.iter().filter(|call| call.is_finished()).count();
    wait_until(|| gateway.function.calls.lock().unwrap().len() == all && answered() >= at_once).await;
    assert!(answered() < all, "the others are delayed");
    let healthy = timeout(Duration::from_secs(5), gateway.get("/healthz")).await;
    assert_eq!(healthy.expect("health is not delayed").status, 200);
    gateway.drain.cancel();
    for call in calls {
        let answer = timeout(Duration::from_secs(5), call).await.expect("a draining node delays nothing").unwrap();
        assert_eq!((answer.status.as_u16(), answer.header("retry-after")), (503, "2"));
    }
}

#[tokio::test]
async fn refusals_of_filters_are_delayed_too() {
    let (gateway, at_once) = start_refusing_gateway().await;
    let limit = serde_json::json!([{ "use": "rate-limit", "rate": "1/h", "burst": 1, "per": "route" }]);
    gateway
        .set_route("limited", serde_json::json!({ "path": "/limited", "function": "hello", "filters": limit }))
        .await;
    let started = Instant::now();
    let mut statuses = Vec::new();
    for call in spawn_calls(&gateway, "/limited", 4 * at_once) {
        statuses.push(call.await.unwrap().status.as_u16());
    }
    assert_eq!(statuses.iter().filter(|status| **status == 429).count(), 4 * at_once - 1, "{statuses:?}");
    assert!(started.elapsed() > Duration::from_millis(900), "{:?}", started.elapsed());
}
