//! Nodes that answer, but cannot run a version or are slow to report their load.

use onrush_types::Origin;

use super::*;

fn cannot_start() -> Behavior {
    let mut error = InvokeError::refused(Code::FunctionFailed, "does not start").with_load(LoadReport::default());
    error.origin = Origin::Function;
    Behavior::Fail(error)
}

/// Sends calls from 16 callers, and returns how many failed.
async fn count_failures(cluster: &Cluster, calls_each: usize) -> usize {
    let caller = async || {
        let mut failures = 0;
        for _ in 0..calls_each {
            failures += usize::from(cluster.call(Body::from("a")).await.is_err());
        }
        failures
    };
    cluster.nodes[1..].iter().for_each(|node| node.service_time_ms.store(10, Ordering::SeqCst));
    join_all((0..16).map(|_| caller())).await.into_iter().sum()
}

#[tokio::test(start_paused = true)]
async fn calls_leave_a_node_that_cannot_start_or_prepare_their_version() {
    let cannot_prepare = InvokeError::refused(Code::Unavailable, "no sandbox").with_load(LoadReport::default());
    for behavior in [cannot_start(), Behavior::Fail(cannot_prepare)] {
        let cluster = cluster(3, true, Config { retry_per_second: 0, retry_percent: 0, ..Config::default() });
        cluster.nodes[0].set(behavior);
        assert_eq!(count_failures(&cluster, 20).await, 0);
        assert!(cluster.calls()[0] <= 16, "{:?}", cluster.calls());

        cluster.nodes[0].set(Behavior::Echo);
        tokio::time::advance(Duration::from_secs(1)).await;
        let before = cluster.calls()[0];
        cluster.call(Body::empty()).await.unwrap();
        assert_eq!(cluster.calls()[0], before + 1, "the mended node gets calls again");
    }
}

#[tokio::test(start_paused = true)]
async fn a_version_that_starts_nowhere_fails_with_its_reason_and_one_attempt_per_call() {
    let cluster = cluster(3, true, Config::default());
    cluster.nodes.iter().for_each(|node| node.set(cannot_start()));
    for _ in 0..10 {
        let error = cluster.call(Body::empty()).await.unwrap_err();
        assert_eq!((error.message(), error.reached), ("does not start", Reached::NotSent));
    }
    assert_eq!(cluster.calls().iter().sum::<usize>(), 3 + 9);
}

#[tokio::test(start_paused = true)]
async fn a_node_on_which_calls_fail_fast_does_not_attract_them() {
    let cluster = cluster(3, true, Config::default());
    cluster.nodes[0].set(Behavior::Fail(InvokeError::function(Code::FunctionFailed, "trap")));
    assert_eq!(count_failures(&cluster, 20).await, 4);
}

#[tokio::test(start_paused = true)]
async fn a_slow_node_has_one_probe_in_flight_and_still_gets_calls() {
    let cluster = cluster(2, true, Config { probe_percent: 100, ..Config::default() });
    cluster.nodes[0].service_time_ms.store(10, Ordering::SeqCst);
    cluster.nodes[1].probe_time_ms.store(900, Ordering::SeqCst);
    assert_eq!(count_failures(&cluster, 20).await, 0);
    assert_eq!(cluster.nodes[1].probes(), 1);
    assert!(cluster.calls()[1] > 100, "{:?}", cluster.calls());
}

#[tokio::test(start_paused = true)]
async fn the_load_of_the_cluster_is_that_of_its_nodes() {
    let cluster = cluster(3, true, Config::default());
    cluster.nodes.iter().for_each(|node| node.running.store(1, Ordering::SeqCst));
    let load = LoadProbe::load(&*cluster.router).await.unwrap();
    assert_eq!((load.busy, load.slots), (3, 6));
}
