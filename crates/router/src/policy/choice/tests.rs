use std::{assert_matches, collections::BTreeSet};

use super::{
    super::{ReportedLoad, candidates::fake::FakeCandidates},
    *,
};
use crate::Config;

const NOW: u64 = 10_000_000;

fn busy(calls: u32, wait: f64) -> ReportedLoad {
    ReportedLoad { in_flight: calls, busy: calls, wait }
}

struct TestGateway {
    candidates: FakeCandidates,
    model: LatencyModel,
    params: PolicyParams,
    seed: u64,
}

impl TestGateway {
    /// Nodes that have just reported this many calls. The first one is local.
    fn new(in_flight: &[u32]) -> Self {
        let params = PolicyParams::from(&Config::default());
        let model = LatencyModel::new(&params, 4);
        let gateway = Self { candidates: FakeCandidates::new(in_flight.len()), model, params, seed: 1 };
        for (node, in_flight) in in_flight.iter().enumerate() {
            gateway.report(node, busy(*in_flight, 0.0), NOW);
        }
        gateway
    }

    fn report(&self, node: usize, load: ReportedLoad, now: u64) {
        self.candidates.stats[node].record_report(load, 4.0, &self.model, now);
    }

    fn choose_at(&mut self, now: u64) -> NodeChoice {
        let seed = &mut self.seed;
        let mut random = || {
            *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            *seed ^ (*seed >> 29)
        };
        let call = CallContext { function: 7, now, may_probe: true };
        choose_node(&self.candidates, &self.model, &self.params, call, &mut random)
    }

    fn choose(&mut self) -> NodeChoice {
        self.choose_at(NOW)
    }
}

#[test]
fn a_call_stays_local_until_another_node_is_faster_despite_the_round_trip() {
    for (in_flight, expected) in [(0, 0), (3, 0), (4, 0), (6, 1), (64, 1)] {
        assert_eq!(TestGateway::new(&[in_flight, 0]).choose(), NodeChoice::Send(expected), "{in_flight}");
    }
}

#[test]
fn the_wait_that_a_node_reports_counts() {
    let mut gateway = TestGateway::new(&[0, 5]);
    gateway.report(0, busy(4, 50_000.0), NOW);
    assert_eq!(gateway.choose(), NodeChoice::Send(1));
}

#[test]
fn a_slow_node_is_avoided_even_when_it_is_idle() {
    let mut gateway = TestGateway::new(&[0, 0]);
    assert_eq!(gateway.choose(), NodeChoice::Send(0));
    gateway.candidates.stats[0].slowdown.set(3.0_f32.ln(), NOW);
    assert_eq!(gateway.choose(), NodeChoice::Send(1));
    // A low speed that the node reports has the same effect.
    let mut gateway = TestGateway::new(&[0, 0]);
    gateway.candidates.speeds[0] = 0.3;
    assert_eq!(gateway.choose(), NodeChoice::Send(1));
}

#[test]
fn a_hot_node_is_avoided_although_it_is_faster_unless_all_are_hot() {
    let mut gateway = TestGateway::new(&[0, 0, 0]);
    gateway.candidates.local = None;
    for node in [1, 2] {
        gateway.candidates.stats[node].slowdown.set(20.0_f32.ln(), NOW);
    }
    gateway.report(0, busy(9, 9_000.0), NOW);
    assert!(matches!(gateway.choose(), NodeChoice::Send(1 | 2)), "calls take longer there, but do not wait");
    gateway.report(1, busy(9, 400_000.0), NOW);
    gateway.report(2, busy(9, 400_000.0), NOW);
    gateway.params.sampled = 3;
    assert_eq!(gateway.choose(), NodeChoice::Send(0));
}

#[test]
fn ties_are_broken_at_random() {
    let mut gateway = TestGateway::new(&[0; 4]);
    gateway.candidates.local = None;
    let chosen: BTreeSet<_> = (0..64).map(|_| format!("{:?}", gateway.choose())).collect();
    assert_eq!(chosen.len(), 4, "{chosen:?}");
    gateway.candidates.forbidden = vec![0, 1, 2, 3];
    assert_eq!(gateway.choose(), NodeChoice::NoCandidate);
}

