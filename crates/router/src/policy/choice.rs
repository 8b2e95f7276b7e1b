//! Chooses the node for a call: this one while it is idle, otherwise the best of a few sampled ones (power of two
//! choices).

use super::{
    CallContext, Candidates, LatencyModel, PolicyParams, SampledNodes,
    candidates::sample_nodes,
    cost::{CallCost, CostModel},
};

/// What to do with a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeChoice {
    /// Send it to this node.
    Send(usize),
    /// Probe the load of these nodes for a short time, then call [`choose_probed`].
    Probe(SampledNodes),
    /// No node is allowed.
    NoCandidate,
}

/// Costs that differ by less than this fraction are equal. Round trips and slowdowns are not known more exactly, and
/// of equal idle nodes the one that once replied to a probe a little faster would get all calls.
const EQUAL_COST: f64 = 1.0 / 16.0;

/// Chooses a node for a call, or nodes to probe first.
pub fn choose_node(
    candidates: &impl Candidates,
    model: &LatencyModel,
    params: &PolicyParams,
    call: CallContext,
    random: &mut impl FnMut() -> u64,
) -> NodeChoice {
    let costs = CostModel { model, params, call };
    let local = candidates.local().filter(|local| candidates.is_allowed(*local));
    let mut local_cost = None;
    if let Some(local) = local {
        candidates.refresh_local_load();
        let candidate = candidates.candidate(local);
        let cost = costs.local_cost(local, &candidate);
        let load = candidate.stats.estimate_load(candidate.slots, model, params, call.now);
        let has_free_slot = load.busy + 1.0 <= candidate.slots;
        // No other node can be faster by more than the round trip to it.
        if has_free_slot && cost.total <= params.rtt + costs.service_time() {
            return NodeChoice::Send(local);
        }
        log_cost(candidates, cost);
        local_cost = Some(cost);
    }
    let mut comparison = CostComparison::new(local_cost);
    let mut unknown = SampledNodes::new();
    let mut min_unknown_cost = f64::INFINITY;
    for index in sample_nodes(candidates, params, call.now, random) {
        let candidate = candidates.candidate(index);
        let cost = costs.remote_cost(index, &candidate);
        log_cost(candidates, cost);
        comparison.add(cost, random);
        if !cost.is_fresh && !candidate.stats.is_probed() {
            min_unknown_cost = min_unknown_cost.min(costs.min_remote_cost(&candidate));
            unknown.push(index);
        }
    }
    let Some(best) = comparison.best else { return NodeChoice::NoCandidate };
    let should_probe = !unknown.is_empty()
        && call.may_probe
        && is_probing_worthwhile(comparison.best_fresh, min_unknown_cost, &costs)
        && model.probe_budget.try_spend(unknown.len());
    if should_probe { NodeChoice::Probe(unknown) } else { NodeChoice::Send(best.index) }
}

/// Chooses the best of this node and those that were probed, or of all in a small cluster. `None`
/// if none of them is allowed.
pub fn choose_probed(
    candidates: &impl Candidates,
    model: &LatencyModel,
    params: &PolicyParams,
    call: CallContext,
    probed: &SampledNodes,
    random: &mut impl FnMut() -> u64,
) -> Option<usize> {
    let costs = CostModel { model, params, call };
    let local = candidates.local().filter(|local| candidates.is_allowed(*local));
    let local_cost = local.map(|local| {
        candidates.refresh_local_load();
        costs.local_cost(local, &candidates.candidate(local))
    });
    let mut comparison = CostComparison::new(local_cost);
    let is_small = params.sample_size(candidates.count()) >= candidates.count();
    let compared = if is_small { sample_nodes(candidates, params, call.now, random) } else { probed.clone() };
    for index in compared.into_iter().filter(|index| candidates.is_allowed(*index)) {
        let cost = costs.remote_cost(index, &candidates.candidate(index));
        log_cost(candidates, cost);
        comparison.add(cost, random);
    }
    comparison.best.map(|cost| cost.index)
}

/// Weighs failures against load: returns `chosen`, unless calls wait there for so long that one of the `avoided` nodes
/// is better. These are given with their shares of failed calls.
pub fn choose_despite_failures(
    candidates: &impl Candidates,
    model: &LatencyModel,
    params: &PolicyParams,
    call: CallContext,
    chosen: usize,
    avoided: impl Iterator<Item = (usize, f64)>,
) -> usize {
    /// A failed call is as bad as a wait of this many microseconds, or of ten calls if that is longer.
    const FAILURE_COST: f64 = 1e6;
    let costs = CostModel { model, params, call };
    let failure_cost = FAILURE_COST.max(10.0 * costs.service_time());
    let weigh = |(index, share): (usize, f64)| {
        let failures_per_success = share / (1.0 - share).max(f64::EPSILON);
        (index, costs.remote_cost(index, &candidates.candidate(index)).total + failures_per_success * failure_cost)
    };
    let weighed = [(chosen, 0.0)].into_iter().chain(avoided).map(weigh);
    weighed.min_by(|(_, left), (_, right)| left.total_cmp(right)).map_or(chosen, |(index, _)| index)
}

fn log_cost(candidates: &impl Candidates, cost: CallCost) {
    tracing::debug!(
        node = candidates.node_id(cost.index),
        expected_us = cost.total,
        is_hot = cost.is_hot,
        is_fresh = cost.is_fresh,
        "node compared"
    );
}

/// A probe takes a round trip. It is worthwhile if the best node with a fresh report costs more than that above what
/// one of the others costs at least.
fn is_probing_worthwhile(best_fresh: Option<CallCost>, min_unknown_cost: f64, costs: &CostModel<'_>) -> bool {
    /// Without any fresh report, probing is worthwhile from about this load on: below it, most nodes have a free slot.
    const HIGH_LOAD: f64 = 0.6;
    match best_fresh {
        Some(best) => best.total - min_unknown_cost > costs.params.rtt,
        None => costs.model.background_load() > HIGH_LOAD,
    }
}

/// Finds the lowest cost. Hot nodes are chosen only if all are hot. Of equal nodes this one wins, because a call that
/// is not forwarded costs no processor time for that; among others chance decides.
struct CostComparison {
    local: Option<usize>,
    best: Option<CallCost>,
    /// The best node with a fresh load report.
    best_fresh: Option<CallCost>,
    equal_nodes: u64,
}

impl CostComparison {
    fn new(local_cost: Option<CallCost>) -> Self {
        let local = local_cost.map(|cost| cost.index);
        Self { local, best: local_cost, best_fresh: local_cost, equal_nodes: 1 }
    }

    fn add(&mut self, cost: CallCost, random: &mut impl FnMut() -> u64) {
        if cost.is_fresh && self.best_fresh.is_none_or(|best| cost.total < best.total) {
            self.best_fresh = Some(cost);
        }
        let Some(best) = self.best else {
            self.best = Some(cost);
            return;
        };
        if cost.is_hot == best.is_hot && (cost.total - best.total).abs() <= best.total * EQUAL_COST {
            if self.local == Some(best.index) {
                return;
            }
            self.equal_nodes += 1;
            if random().is_multiple_of(self.equal_nodes) {
                self.best = Some(cost);
            }
        } else if (cost.is_hot, cost.total) < (best.is_hot, best.total) {
            self.best = Some(cost);
            self.equal_nodes = 1;
        }
    }
}

#[cfg(test)]
mod tests;
