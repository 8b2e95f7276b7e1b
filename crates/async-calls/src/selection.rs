//! Decides which calls start next: fair shares between namespaces and queues, and the order within a queue. Pure.

use std::collections::BTreeMap;

use onrush_kv::StoreError;
use onrush_types::{ClusterView, InvocationId};

use crate::{
    corrected_end_ms,
    record::{CallRecord, IMMEDIATELY, Lease},
    rows::{CallsView, QueueName, WaitingRow, call_key},
};

/// A call that may start.
#[derive(Debug)]
pub(crate) struct ReadyCall {
    pub(crate) id: InvocationId,
    pub(crate) call: CallRecord,
    pub(crate) revision: u64,
}

/// The call that a row leads to. `None` if the row is stale: the event that the call waits for writes a new row.
pub(crate) fn follow_row(view: CallsView<'_>, row: &WaitingRow) -> Result<Option<ReadyCall>, StoreError> {
    let id = match row.order() {
        None => Some(row.id),
        // Calls with the same ordering key run sequentially. The end of each call writes a row for the next.
        Some(order) => view.first_in_order(order),
    };
    let Some(id) = id else { return Ok(None) };
    let Some((call, revision)) = view.read::<CallRecord>(&call_key(id))? else { return Ok(None) };

    // A wrong clock has set the call's own due time, and this reminder row replaces it.
    let is_reminded =
        || row.id == id && row.due_ms != IMMEDIATELY && corrected_end_ms(call.backoff(), view.now_ms, None).is_some();
    let is_ready = call.lease.is_none() && (call.due_ms <= view.now_ms || is_reminded()) && !view.is_held(id);
    Ok(is_ready.then_some(ReadyCall { id, call, revision }))
}

/// The liveness of the process that holds a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    Alive,
    /// Gossip does not see the node, but it may return.
    Missing,
    Gone,
}

pub(crate) fn find_holder(lease: &Lease, nodes: &ClusterView) -> Holder {
    match nodes.get(lease.node) {
        Some(node) if node.generation > lease.generation => Holder::Gone,
        Some(node) if node.alive => Holder::Alive,
        Some(_) | None => Holder::Missing,
    }
}

/// A queue with calls that are due.
#[derive(Debug, Clone)]
pub(crate) struct Candidate {
    pub(crate) queue: QueueName,
    /// The number of the queue's running calls.
    pub(crate) running: usize,
    /// The number of due calls, capped by the queue's concurrency limit.
    pub(crate) ready: usize,
}

/// Divides free slots max-min fairly: each slot goes to the namespace with the fewest running calls, and within it to
/// the queue with the fewest. A single call therefore never waits behind a million others. `running` counts the running
/// calls by namespace. Returns each candidate's share.
pub(crate) fn share_slots<'a>(
    candidates: &'a [Candidate],
    mut running: BTreeMap<&'a str, usize>,
    slots: usize,
) -> Vec<usize> {
    let mut shares = vec![0; candidates.len()];
    for _ in 0..slots {
        let waiting = candidates.iter().zip(&shares).enumerate().filter(|(_, (one, share))| one.ready > **share);
        let next = waiting.min_by_key(|(_, (one, share))| {
            (running.get(one.queue.namespace.as_str()).copied().unwrap_or_default(), one.running + **share)
        });
        let Some((index, (chosen, _))) = next else { break };
        *running.entry(&chosen.queue.namespace).or_default() += 1;
        if let Some(share) = shares.get_mut(index) {
            *share += 1;
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shares(candidates: &[(&str, usize, usize)], slots: usize) -> Vec<usize> {
        let candidate = |(number, (namespace, running, ready)): (usize, &(&str, usize, usize))| Candidate {
            queue: QueueName { namespace: (*namespace).to_owned(), receiver: number.to_string() },
            running: *running,
            ready: *ready,
        };
        let mut running: BTreeMap<&str, usize> = BTreeMap::new();
        for (namespace, calls, _) in candidates {
            *running.entry(*namespace).or_default() += calls;
        }
        share_slots(&candidates.iter().enumerate().map(candidate).collect::<Vec<_>>(), running, slots)
    }

    #[test]
    fn namespaces_get_equal_shares_and_so_do_their_queues() {
        assert_eq!(shares(&[("a", 0, 1_000_000), ("b", 0, 1)], 10), [9, 1]);
        assert_eq!(shares(&[("a", 0, 9), ("a", 0, 9), ("b", 0, 9)], 8), [2, 2, 4]);
        assert_eq!(shares(&[("a", 8, 9), ("b", 0, 9)], 8), [0, 8], "calls that run already count");
        assert_eq!(shares(&[("a", 0, 2)], 8), [2]);
        assert_eq!(shares(&[], 8), Vec::<usize>::new());
    }

    #[test]
    fn a_restarted_process_has_lost_its_calls_and_a_silent_one_may_return() {
        let lease = |node, generation| Lease { node: onrush_types::NodeId(node), generation };
        let nodes = crate::fake::view_of_nodes(&[(1, 5, true), (2, 5, false)]);
        assert_eq!(find_holder(&lease(1, 5), &nodes), Holder::Alive);
        assert_eq!(find_holder(&lease(1, 4), &nodes), Holder::Gone);
        assert_eq!(find_holder(&lease(2, 5), &nodes), Holder::Missing);
        assert_eq!(find_holder(&lease(3, 5), &nodes), Holder::Missing);
    }
}
