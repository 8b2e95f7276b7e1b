//! Schedules while the clock of the whole cluster is wrong, and after its correction.

use super::*;

const YEAR: u64 = 365 * 24 * 3_600;

/// What the clock shows at the start while it is right, in seconds. It can be set back by a year from there.
const RIGHT: u64 = 2 * YEAR;

/// A leader with a schedule that was defined at this time.
async fn start(schedule: &Value, ahead: u64) -> (Bench, FakeClock) {
    let clock = FakeClock::ahead_by(Duration::from_secs(ahead));
    let bench = Bench::with_clock(schedule.clone(), clock.clone()).await;
    bench.start_node(true);
    (bench, clock)
}

/// Sets the clock, and returns the number of ticks that fire within this many seconds.
async fn count_ticks(bench: &Bench, clock: &FakeClock, ahead: u64, seconds: u64) -> usize {
    let before = bench.ticks().await.len();
    clock.set_ahead(Duration::from_secs(ahead));
    sleep(Duration::from_secs(seconds)).await;
    bench.ticks().await.len() - before
}

async fn assert_no_tick_fired_twice(bench: &Bench) {
    let ticks = bench.ticks().await;
    assert!(ticks.windows(2).all(|pair| pair[0] != pair[1]), "{ticks:?}");
}

#[tokio::test(start_paused = true)]
async fn a_schedule_goes_on_after_a_wrong_clock_without_a_flood_or_a_repetition() {
    for schedule in [json!({ "every": "1s" }), json!({ "cron": "* * * * * *", "missed": "none" })] {
        for wrong in [RIGHT + YEAR, RIGHT + 3_600, RIGHT + 40, RIGHT - 20, RIGHT - 3_600, RIGHT - YEAR] {
            let (bench, clock) = start(&schedule, RIGHT).await;
            sleep(Duration::from_secs(30)).await;
            let while_wrong = count_ticks(&bench, &clock, wrong, 10).await;
            let afterwards = count_ticks(&bench, &clock, RIGHT, 20).await;
            assert!(
                while_wrong <= 12 && (17..=22).contains(&afterwards),
                "{schedule} {wrong}: {while_wrong}, {afterwards}"
            );

            // Long enough to reach the ticks that have fired early.
            assert!(count_ticks(&bench, &clock, RIGHT, 60).await >= 48);
            assert_no_tick_fired_twice(&bench).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_schedule_that_was_defined_under_a_wrong_clock_runs_after_the_correction() {
    for schedule in [json!({ "every": "5s" }), json!({ "cron": "*/5 * * * * *" })] {
        for wrong in [RIGHT + YEAR, RIGHT - YEAR] {
            let (bench, clock) = start(&schedule, wrong).await;
            sleep(Duration::from_secs(12)).await;
            let afterwards = count_ticks(&bench, &clock, RIGHT, 30).await;
            assert!((5..=7).contains(&afterwards), "{schedule} {wrong}: {afterwards}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_clock_that_was_behind_makes_up_for_no_tick_before_the_schedule_existed() {
    let (bench, clock) = start(&json!({ "cron": "*/5 * * * *", "missed": "all" }), RIGHT).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(count_ticks(&bench, &clock, RIGHT - 3_600, 10).await, 0);
    assert_eq!(count_ticks(&bench, &clock, RIGHT, 10).await, 0);
    assert_eq!(count_ticks(&bench, &clock, RIGHT, 300).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_last_run_in_the_future_that_version_7_has_left_does_not_silence_a_schedule() {
    let clock = FakeClock::ahead_by(Duration::from_secs(RIGHT));
    let bench = Bench::with_clock(json!({ "every": "1s" }), clock.clone()).await;
    let future_ms = START_MS + (RIGHT + YEAR) * 1_000;
    let definition = bench.catalog.watch().borrow().revision.0;
    let state =
        ScheduleState { definition, next_ms: Some(future_ms + 1_000), last_ms: Some(future_ms), ..Default::default() };
    let change = Change::Set { value: Stored::encode(&state), expires_ms: None };
    let write = Write::new(schedule_key(&label("default"), &label("nightly")), change);
    bench.keys.write(&bench.queue.store, vec![write]).await.unwrap();

    bench.start_node(true);
    assert!((17..=20).contains(&count_ticks(&bench, &clock, RIGHT, 20).await));
}
