//! Calls while the clock of the whole cluster is wrong, and after its correction.

use super::*;

const YEAR: Duration = Duration::from_hours(365 * 24);

/// What the clock shows while it is right. It can be set back by a year from there.
const RIGHT: Duration = Duration::from_hours(2 * 365 * 24);

fn wrong_times() -> [Duration; 4] {
    let hour = Duration::from_hours(1);
    [RIGHT + YEAR, RIGHT - YEAR, RIGHT + hour, RIGHT - hour]
}

async fn start(invoke: Arc<dyn Invoke>, ahead: Duration) -> (Bench, FakeClock) {
    let clock = FakeClock::ahead_by(ahead);
    let bench = Bench::start_with_clock(invoke, clock.clone()).await;
    sleep(Duration::from_secs(1)).await;
    (bench, clock)
}

fn delayed(seconds: u64) -> CallOptions {
    CallOptions { delay: Duration::from_secs(seconds), ..CallOptions::default() }
}

#[tokio::test(start_paused = true)]
async fn a_delay_keeps_its_length_while_the_clock_is_wrong_and_corrected() {
    for wrong in wrong_times() {
        // The first call is accepted before the error, the second one during it.
        let (bench, clock) = start(FakeInvoke::new(), RIGHT).await;
        let started = Instant::now();
        let before = bench.accept("a", delayed(100)).await;
        sleep(Duration::from_secs(10)).await;
        clock.set_ahead(wrong);
        sleep(Duration::from_secs(10)).await;
        let during = bench.accept("b", delayed(100)).await;
        sleep(Duration::from_secs(10)).await;
        clock.set_ahead(RIGHT);

        for (id, seconds) in [(before, 100), (during, 120)] {
            assert_eq!(bench.end_of(id).await.end, CallEnd::Finished, "{wrong:?}");
            assert!(
                (seconds..seconds + 3).contains(&started.elapsed().as_secs()),
                "{wrong:?}: {:?}",
                started.elapsed()
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_backoff_from_a_wrong_clock_ends_although_a_call_with_a_right_one_waits_before_it() {
    let invoke = FakeInvoke::new();
    invoke.then(trap()).await;
    let (bench, clock) = start(invoke.clone(), RIGHT + YEAR).await;
    // Events wait for exactly a minute.
    let event = Some(Box::new(onrush_invoke::EventCall { arn: "arn".to_owned() }));
    let id = bench.queue.accept(NewCall { event, ..new_call("a", CallOptions::default()) }).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    clock.set_ahead(RIGHT);
    bench.accept("b", delayed(14 * 24 * 3_600)).await;

    sleep(Duration::from_secs(55)).await;
    assert_eq!(invoke.seen().await.len(), 1);
    sleep(Duration::from_secs(10)).await;
    assert_eq!(bench.queue.find(id).await.unwrap().unwrap().state(), "finished");
}

#[tokio::test(start_paused = true)]
async fn a_jump_of_the_clock_makes_no_call_too_old_and_real_time_does() {
    for wrong in wrong_times() {
        for (waited, end) in [(Duration::from_mins(1), CallEnd::Finished), (Duration::from_mins(11), CallEnd::TooOld)] {
            let (bench, clock) = start(FakeInvoke::new(), RIGHT).await;
            bench.deploy(AsyncPolicy { max_age: Some(Duration::from_mins(10)), ..AsyncPolicy::default() }).await;
            bench.queue.set_paused(&mail(), true).await.unwrap();
            let id = bench.accept("a", CallOptions::default()).await;
            sleep(Duration::from_secs(1)).await;
            clock.set_ahead(wrong);
            sleep(Duration::from_secs(1)).await;
            if end == CallEnd::TooOld {
                clock.set_ahead(RIGHT);
            }

            sleep(waited).await;
            bench.queue.set_paused(&mail(), false).await.unwrap();
            assert_eq!(bench.end_of(id).await.end, end, "{wrong:?}");
        }
    }
}
