//! Small versions of what `./x sim` runs in full.

use onrush_balancer_sim::{
    ArrivalProcess, Failures, Lag, Scenario, ServiceDistribution, Slowdown,
    compare::{p99_ratio_to_shortest_queue, slowdown_response},
    policies::PolicyKind,
    validate::mean_response,
};

fn small_scenario(load: f64, service_time: f64) -> Scenario {
    Scenario { nodes: 300, warm_up: 60_000, ..Scenario::new(load, service_time, 120_000) }
}

#[test]
fn the_simulator_agrees_with_theory() {
    for (load, choices, slots) in [(0.7, 2, 1), (0.9, 3, 1), (0.7, 1, 8), (0.9, 2, 8)] {
        let response = mean_response(load, choices, slots, 400_000, 3);
        let error = response.simulated / response.theory - 1.0;
        assert!(error.abs() < 0.03, "load {load}, {choices} choices, {slots} slots: {response:?}");
    }
}

#[test]
fn the_same_seed_gives_the_same_figures() {
    for policy in [PolicyKind::Prequal, PolicyKind::Onrush, PolicyKind::Random] {
        let figures = |seed| {
            let stats = policy.run(&small_scenario(0.9, 1e-3), seed);
            (stats.mean_latency(), stats.latency_quantile(0.99), stats.forwarded, stats.probes)
        };
        assert_eq!(figures(1), figures(1), "{policy:?}");
        assert_ne!(figures(1), figures(2), "{policy:?}");
    }
}

#[test]
fn onrush_is_near_the_omniscient_shortest_queue() {
    for (service_time, load, max_ratio) in [
        (1e-3, 0.7, 1.05),
        (1e-3, 0.9, 1.15),
        (1e-3, 0.95, 1.3),
        (50e-3, 0.7, 1.05),
        (50e-3, 0.9, 1.15),
        (50e-3, 0.95, 1.3),
    ] {
        let ratio = p99_ratio_to_shortest_queue(&small_scenario(load, service_time), PolicyKind::Onrush, 1);
        assert!(ratio < max_ratio, "{service_time} s at load {load}: {ratio}");
    }
}

#[test]
fn random_choice_queues_and_gossiped_loads_cause_a_herd() {
    assert!(p99_ratio_to_shortest_queue(&small_scenario(0.9, 1e-3), PolicyKind::Random, 1) > 1.3);
    let scenario = Scenario { nodes: 50, ..Scenario::new(0.9, 1e-3, 300_000) };
    assert!(p99_ratio_to_shortest_queue(&scenario, PolicyKind::Gossip, 1) > 10.0);
}

#[test]
fn a_burst_at_one_gateway_spreads() {
    let scenario = Scenario { arrivals: ArrivalProcess::Batches(64.0), ..small_scenario(0.5, 50e-3) };
    let ratio = p99_ratio_to_shortest_queue(&scenario, PolicyKind::Onrush, 1);
    assert!(ratio < 1.3, "{ratio}");
}

#[test]
fn a_gateway_forwards_more_short_calls_the_more_its_own_work_takes() {
    let run = |gateway_time| {
        let cluster = Scenario { nodes: 2, slots: 1, has_single_entry: true, ..Scenario::new(0.75, 300e-6, 60_000) };
        let stats = PolicyKind::Onrush.run(&Scenario { gateway_time, ..cluster }, 1);
        assert!(stats.latency_quantile(0.99) < 20e-3, "{gateway_time}: {}", stats.latency_quantile(0.99));
        stats.forwarded_per_call()
    };
    let (free, costly) = (run(0.0), run(60e-6));
    assert!(free > 0.35 && costly > free + 0.05, "{free}, {costly}");
}

