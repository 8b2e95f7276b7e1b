//! Runs whose function is removed.

use onrush_async_calls::fake::{commit, deploy};
use onrush_catalog::Command;

use super::*;

#[tokio::test(start_paused = true)]
async fn every_kind_of_step_fails_soon_after_its_function_is_removed_and_can_be_resumed() {
    let echo = FunctionName::new("default".parse().unwrap(), "echo".parse().unwrap());
    let input = "[1,2,3,4,5,6,7,8]";
    let steps = [
        (json!("echo"), input),
        (json!({ "all": ["echo", "sum"] }), "[[1,2,3,4,5,6,7,8],36]"),
        (json!({ "each": "echo", "concurrency": 2 }), input),
        (json!({ "each": "echo", "concurrency": 1 }), input),
    ];
    for (step, result) in steps {
        for is_paused in [false, true] {
            let bench = Bench::start(json!([{ "signal": "paid" }, step])).await;
            let id = bench.run(input).await;
            bench.queue.set_paused(&echo, is_paused).await.unwrap();
            commit(&bench.catalog, Command::RemoveFunction { name: echo.clone(), with_routes: false }).await;
            bench.signal(id, "").await.unwrap();

            let started = Instant::now();
            assert_eq!(bench.end_of(id).await.end, CallEnd::FunctionGone, "{step}");
            assert!(started.elapsed() < Duration::from_secs(90), "{step}: {:?}", started.elapsed());

            let calls_end = async {
                while !bench.queue.list(None, 10).await.unwrap().0.is_empty() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            timeout(Duration::from_secs(10), calls_end).await.expect("the remaining calls are cancelled");

            deploy(&bench.catalog, "echo.default").await;
            bench.workflows.resume(id).await.unwrap();
            assert_eq!(bench.result_of(id).await, result, "{step}");
        }
    }
}
