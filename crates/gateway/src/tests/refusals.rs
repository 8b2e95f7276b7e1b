//! Delayed refusals for clients that retry at once.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use http::Response;
use onrush_invoke::{Body, Invocation, InvokeError};
use onrush_types::Code;
use tokio::{
    task::JoinSet,
    time::{Instant, timeout},
};

use super::harness::{TestGateway, start_gateway, wait_until};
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

#[tokio::test]
async fn delayed_refusals_do_not_delay_other_requests_and_end_with_a_drain() {
    let (gateway, at_once) = start_refusing_gateway().await;
    let answered = Arc::new(AtomicUsize::new(0));
    let all = 12 * at_once;
    let calls: Vec<_> = (0..all)
        .map(|_| {
            let gateway = Arc::clone(&gateway);
            let answered = Arc::clone(&answered);
            tokio::spawn(async move {
                let response = gateway.get("/function/hello").await;
                answered.fetch_add(1, SeqCst);
                (response.status.as_u16(), response.header("retry-after").to_owned())
            })
        })
        .collect();
    wait_until(|| gateway.function.calls.lock().unwrap().len() == all && answered.load(SeqCst) >= at_once).await;
    assert!(answered.load(SeqCst) < all, "the others are delayed");
    let healthy = timeout(Duration::from_secs(5), gateway.get("/healthz")).await;
    assert_eq!(healthy.expect("health is not delayed").status, 200);
    gateway.drain.cancel();
    for call in calls {
        let answer = timeout(Duration::from_secs(5), call).await.expect("a draining node delays nothing");
        assert_eq!(answer.unwrap(), (503, "2".to_owned()));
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
    let mut calls = JoinSet::new();
    for _ in 0..4 * at_once {
        let gateway = Arc::clone(&gateway);
        calls.spawn(async move { gateway.get("/limited").await.status.as_u16() });
    }
    let statuses = calls.join_all().await;
    assert_eq!(statuses.iter().filter(|status| **status == 429).count(), 4 * at_once - 1, "{statuses:?}");
    assert!(started.elapsed() > Duration::from_millis(900), "{:?}", started.elapsed());
}
