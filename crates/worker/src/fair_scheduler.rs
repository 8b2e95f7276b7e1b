//! Start-time fair queueing (pure): which namespace is served next, and which of its functions. Why this and not a
//! deficit round robin: `docs/internals/design/scheduling.md`.
//!
//! Each flow (a namespace, or a function in one) has a start tag: the compute time that it has been given, in
//! nanoseconds of virtual time. The flow with the lowest tag is served next, which moves its tag by the cost of the
//! call. A flow that was idle starts a burst credit behind the others, so its next calls go first; it cannot save up
//! more (Duda and Cheriton, "Borrowed-virtual-time scheduling", SOSP 1999).

use std::collections::{BTreeSet, HashMap};

/// What a flow could start now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    /// Nothing: no call waits, or those that wait cannot start.
    Idle,
    /// Only new calls, which need a permit.
    NewCalls,
    /// At least one running call that waits for a slot to go on.
    ResumingCalls,
}

/// How far a flow that was idle may be ahead of the others, in nanoseconds of compute time. Even rare calls come in
/// bunches: without this credit, each call of a bunch would wait for one call of a flood.
pub(crate) const BURST_CREDIT: u64 = 50_000_000;

#[derive(Debug)]
struct Flow {
    /// The virtual time at which its next call starts.
    start_tag: u64,
    demand: Demand,
}

/// Flows that share the same slots.
#[derive(Debug, Default)]
pub(crate) struct FairScheduler {
    /// The start tag of the last call that was started.
    virtual_time: u64,
    flows: HashMap<u64, Flow>,
    /// Flows with new calls, by start tag and id.
    new_calls: BTreeSet<(u64, u64)>,
    /// Flows with resuming calls, by start tag and id.
    resuming_calls: BTreeSet<(u64, u64)>,
}

impl FairScheduler {
    pub(crate) fn set_demand(&mut self, id: u64, demand: Demand) {
        let initial_tag = self.initial_tag();
        if demand == Demand::Idle && !self.flows.contains_key(&id) {
            return;
        }
        let flow = self.flows.entry(id).or_insert(Flow { start_tag: initial_tag, demand: Demand::Idle });
        if flow.demand == demand {
            return;
        }
        let old_demand = flow.demand;
        if old_demand == Demand::Idle {
            flow.start_tag = flow.start_tag.max(initial_tag);
        }
        flow.demand = demand;
        let start_tag = flow.start_tag;
        // An idle flow is in neither set, so its old tag need not be removed.
        self.remove(old_demand, start_tag, id);
        self.insert(demand, start_tag, id);
        if self.is_idle() {
            // No flow has waited for what another one got, so all start level again.
            self.flows.clear();
        }
    }

    /// Whether no flow could start anything.
    pub(crate) fn is_idle(&self) -> bool {
        self.new_calls.is_empty() && self.resuming_calls.is_empty()
    }

    /// The demand of all flows together.
    pub(crate) fn total_demand(&self) -> Demand {
        if !self.resuming_calls.is_empty() {
            Demand::ResumingCalls
        } else if !self.new_calls.is_empty() {
            Demand::NewCalls
        } else {
            Demand::Idle
        }
    }

    /// The number of flows that could start something.
    pub(crate) fn waiting_flows(&self) -> usize {
        self.new_calls.len() + self.resuming_calls.len()
    }

