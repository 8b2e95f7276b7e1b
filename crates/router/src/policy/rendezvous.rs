//! Rendezvous hashing with bounded loads, for functions that run as processes. Starting a process costs far more than
//! a call, so their calls keep to few nodes. The order of nodes is a hash of function and node, so that few functions
//! move when a node joins or leaves. A node above its bound is skipped, so that a busy function spreads.

use std::cell::LazyCell;

use onrush_types::mix_bits;

use super::{Candidates, LatencyModel, PolicyParams};

/// How many nodes of the order are considered. If all of them exceed their bound, the function is so busy that it has
/// processes everywhere.
const MAX_RANK: usize = 8;

/// The first allowed node in the function's order whose load is within its bound. `None`: choose a node as for any
/// other call. `calls_per_process` is how many concurrent calls one process takes.
pub fn choose_warm_node(
    candidates: &impl Candidates,
    model: &LatencyModel,
    params: &PolicyParams,
    function: u64,
    calls_per_process: u32,
    now: u64,
) -> Option<usize> {
    let average_calls = LazyCell::new(|| calls_per_slot(candidates));
    let mut last_weight = u64::MAX;
    for _ in 0..MAX_RANK {
        let weighted = (0..candidates.count()).map(|index| (weight(function, candidates.node_id(index)), index));
        let lower = weighted.filter(|(weight, index)| *weight < last_weight && candidates.is_allowed(*index));
        let (weight, index) = lower.max()?;
        last_weight = weight;
        let candidate = candidates.candidate(index);
        let load = candidate.stats.estimate_load(candidate.slots, model, params, now);
        let bound = candidate.slots * model.background_load().max(1.0) * params.warm_bound;
        // Calls that wait for I/O are not busy, but each needs a place in a process.
        let calls = f64::from(candidate.stats.in_flight());
        let has_place = || {
            calls < candidate.slots * f64::from(calls_per_process)
                || calls <= candidate.slots * *average_calls * params.warm_bound
        };
        if load.busy + 1.0 <= bound && has_place() {
            return Some(index);
        }
    }
    None
}

/// This gateway's calls in flight, per slot of the allowed nodes.
fn calls_per_slot(candidates: &impl Candidates) -> f64 {
    let mut calls = 0.0;
    let mut slots = 0.0;
    for index in (0..candidates.count()).filter(|index| candidates.is_allowed(*index)) {
        let candidate = candidates.candidate(index);
        calls += f64::from(candidate.stats.in_flight());
        slots += candidate.slots;
    }
    calls / slots
}

/// A hash of a version of a function. It is the same on every node, and takes eight bytes at a time, because each call
/// needs it.
pub fn function_hash(namespace: &str, name: &str, version: u64) -> u64 {
    let mut hash = version.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ namespace.len() as u64;
    for text in [namespace, name] {
        for chunk in text.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            hash = (hash.rotate_left(5) ^ u64::from_le_bytes(word)).wrapping_mul(0x517c_c1b7_2722_0a95);
        }
    }
    hash ^ (hash >> 32)
}

/// Both are hashed together, so that the orders of different functions are independent.
fn weight(function: u64, node: u64) -> u64 {
    mix_bits(function ^ node.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::{
        super::{ReportedLoad, candidates::fake::FakeCandidates},
        *,
    };
    use crate::Config;

    fn warm_node(candidates: &FakeCandidates, function: u64) -> Option<usize> {
        let params = PolicyParams::from(&Config::default());
        choose_warm_node(candidates, &LatencyModel::new(&params, 1), &params, function, 80, 1)
    }

    #[test]
    fn a_function_keeps_its_node_and_functions_spread_over_all_nodes() {
        let candidates = FakeCandidates::new(10);
        let mut functions = BTreeMap::new();
        for function in 0..1_000 {
            let node = warm_node(&candidates, function).unwrap();
            assert_eq!(warm_node(&candidates, function), Some(node));
            *functions.entry(node).or_insert(0) += 1;
        }
        assert!(functions.len() == 10 && functions.values().all(|count| (60..140).contains(count)), "{functions:?}");
    }

    #[test]
    fn the_hash_depends_on_namespace_name_and_version_and_never_changes() {
        let hashes = [
            function_hash("a", "bc", 1),
            function_hash("ab", "c", 1),
            function_hash("a", "bc", 2),
            function_hash("a", "a-much-longer-name-it-is", 1),
        ];
        assert_eq!(BTreeSet::from(hashes).len(), 4);
        let hash = function_hash("default", "thumbnail", 3);
        assert_eq!(hash, 12_818_186_738_056_645_902, "nodes of all releases must agree");
    }

    #[test]
    fn a_node_that_leaves_moves_only_its_own_functions() {
        let mut candidates = FakeCandidates::new(10);
        let before: Vec<_> = (0..200).map(|function| warm_node(&candidates, function).unwrap()).collect();
        candidates.forbidden = vec![3];
        for (function, before) in before.into_iter().enumerate() {
            let after = warm_node(&candidates, function as u64).unwrap();
            assert!(after != 3 && (before == 3 || after == before), "{function}");
        }
    }

    #[test]
    fn calls_that_wait_for_io_spread_once_they_need_more_processes_than_a_node_has_slots() {
        for (calls_per_process, expected) in [(1, 20..=34), (80, 80..=80)] {
            let candidates = FakeCandidates::new(3);
            let params = PolicyParams::from(&Config::default());
            let model = LatencyModel::new(&params, 1);
            for stats in &candidates.stats {
                stats.begin_call();
                stats.record_report(ReportedLoad { in_flight: 1, busy: 0, wait: 0.0 }, 4.0, &model, 1);
                stats.end_call();
            }

            for _ in 0..80 {
                let node = choose_warm_node(&candidates, &model, &params, 5, calls_per_process, 1).unwrap();
                candidates.stats[node].begin_call();
            }
            let most = candidates.stats.iter().map(|stats| stats.in_flight()).max().unwrap();
            assert!(expected.contains(&most), "{most} calls on one node, {calls_per_process} per process");
        }
    }

    #[test]
    fn a_busy_function_spreads_in_order_and_a_very_busy_one_has_no_preference() {
        let candidates = FakeCandidates::new(12);
        let mut order = Vec::new();
        while let Some(node) = warm_node(&candidates, 5) {
            // Four slots and a quarter more.
            (0..5).for_each(|_| candidates.stats[node].begin_call());
            assert!(!order.contains(&node));
            order.push(node);
        }
        assert_eq!(order.len(), 8);
    }
}
