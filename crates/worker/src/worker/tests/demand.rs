//! The load that a worker reports for autoscalers.

use futures::future::join_all;

use super::*;

#[tokio::test(start_paused = true)]
async fn slots_and_permits_are_reported_by_function_until_ten_seconds_after_their_use() {
    let node = test_node(Config { slots: 4, max_running: 256, ..Config::default() });
    let computes = node.deploy("computes", Limits::default()).await;
    let waits = node.deploy("waits", Limits { concurrency: Some(50), ..Limits::default() }).await;
    let _running = node.run();

    let client = async |target: &CallTarget, path: &str| {
        let started = Instant::now();
        while started.elapsed() < Duration::from_millis(12_500) {
            node.call(target, path).await.unwrap();
        }
    };
    tokio::join!(client(&computes, "/compute/30"), join_all((0..20).map(|_| client(&waits, "/sleep/2100"))));

    let mut load = node.worker.recent_load();
    load.functions.sort_by(|a, b| a.name.cmp(&b.name));
    let [computes, waits] = &load.functions[..] else { panic!("{load:?}") };
    assert_eq!((load.cores, load.permits), (onrush_system::available_cores().min(4.0), 256));
    assert!(load.load >= 0.95_f64.min(0.95 / load.cores), "{load:?}");
    assert!((computes.computing - load.cores.min(1.0)).abs() < 0.05 && waits.computing < 0.05, "{load:?}");
    assert_eq!((waits.running, waits.concurrency, waits.permit_share), (20.0, Some(50), 0.25));
    assert!((computes.cost.unwrap().compute_seconds - 0.03).abs() < 0.002, "{load:?}");

    assert_eq!(waits.usage.running, 20);
    assert!((1_000..2_100).contains(&waits.usage.oldest_call.as_millis()), "{load:?}");
    assert!(!waits.has_refusals);
    let target = CallTarget::new(waits.name.clone(), VersionNumber(1), Revision(1));
    join_all((0..500).map(|_| node.call(&target, "/sleep/2100"))).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(node.worker.recent_load().functions.iter().any(|function| function.has_refusals));

    tokio::time::sleep(Duration::from_secs(12)).await;
    assert_eq!(node.worker.recent_load().functions, []);
}
