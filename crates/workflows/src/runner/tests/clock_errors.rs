//! Runs while the clock of the whole cluster is wrong, and after its correction.

use super::*;

const YEAR: Duration = Duration::from_hours(365 * 24);

/// What the clock shows while it is right. It can be set back by a year from there.
const RIGHT: Duration = Duration::from_hours(2 * 365 * 24);

#[tokio::test(start_paused = true)]
async fn a_wait_keeps_its_length_while_the_clock_is_wrong_and_corrected() {
    let hour = Duration::from_hours(1);
    for wrong in [RIGHT + YEAR, RIGHT - YEAR, RIGHT + hour, RIGHT - hour] {
        // The first run starts before the error, the second one during it.
        let clock = FakeClock::ahead_by(RIGHT);
        let bench = Bench::start_with(json!([{ "wait": "100s" }, "echo"]), Default::default(), clock.clone()).await;
        let started = Instant::now();
        let before = bench.run("1").await;
        sleep(Duration::from_secs(10)).await;
        clock.set_ahead(wrong);
        sleep(Duration::from_secs(10)).await;
        let during = bench.run("2").await;
        sleep(Duration::from_secs(10)).await;
        clock.set_ahead(RIGHT);

        for (id, seconds) in [(before, 101), (during, 121)] {
            let (run, _) = bench.workflows.wait_for_end(id, Duration::from_mins(5)).await.unwrap().unwrap();
            assert_eq!(run.state, RunState::Finished, "{wrong:?}");
            assert!(
                (seconds..seconds + 3).contains(&started.elapsed().as_secs()),
                "{wrong:?}: {:?}",
                started.elapsed()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_outlives_a_jump_beyond_its_longest_time() {
    let clock = FakeClock::ahead_by(RIGHT);
    let bench =
        Bench::start_with(json!(["echo", { "signal": "paid" }, "echo"]), Default::default(), clock.clone()).await;
    let waiting = bench.run("1").await;
    sleep(Duration::from_secs(5)).await;
    let calling = bench.run("2").await;
    sleep(Duration::from_millis(500)).await;
    for ahead in [RIGHT + YEAR, RIGHT] {
        clock.set_ahead(ahead);
        sleep(Duration::from_secs(10)).await;
    }
    for id in [waiting, calling] {
        bench.signal(id, "7").await.unwrap();
        assert_eq!(bench.result_of(id).await, "7");
    }
}
