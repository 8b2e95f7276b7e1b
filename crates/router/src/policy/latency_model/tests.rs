use super::{super::NodeStats, *};
use crate::Config;

const USUAL: LatencySample = LatencySample { function: 7, latency: 10_000.0, compute_time: 10_000.0, busy: 2 };

fn model() -> LatencyModel {
    LatencyModel::new(&PolicyParams::from(&Config::default()), 16)
}

fn healthy_nodes() -> [NodeStats; 3] {
    [0; 3].map(|_| NodeStats::new(0.0))
}

fn record(model: &LatencyModel, stats: &NodeStats, sample: LatencySample, now: u64) {
    model.record(&Candidate { stats, slots: 4.0, speed: 1.0 }, sample, now);
}

fn record_calls(model: &LatencyModel, stats: &NodeStats, sample: LatencySample, count: usize) {
    (0..count).for_each(|_| record(model, stats, sample, 1_000_000));
}

#[test]
fn a_node_that_is_slower_than_others_is_known_after_a_few_calls() {
    let model = model();
    let healthy = NodeStats::new(0.0);
    let slow = NodeStats::new(0.0);
    record_calls(&model, &healthy, USUAL, 300);
    assert!((model.service_time_of(7) - 10_000.0).abs() < 500.0, "{}", model.service_time_of(7));
    let call_both = |count| {
        for _ in 0..count {
            record_calls(&model, &slow, LatencySample { latency: 30_000.0, ..USUAL }, 1);
            record_calls(&model, &healthy, USUAL, 2);
        }
    };
    call_both(24);
    assert!(slow.slowdown(1_000_000) > 1.65, "{}", slow.slowdown(1_000_000));
    call_both(100);
    assert!(slow.slowdown(1_000_000) > 2.7, "{}", slow.slowdown(1_000_000));
    assert_eq!(healthy.slowdown(1_000_000), 1.0);
    record_calls(&model, &healthy, USUAL, 1_000);
    assert!((model.service_time_of(7) - 10_000.0).abs() < 500.0, "the function has not changed");
    assert_eq!(model.service_time_of(8), model.service_time(), "an unknown function is taken to be average");
}

#[test]
fn a_node_that_suddenly_becomes_slow_is_known_after_a_dozen_of_its_calls() {
    let model = model();
    let nodes = healthy_nodes();
    let calls_until_known = |slowdown: f64, calls: u64| {
        (0..calls).find(|call| {
            let now = 1_000_000 + call * 10_000;
            for (index, stats) in nodes.iter().enumerate() {
                let latency = USUAL.latency * [0.7, 1.0, 1.3][(*call as usize + index) % 3];
                let latency = if index == 0 { latency * slowdown } else { latency };
                record(&model, stats, LatencySample { latency, ..USUAL }, now);
            }
            nodes[0].slowdown(now) > 1.0
        })
    };
    assert_eq!(calls_until_known(1.0, 1_000), None);
    let known = calls_until_known(2.5, 1_000).unwrap();
    assert!(known <= 12, "{known}");
    assert!(nodes[1..].iter().all(|node| node.slowdown(1_000_000) == 1.0), "the others are not blamed");
}

#[test]
fn a_short_delay_on_all_nodes_is_held_against_none() {
    let model = model();
    let nodes = healthy_nodes();
    for call in 0..2_000_u64 {
        // After each pause caches are cold: thirty calls take more than twice as long.
        let cold = if call % 500 < 30 { 2.2 } else { 1.0 };
        let stats = &nodes[call as usize % 3];
        let latency = USUAL.latency * cold * [0.7, 1.0, 1.3, 0.9][call as usize % 4];
        let now = 1_000_000 + call * 5_000;
        record(&model, stats, LatencySample { latency, ..USUAL }, now);
        assert_eq!(stats.slowdown(now), 1.0, "call {call}");
    }
}

#[test]
fn a_function_that_becomes_slower_on_all_nodes_makes_none_of_them_slow() {
    let model = model();
    let nodes = healthy_nodes();
    for latency in [10_000.0, 30_000.0] {
        for _ in 0..500 {
            nodes.iter().for_each(|stats| record_calls(&model, stats, LatencySample { latency, ..USUAL }, 1));
        }
    }
    let slowdowns: Vec<_> = nodes.iter().map(|node| node.slowdown(1_000_000)).collect();
    let spread = slowdowns[0] / slowdowns[2];
    assert!((0.9..1.1).contains(&spread), "{slowdowns:?}");
    assert!(slowdowns[0] < 1.7, "{slowdowns:?}");
}

#[test]
fn a_full_node_is_not_a_slow_one() {
    let model = model();
    let healthy = NodeStats::new(0.0);
    let full = NodeStats::new(0.0);
    record_calls(&model, &healthy, USUAL, 300);
    // Three calls for each slot: each takes three times as long.
    record_calls(&model, &full, LatencySample { latency: 30_000.0, busy: 12, ..USUAL }, 500);
    assert_eq!(full.slowdown(1_000_000), 1.0);
    // A node that is both full and slow is found to be slow.
    for _ in 0..200 {
        record_calls(&model, &full, LatencySample { latency: 90_000.0, busy: 12, ..USUAL }, 1);
        record_calls(&model, &healthy, USUAL, 2);
    }
    assert!(full.slowdown(1_000_000) > 2.2, "{}", full.slowdown(1_000_000));
}

#[test]
fn a_low_speed_that_a_node_reports_is_not_counted_again_as_a_slowdown() {
    let model = model();
    let healthy = NodeStats::new(0.0);
    let half_speed = NodeStats::new(0.0);
    record_calls(&model, &healthy, USUAL, 300);
    let candidate = Candidate { stats: &half_speed, slots: 4.0, speed: 0.5 };
    for _ in 0..200 {
        model.record(&candidate, LatencySample { latency: 20_000.0, ..USUAL }, 1_000_000);
    }
    assert_eq!(half_speed.slowdown(1_000_000), 1.0);
}

#[test]
fn probes_are_earned_by_compute_time_however_long_calls_queue() {
    let model = LatencyModel::new(&PolicyParams::from(&crate::Config::default()), 1);
    while model.probe_budget.try_spend(1) {}
    record_calls(&model, &NodeStats::new(0.0), LatencySample { compute_time: 50.0, ..USUAL }, 100);
    assert_eq!((0..100).filter(|_| model.probe_budget.try_spend(1)).count(), 10);
}
