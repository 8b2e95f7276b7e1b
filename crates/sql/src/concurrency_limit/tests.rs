use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};

use super::*;

const CONNECTIONS: u32 = 20;
const SECONDS: u32 = 120;

/// What a flood achieves.
#[derive(Debug)]
struct Outcome {
    /// Of the work that it would get done without a limit.
    share_of_capacity: f64,
    mean_running: f64,
}

/// A server whose `cores` are shared by all running requests. `work` gives the ms of a request that starts in a second.
fn flood(cores: u32, mut work: impl FnMut(u32) -> f64) -> Outcome {
    struct Request {
        remaining: f64,
        started: Instant,
    }

    let start = Instant::now();
    let mut limit = ConcurrencyLimit::new();
    let mut requests: Vec<Request> = Vec::new();
    let count = |requests: &[Request]| u32::try_from(requests.len()).unwrap();
    let (mut done, mut running) = (0, 0);
    for millis in 0..SECONDS * 1000 {
        let now = start + Duration::from_millis(millis.into());
        while let Some(index) = requests.iter().position(|request| request.remaining <= 0.0) {
            let time = now - requests[index].started;
            limit.record(&Completion { time, running: count(&requests), waiting: 100 }, now);
            requests.remove(index);
        }
        while count(&requests) < CONNECTIONS && limit.admits(count(&requests), now) {
            limit.record_start(count(&requests));
            requests.push(Request { remaining: work(millis / 1000), started: now });
        }

        let busy = cores.min(count(&requests));
        let speed = f64::from(busy) / f64::from(count(&requests));
        requests.iter_mut().for_each(|request| request.remaining -= speed);
        done += busy;
        running += count(&requests);
    }
    let millis = f64::from(SECONDS * 1000);
    let capacity = millis * f64::from(cores.min(CONNECTIONS));
    Outcome { share_of_capacity: f64::from(done) / capacity, mean_running: f64::from(running) / millis }
}

#[test]
fn a_flood_runs_few_more_requests_than_the_server_has_cores() {
    for (cores, max_running) in [(1, 2.5), (2, 4.5), (4, 8.0)] {
        let mut random = SmallRng::seed_from_u64(1);
        let outcome = flood(cores, |_| random.random_range(45.0..55.0));
        assert!(outcome.share_of_capacity > 0.98 && outcome.mean_running < max_running, "{cores}: {outcome:?}");
    }
}

#[test]
fn a_server_with_idle_cores_keeps_its_rate_whatever_the_statements_take() {
    type Work = fn(&mut SmallRng, u32) -> f64;
    let workloads: [(&str, Work); 6] = [
        ("equal", |_, _| 50.0),
        ("slow", |_, _| 1000.0),
        ("exponential", |random, _| -100.0 * random.random_range(0.001..1.0_f64).ln()),
        ("a few are quick", |random, _| if random.random_bool(0.05) { 1.0 } else { 200.0 }),
        ("a few are stuck", |random, _| if random.random_bool(0.005) { 20_000.0 } else { 30.0 }),
        ("ever slower", |_, second| f64::from(10 + second * 3)),
    ];
    for (name, work) in workloads {
        for seed in 0..5 {
            let mut random = SmallRng::seed_from_u64(seed);
            let outcome = flood(64, |second| work(&mut random, second));
            assert!(outcome.share_of_capacity > 0.95, "{name}, seed {seed}: {outcome:?}");
        }
    }
}

#[test]
fn only_a_backlog_is_limited() {
    let now = Instant::now();
    let mut limit = ConcurrencyLimit::new();
    let mut finish_window = |millis, running: u32, waiting| {
        limit.record_start(running - 1);
        let completion = Completion { time: Duration::from_millis(millis), running, waiting };
        (0..WINDOW_REQUESTS).for_each(|_| limit.record(&completion, now));
        (0..=CONNECTIONS).take_while(|running| limit.admits(*running, now)).count()
    };
    assert_eq!(finish_window(50, 1, 0), 21);
    assert_eq!(finish_window(1000, 20, 19), 21);
    assert_eq!(finish_window(1000, 20, 20), 1);
    assert_eq!(finish_window(50, 1, 20), 2);
    assert_eq!(finish_window(100, 2, 0), 21);
}
