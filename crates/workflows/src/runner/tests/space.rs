//! Runs in a store of 2 MiB, of which a namespace may have half.

use onrush_async_calls::{calls_store, fake::parse_rows};
use onrush_kv::KeyValueStore as _;

use super::*;

/// With the runs of the namespace `shop` that a released build has stored.
async fn start(steps: Value) -> Bench {
    let limits = toml::from_str("total-bytes = \"2MiB\"\nnamespace-bytes = \"1MiB\"").unwrap();
    let bench = Bench::start_with(steps, limits, FakeClock::default()).await;
    bench.keys.write(&calls_store(), parse_rows(crate::golden::RUNS)).await.unwrap();
    bench
}

async fn assert_shop_is_unharmed(bench: &Bench) {
    let order = WorkflowName { namespace: "shop".parse().unwrap(), ..order() };
    assert_eq!(bench.workflows.runs(&order, "", 0).await.unwrap().runs.len(), 5);
    bench.workflows.start(NewRun { workflow: order, ..new_run("1") }).await.unwrap();
}

fn large_run() -> NewRun {
    NewRun { body: Body::whole(json!("x".repeat(10_000)).to_string()), ..new_run("") }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_runs_evicts_its_own_oldest_ones_and_keeps_their_keys() {
    let bench = start(json!([{ "wait": "1s" }])).await;
    let with_key = || NewRun { idempotency_key: Some("a".to_owned()), ..large_run() };
    let first = bench.workflows.start(with_key()).await.unwrap();
    let mut last = first;
    for _ in 0..250 {
        last = bench.workflows.start(large_run()).await.unwrap();
        sleep(Duration::from_millis(200)).await;
    }

    assert_shop_is_unharmed(&bench).await;
    assert_eq!(bench.end_of(last).await.end, CallEnd::Finished);
    assert_eq!(bench.workflows.start(with_key()).await, Ok(first));
    assert_eq!(bench.workflows.find(first).await.unwrap_err().code, Code::NotFound, "the key starts no second run");
    assert!(!bench.keys.keys().iter().any(|key| key.contains(&first.to_string())));
}

#[tokio::test(start_paused = true)]
async fn runs_that_wait_count_against_their_namespace() {
    let bench = start(json!([{ "signal": "paid" }])).await;
    let mut ids = Vec::new();
    let refusal = loop {
        match bench.workflows.start(large_run()).await {
            Ok(id) => ids.push(id),
            Err(refusal) => break refusal,
        }
        sleep(Duration::from_millis(200)).await;
    };
    assert!(refusal.code == Code::RateLimited && (90..105).contains(&ids.len()), "{}: {refusal}", ids.len());

    assert_shop_is_unharmed(&bench).await;
    bench.signal(ids[0], "7").await.unwrap();
    sleep(Duration::from_secs(2)).await;
    let state = bench.workflows.find(ids[0]).await.map(|run| run.state);
    assert_ne!(state, Ok(RunState::Running), "accepted runs go on");
}

#[tokio::test(start_paused = true)]
async fn steps_with_many_calls_wait_for_space_instead_of_filling_the_store() {
    let bench = start(json!([{ "signal": "paid" }, { "each": "echo" }])).await;
    let elements: &str = json!(vec![1; 200]).to_string().leak();
    let mut ids = Vec::new();
    bench.queue.set_paused(&FunctionName::new(order().namespace, "echo".parse().unwrap()), true).await.unwrap();
    for _ in 0..20 {
        ids.push(bench.run(elements).await);
    }
    for id in &ids {
        bench.signal(*id, "").await.unwrap();
        sleep(Duration::from_secs(1)).await;
    }
    assert!(bench.keys.state().stored_bytes(None) < 3 << 19, "{}", bench.keys.state().stored_bytes(None));
    assert_shop_is_unharmed(&bench).await;

    bench.queue.set_paused(&FunctionName::new(order().namespace, "echo".parse().unwrap()), false).await.unwrap();
    sleep(Duration::from_mins(10)).await;
    assert_eq!(bench.times("echo 1"), 4_000);
}

#[tokio::test(start_paused = true)]
async fn failed_runs_keep_their_space_until_they_are_cancelled() {
    let bench = start(json!([{ "signal": "paid", "timeout": "1s" }])).await;
    let mut ids = Vec::new();
    while let Ok(id) = bench.workflows.start(large_run()).await {
        ids.push(id);
        assert!(ids.len() < 110, "no run was refused");
        sleep(Duration::from_secs(2)).await;
    }
    assert_shop_is_unharmed(&bench).await;
    for id in ids {
        assert_eq!(bench.workflows.find(id).await.unwrap().state, RunState::Failed);
        assert_eq!(bench.workflows.cancel(id).await.unwrap().state, RunState::Cancelled);
    }
    sleep(Duration::from_secs(2)).await;
    bench.workflows.start(large_run()).await.unwrap();
}
