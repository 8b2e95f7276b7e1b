//! What must hold for a whole run: registers are linearizable, calls run as often as their clients were told, and no
//! accepted call is lost.

use anyhow::{bail, ensure};
use onrush_async_calls::{Stored as _, calls_store, record::CallRecord};
use onrush_catalog_raft::memory_disk::RefusedWrites;
use onrush_kv::KeyRange;
use onrush_kv_raft::StoreGroup;

use crate::{
    call_ledger::CallCounts,
    clients::REGISTERS,
    invariants::InvariantChecker,
    simulated_cluster::{CallOutcome, SimulatedCluster},
    store_clients::KEYS,
};

/// The fewest successful writes and reads, of the catalog and of keys. A run with fewer has proved nothing.
const MIN_SUCCESSES: usize = 50;

/// Checks what clients have observed.
pub(super) fn check_observations(cluster: &SimulatedCluster) -> anyhow::Result<()> {
    let history = cluster.history();
    if let Some(violation) = history.find_violation() {
        bail!(violation);
    }
    for (id, call) in cluster.calls().iter() {
        let max_executions = if call.is_idempotent { 2 } else { 1 };
        let executions = call.executions;
        ensure!(executions <= max_executions, "call {id} ran {executions} times, at most {max_executions} are allowed");
        ensure!(call.outcome != Some(CallOutcome::Answered) || executions > 0, "call {id} was answered and never ran");
        ensure!(
            call.outcome != Some(CallOutcome::Refused) || executions == 0,
            "call {id} ran, although its client was told that it did not"
        );
    }
    if let Some(violation) = cluster.call_ledger().find_violation().or_else(|| cluster.expiry_ledger().find_violation())
    {
        bail!(violation);
    }
    for (target, registers) in [("the catalog", 0..REGISTERS), ("keys", KEYS)] {
        let successes = history.success_count(registers);
        ensure!(
            successes >= MIN_SUCCESSES,
            "only {successes} writes and reads of {target} succeeded, expected {MIN_SUCCESSES} or more"
        );
    }
    Ok(())
}

/// The oldest asynchronous calls that have not ended, as a node has stored them.
pub(crate) fn describe_oldest_calls(cluster: &SimulatedCluster) -> String {
    let replica = cluster.machines.iter().find_map(|machine| machine.replica(StoreGroup::Calls));
    let Some((_, replica)) = replica else { return String::new() };
    let range = KeyRange { prefix: "c/".to_owned(), after: None, limit: 3 };
    let calls = replica.keys.reader().list(&calls_store(), &range, 0).entries;
    let lines = calls.iter().map(|(key, entry)| format!("{key}: {:?}", CallRecord::decode(&entry.value)));
    lines.collect::<Vec<_>>().join("\n")
}

/// Counts the events that are known only at the end.
pub(crate) fn count_final_events(cluster: &SimulatedCluster, invariants: &InvariantChecker) {
    let calls = cluster.calls();
    let calls_with =
        |outcome: Option<CallOutcome>| calls.values().filter(|call| call.outcome == outcome).count() as u64;
    let disk_tallies = || cluster.machines.iter().map(|machine| machine.disk.counters());
    let CallCounts { accepted, repeated, lost_attempts, dead_letters } = cluster.call_ledger().counts();
    let mut coverage = cluster.coverage();
    coverage.add("asynchronous calls", accepted);
    coverage.add("asynchronous calls that ran again", repeated);
    coverage.add("attempts lost with their node", lost_attempts);
    coverage.add("dead letters", dead_letters);
    coverage.add("calls answered", calls_with(Some(CallOutcome::Answered)));
    coverage.add("calls refused", calls_with(Some(CallOutcome::Refused)));
    coverage.add("calls with an unknown outcome", calls_with(Some(CallOutcome::Unknown)));
    coverage.add("calls of clients that died", calls_with(None));
    coverage.add("writes and reads", cluster.history().success_count(0..REGISTERS) as u64);
    coverage.add("writes and reads of keys", cluster.history().success_count(KEYS) as u64);
    coverage.add("terms with a leader", invariants.term_count() as u64);
    coverage.add("voter sets", invariants.voter_set_count() as u64);
    coverage.add("log truncations", disk_tallies().map(|tally| tally.truncations).sum());
    coverage.add("tables flushed", disk_tallies().map(|tally| tally.flushes).sum());
    coverage.add("snapshots installed", disk_tallies().map(|tally| tally.installs).sum());
    let refused = |kind: fn(RefusedWrites) -> u64| -> u64 {
        cluster.machines.iter().map(|machine| machine.disk.refused_writes(kind)).sum()
    };
    coverage.add("no space for the log", refused(|writes| writes.log));
    coverage.add("no space for a snapshot file", refused(|writes| writes.snapshot_file));
    coverage.add("no space for a new table", refused(|writes| writes.new_table));
    coverage.add("no space for a flush", refused(|writes| writes.flush));
}