    /// The flows in the order in which they are served. Without `include_new`, only those with resuming calls.
    pub(crate) fn next_flows(&self, include_new: bool) -> impl Iterator<Item = u64> + '_ {
        let mut resuming = self.resuming_calls.iter().peekable();
        let mut new = self.new_calls.iter().take(if include_new { usize::MAX } else { 0 }).peekable();
        std::iter::from_fn(move || {
            let new_is_next = match (resuming.peek(), new.peek()) {
                (Some(resuming), Some(new)) => new < resuming,
                (None, new) => new.is_some(),
                (Some(_), None) => false,
            };
            if new_is_next { new.next() } else { resuming.next() }.map(|(_, id)| *id)
        })
    }

    /// A call of the flow starts, with an estimated cost in nanoseconds.
    pub(crate) fn start_call(&mut self, id: u64, cost: u64) {
        if let Some(flow) = self.flows.get(&id) {
            self.virtual_time = self.virtual_time.max(flow.start_tag);
        }
        self.adjust_charge(id, i64::try_from(cost).unwrap_or(i64::MAX));
    }

    /// Charges a flow more, or less, once the real cost of its call is known.
    pub(crate) fn adjust_charge(&mut self, id: u64, nanos: i64) {
        let initial_tag = self.initial_tag();
        if self.is_idle() {
            return;
        }
        let flow = self.flows.entry(id).or_insert(Flow { start_tag: initial_tag, demand: Demand::Idle });
        let demand = flow.demand;
        let old_tag = flow.start_tag;
        flow.start_tag = old_tag.saturating_add_signed(nanos);
        let new_tag = flow.start_tag;
        if demand != Demand::Idle {
            self.remove(demand, old_tag, id);
            self.insert(demand, new_tag, id);
        }
        if self.flows.len() > 64 + 2 * self.waiting_flows() {
            // An idle flow with a lower tag than a new one has would start like a new one anyway.
            self.flows.retain(|_, flow| flow.demand != Demand::Idle || flow.start_tag > initial_tag);
        }
    }

    /// The start tag of a flow without a history.
    fn initial_tag(&self) -> u64 {
        self.virtual_time.saturating_sub(BURST_CREDIT)
    }

    fn remove(&mut self, demand: Demand, start_tag: u64, id: u64) {
        match demand {
            Demand::Idle => {}
            Demand::NewCalls => drop(self.new_calls.remove(&(start_tag, id))),
            Demand::ResumingCalls => drop(self.resuming_calls.remove(&(start_tag, id))),
        }
    }

    fn insert(&mut self, demand: Demand, start_tag: u64, id: u64) {
        match demand {
            Demand::Idle => {}
            Demand::NewCalls => drop(self.new_calls.insert((start_tag, id))),
            Demand::ResumingCalls => drop(self.resuming_calls.insert((start_tag, id))),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn next_flow(scheduler: &FairScheduler) -> Option<u64> {
        scheduler.next_flows(true).next()
    }

    /// The cost that each flow got in `rounds` starts while all of them always have calls.
    fn served_costs(costs: &[u64], rounds: usize) -> Vec<u64> {
        let mut scheduler = FairScheduler::default();
        (0..costs.len()).for_each(|id| scheduler.set_demand(id as u64, Demand::NewCalls));
        let mut served = vec![0; costs.len()];
        for _ in 0..rounds {
            let id = next_flow(&scheduler).unwrap() as usize;
            scheduler.start_call(id as u64, costs[id]);
            served[id] += costs[id];
        }
        served
    }

    #[test]
    fn slots_are_shared_by_cost_and_not_by_number_of_calls() {
        let served = served_costs(&[100, 1_000, 10], 10_000);
        let least = served.iter().min().unwrap();
        let most = served.iter().max().unwrap();
        assert!(most - least <= 1_000, "{served:?}");
    }

    #[test]
    fn a_flow_that_was_idle_has_one_burst_of_credit() {
        const CALL: u64 = BURST_CREDIT / 10;
        let mut scheduler = FairScheduler::default();
        (1..=3).for_each(|id| scheduler.set_demand(id, Demand::NewCalls));
        scheduler.set_demand(3, Demand::Idle);
        let serve = |scheduler: &mut FairScheduler, calls: usize| -> Vec<u64> {
            (0..calls).map(|_| next_flow(scheduler).inspect(|id| scheduler.start_call(*id, CALL)).unwrap()).collect()
        };
        serve(&mut scheduler, 1_000);
        // The queue of a busy flow runs empty for a moment: that earns no credit.
        scheduler.set_demand(1, Demand::Idle);
        scheduler.set_demand(1, Demand::NewCalls);
        scheduler.set_demand(3, Demand::NewCalls);
        let mut served = serve(&mut scheduler, 10);
        assert!(served.iter().filter(|id| **id == 3).count() >= 9, "{served:?}");
        served = serve(&mut scheduler, 30);
        let of_third = served.iter().filter(|id| **id == 3).count();
        assert!((9..=12).contains(&of_third), "from then on they share: {served:?}");
    }

    #[test]
    fn a_call_that_cost_more_than_estimated_is_charged_afterwards() {
        let mut scheduler = FairScheduler::default();
        scheduler.set_demand(1, Demand::NewCalls);
        scheduler.set_demand(2, Demand::NewCalls);
        scheduler.start_call(1, 10);
        scheduler.adjust_charge(1, 990);
        for _ in 0..10 {
            assert_eq!(next_flow(&scheduler), Some(2));
            scheduler.start_call(2, 100);
        }
        assert_eq!(next_flow(&scheduler), Some(1));
    }

    #[test]
    fn without_free_permits_only_resuming_calls_are_next() {
        let mut scheduler = FairScheduler::default();
        scheduler.set_demand(1, Demand::NewCalls);
        scheduler.set_demand(2, Demand::ResumingCalls);
        scheduler.start_call(2, 50);
        assert_eq!(scheduler.next_flows(true).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(scheduler.next_flows(false).collect::<Vec<_>>(), [2]);
        scheduler.set_demand(2, Demand::Idle);
        assert_eq!(scheduler.next_flows(false).next(), None);
        assert_eq!((scheduler.total_demand(), scheduler.waiting_flows()), (Demand::NewCalls, 1));
    }

    proptest! {
        /// A flow that always has calls gets its share, to within the cost of one call of each flow.
        #[test]
        fn no_flow_falls_behind(costs in prop::collection::vec(1_u64..1_000, 1..6), rounds in 0_usize..500) {
            let served = served_costs(&costs, rounds);
            let least = served.iter().min().unwrap();
            let most = served.iter().max().unwrap();
            prop_assert!(most - least <= *costs.iter().max().unwrap(), "{:?}", served);
        }

        /// The ordered sets contain exactly the flows with that demand, after any sequence of steps.
        #[test]
        fn the_sets_agree_with_the_flows(steps in prop::collection::vec((0_u64..5, 0_u8..5, -50_i64..200), 0..200)) {
            let mut scheduler = FairScheduler::default();
            for (id, step, cost) in steps {
                match step {
                    0 => scheduler.set_demand(id, Demand::Idle),
                    1 => scheduler.set_demand(id, Demand::NewCalls),
                    2 => scheduler.set_demand(id, Demand::ResumingCalls),
                    3 => scheduler.adjust_charge(id, cost),
                    _ => if let Some(id) = next_flow(&scheduler) { scheduler.start_call(id, cost.unsigned_abs()) },
                }
                let with_demand = |demand| {
                    let flows = scheduler.flows.iter().filter(move |(_, flow)| flow.demand == demand);
                    flows.map(|(id, flow)| (flow.start_tag, *id)).collect::<BTreeSet<_>>()
                };
                prop_assert_eq!(&with_demand(Demand::NewCalls), &scheduler.new_calls);
                prop_assert_eq!(&with_demand(Demand::ResumingCalls), &scheduler.resuming_calls);
            }
        }
    }
}
