//! The workers on which recent calls have failed. Asynchronous calls and the filter `retry` keep the id of a call for
//! each attempt, so their retries can prefer other workers.

use std::collections::HashMap;

use onrush_types::{InvocationId, NodeId};
use parking_lot::Mutex;

/// At least this many calls are remembered, and at most twice as many.
const MIN_CALLS: usize = 8_192;

/// The most recent workers that are remembered for one call.
const MAX_WORKERS: usize = 4;

#[derive(Default)]
pub(crate) struct FailedCalls(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    current: HashMap<InvocationId, Vec<NodeId>>,
    previous: HashMap<InvocationId, Vec<NodeId>>,
}

impl FailedCalls {
    pub(crate) fn record(&self, call: InvocationId, worker: NodeId) {
        let Generations { current, previous } = &mut *self.0.lock();
        if current.len() >= MIN_CALLS {
            *previous = std::mem::take(current);
        }
        let workers = current.entry(call).or_insert_with(|| previous.remove(&call).unwrap_or_default());
        workers.retain(|earlier| *earlier != worker);
        workers.truncate(MAX_WORKERS - 1);
        workers.insert(0, worker);
    }

    /// The workers that have failed this call, the most recent first.
    pub(crate) fn workers_of(&self, call: InvocationId) -> Vec<NodeId> {
        let Generations { current, previous } = &*self.0.lock();
        current.get(&call).or_else(|| previous.get(&call)).cloned().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recent_workers_of_recent_calls_are_remembered() {
        let failed = FailedCalls::default();
        let call = InvocationId::new();
        for worker in [1, 2, 3, 4, 5, 3] {
            failed.record(call, NodeId(worker));
        }
        for expected in [&[3, 5, 4, 2].map(NodeId)[..], &[]] {
            (0..MIN_CALLS).for_each(|_| failed.record(InvocationId::new(), NodeId(1)));
            assert_eq!(failed.workers_of(call), expected);
        }
    }
}