#[test]
fn among_equally_busy_nodes_a_call_stays_local() {
    // Without a measurable round trip.
    let mut gateway = TestGateway::new(&[6, 6, 6]);
    gateway.params.rtt = 0.0;
    for stats in &gateway.candidates.stats {
        (0..64).for_each(|_| stats.record_rtt(1.0));
    }
    for _ in 0..64 {
        assert_eq!(gateway.choose(), NodeChoice::Send(0));
    }
    gateway.candidates.local = Some(2);
    assert_eq!(gateway.choose(), NodeChoice::Send(2));
}

#[test]
fn other_nodes_are_probed_if_little_is_known_of_them_and_much_can_be_saved() {
    let later = NOW + 60_000_000;
    let mut gateway = TestGateway::new(&[0; 9]);
    assert_eq!(gateway.choose_at(later), NodeChoice::Send(0), "this node is idle: nothing can be saved");
    gateway.report(0, busy(5, 0.0), later);
    assert!(matches!(gateway.choose_at(later), NodeChoice::Send(_)), "a probe takes longer than it can save");
    gateway.report(0, busy(12, 0.0), later);
    let NodeChoice::Probe(probed) = gateway.choose_at(later) else { panic!("no probe") };
    assert_eq!((probed.len(), probed.contains(&0)), (2, false));
    // With the replies, the best of the probed nodes is chosen.
    let idle = *probed.last().unwrap();
    for node in &probed {
        gateway.report(*node, busy(if *node == idle { 0 } else { 9 }, 0.0), later);
    }
    let call = CallContext { function: 7, now: later, may_probe: true };
    let chosen = choose_probed(&gateway.candidates, &gateway.model, &gateway.params, call, &probed, &mut || 3);
    assert_eq!(chosen, Some(idle));
    // Once the budget is spent, a node is chosen without probes.
    while gateway.model.probe_budget.try_spend(1) {}
    assert_matches!(gateway.choose_at(later), NodeChoice::Send(1..));
}

#[test]
fn a_fresh_report_of_an_idle_node_makes_probes_unnecessary() {
    let mut gateway = TestGateway::new(&[12, 0, 0]);
    assert_matches!(gateway.choose(), NodeChoice::Send(1 | 2));
}

#[test]
fn nodes_in_slow_start_get_fewer_calls_but_all_if_there_is_no_other() {
    let mut gateway = TestGateway::new(&[64, 0, 0, 0, 0, 0, 0, 0]);
    gateway.candidates.stats[3].begin_slow_start(NOW);
    let mut calls = [0; 8];
    for _ in 0..7_000 {
        if let NodeChoice::Send(index) = gateway.choose() {
            calls[index] += 1;
        }
    }
    assert!((50..250).contains(&calls[3]) && calls[4] > 900, "{calls:?}");
    gateway.candidates.forbidden = vec![0, 1, 2, 4, 5, 6, 7];
    assert_eq!(gateway.choose(), NodeChoice::Send(3));
}

proptest::proptest! {
    #[test]
    fn an_allowed_node_is_always_found_and_never_another_one(
        loads in proptest::collection::vec(0..64_u32, 1..9),
        forbidden in proptest::collection::vec(0..9_usize, 0..8),
        local in 0..10_usize,
        reports_are_old: bool,
        seed: u64,
    ) {
        let mut gateway = TestGateway::new(&loads);
        gateway.seed = seed;
        gateway.candidates.local = (local < loads.len()).then_some(local);
        gateway.candidates.forbidden = forbidden;
        let is_any_allowed = (0..loads.len()).any(|index| gateway.candidates.is_allowed(index));
        match gateway.choose_at(if reports_are_old { NOW * 9 } else { NOW }) {
            NodeChoice::Send(index) => {
                proptest::prop_assert!(index < loads.len() && gateway.candidates.is_allowed(index));
            }
            NodeChoice::Probe(nodes) => {
                let is_valid = |index: &usize| {
                    gateway.candidates.is_allowed(*index) && Some(*index) != gateway.candidates.local
                };
                proptest::prop_assert!(!nodes.is_empty() && nodes.iter().all(is_valid));
            }
            NodeChoice::NoCandidate => proptest::prop_assert!(!is_any_allowed),
        }
    }
}