#[test]
fn a_slowed_node_loses_traffic_within_a_second() {
    let slowdown = Some(Slowdown { nodes: 1, factor: 3.0, starts_at: 0.5, duration: None });
    let cluster = Scenario { nodes: 3, slowdown, ..Scenario::new(0.6, 10e-3, 0) };
    let scenario = Scenario { calls: (cluster.rate() * 5.0) as u64, warm_up: 2_000, ..cluster };
    for seed in 1..4 {
        let response = slowdown_response(&scenario, PolicyKind::Onrush, seed);
        assert!(response.while_slow < 0.5 * response.before, "{response:?}");
        assert!(response.fall_time.is_some_and(|seconds| seconds <= 1.0), "{:?}", response.fall_time);
        let without_speeds = slowdown_response(&scenario, PolicyKind::OnrushWithoutSpeeds, seed).while_slow;
        assert!(without_speeds > response.while_slow, "the speed estimate has no effect: {without_speeds}");
    }
}

#[test]
fn a_recovered_node_regains_traffic_within_a_second() {
    let slowdown = Some(Slowdown { nodes: 1, factor: 2.5, starts_at: 1.0, duration: Some(5.0) });
    let cluster = Scenario {
        nodes: 3,
        slots: 1,
        has_dedicated_gateway: true,
        service: ServiceDistribution::Constant,
        slowdown,
        ..Scenario::new(0.3, 3e-3, 0)
    };
    let scenario = Scenario { calls: (cluster.rate() * 9.0) as u64, warm_up: 2_000, ..cluster };
    for seed in 1..6 {
        let response = slowdown_response(&scenario, PolicyKind::Onrush, seed);
        assert!(response.while_slow < 0.15 * response.before, "{} of {}", response.while_slow, response.before);
        assert!(response.recovery_time.is_some_and(|seconds| seconds <= 1.0), "{:?}", response.recovery_time);
    }
}

#[test]
fn a_node_that_fails_calls_does_not_attract_them() {
    for (nodes, failing, share) in [(3, 1, 1.0), (3, 1, 1.0 / 3.0), (30, 3, 1.0)] {
        let failures = Failures { nodes: failing, share };
        let scenario = Scenario { nodes, failures, warm_up: 0, ..Scenario::new(0.5, 50e-3, 40_000) };
        let failed = |policy: PolicyKind| policy.run(&scenario, 1).failed_per_call();
        let (with, without) = (failed(PolicyKind::Onrush), failed(PolicyKind::OnrushWithoutFailures));
        assert!(with < 0.02 && without > 0.1, "{failures:?}: {with}, and {without} without the rule");
    }
}

#[test]
fn a_lagging_node_gets_few_calls_and_none_once_gossip_has_announced_it() {
    for (nodes, lagging) in [(3, 1), (30, 3)] {
        let refused = |policy: PolicyKind, announced_at| {
            let lag = Lag { nodes: lagging, announced_at };
            let scenario = Scenario { nodes, lag, warm_up: 0, ..Scenario::new(0.5, 50e-3, 40_000) };
            policy.run(&scenario, 1).failed
        };
        let without = refused(PolicyKind::OnrushWithoutFailures, None);
        let [never, late, at_once] = [None, Some(4.0), Some(0.0)].map(|at| refused(PolicyKind::Onrush, at));
        assert!(without > 4_000 && never < 800, "{nodes} nodes: {never}, and {without} without the rule");
        assert!(late < never && at_once == 0, "{nodes} nodes: {never}, {late}, {at_once}");
    }
}

#[test]
fn failures_on_all_nodes_leave_the_latency_as_it_is() {
    for share in [0.01, 0.1, 0.5] {
        let failures = Failures { nodes: 10, share };
        let scenario = Scenario { nodes: 10, failures, ..Scenario::new(0.9, 10e-3, 40_000) };
        let p99 = |policy: PolicyKind| policy.run(&scenario, 1).latency_quantile(0.99);
        let ratio = p99(PolicyKind::Onrush) / p99(PolicyKind::OnrushWithoutFailures);
        assert!(ratio < 1.15, "{share}: {ratio}");
    }
}
