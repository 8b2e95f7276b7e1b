//! The invariants that are checked after each step: a node never takes back a vote, all nodes have the same catalog and
//! the same keys after the same log entry, the last applied entry of a running node never decreases, and no
//! asynchronous call is lost between its rows.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
};

use anyhow::{anyhow, bail, ensure};
use onrush_async_calls::invariants::check_rows;
use onrush_catalog::Catalog;
use onrush_catalog_raft::Consensus;
use onrush_kv::KeySpace;
use onrush_kv_raft::{StoreGroup, simulation::Departure};
use onrush_types::NodeId;

use crate::{
    simulated_cluster::{SimulatedCluster, SimulatedMachine},
    simulated_stores::STORE_GROUPS,
};

/// The term, the candidate, and whether a quorum has elected it.
type Vote = (u64, NodeId, bool);

/// Remembers what nodes have shown so far.
#[derive(Default)]
pub(crate) struct InvariantChecker {
    /// The latest vote of each node.
    votes: BTreeMap<NodeId, Vote>,
    /// The latest one on which peers may rely: the node has granted it, or has accepted an entry of its term.
    promised_votes: BTreeMap<NodeId, Vote>,
    /// Terms that had a leader.
    terms: BTreeSet<u64>,
    /// The catalog after each log entry.
    catalogs: BTreeMap<u64, Arc<Catalog>>,
    applied: BTreeMap<usize, AppliedEntry>,
    stores: BTreeMap<StoreGroup, StoreObservations>,
    voter_sets: BTreeSet<BTreeSet<NodeId>>,
}

/// What the replicas of a group of stores have shown so far.
#[derive(Default)]
struct StoreObservations {
    /// The keys after each log entry.
    keys: BTreeMap<u64, Arc<KeySpace>>,
    applied: BTreeMap<usize, AppliedEntry>,
    departures: BTreeMap<usize, Option<Departure>>,
}

/// The last entry that the node of a machine has applied.
#[derive(Clone, Copy)]
struct AppliedEntry {
    machine_epoch: u32,
    log_index: u64,
}

impl InvariantChecker {
    /// Checks every running node.
    ///
    /// # Errors
    /// If an invariant is violated.
    pub(crate) fn check(&mut self, cluster: &SimulatedCluster) -> anyhow::Result<()> {
        if let Some(violation) = cluster.take_violation() {
            bail!(violation);
        }
        for (index, machine) in cluster.machines.iter().enumerate() {
            let Some(node) = machine.running_node() else { continue };
            self.check_vote(&node)?;
            self.check_catalog(index, machine.epoch.load(Ordering::Relaxed), &node)?;
            for group in STORE_GROUPS {
                self.check_store(group, index, machine)?;
            }
        }
        Ok(())
    }

    fn check_store(&mut self, group: StoreGroup, index: usize, machine: &SimulatedMachine) -> anyhow::Result<()> {
        let Some((id, replica)) = machine.replica(group) else { return Ok(()) };
        let observations = self.stores.entry(group).or_default();
        if observations.departures.insert(index, replica.departure) != Some(replica.departure) {
            // The node has deleted its replica, and has been given a new one.
            observations.applied.remove(&index);
        }
        let entry =
            AppliedEntry { machine_epoch: machine.epoch.load(Ordering::Relaxed), log_index: replica.applied_index };
        let previous = observations.applied.insert(index, entry);
        let previous = previous.filter(|previous| previous.machine_epoch == entry.machine_epoch);
        let previous = previous.map_or(0, |previous| previous.log_index);
        let AppliedEntry { log_index, .. } = entry;
        ensure!(
            log_index >= previous,
            "the {group:?} of node {id} were at entry {previous} and went back to {log_index}"
        );
        if log_index == previous {
            return Ok(());
        }
        if let Some(expected) = observations.keys.get(&log_index) {
            ensure!(
                (expected.revision, expected.checksum()) == (replica.keys.revision, replica.keys.checksum())
                    && expected.reader().entries().eq(replica.keys.reader().entries())
                    && expected.accounts().eq(replica.keys.accounts()),
                "after entry {log_index}, the {group:?} of node {id} differ from another node's"
            );
            return Ok(());
        }
        if group == StoreGroup::Calls {
            check_rows(&replica.keys).map_err(|why| anyhow!("after entry {log_index} of the calls, {why}"))?;
        }
        observations.keys.insert(log_index, replica.keys);
        Ok(())
    }

    fn check_vote(&mut self, node: &Consensus) -> anyhow::Result<()> {
        let id = node.identity().node;
        let Some(vote) = node.vote() else { return Ok(()) };
        let previous = self.votes.insert(id, vote);
        ensure!(
            previous.is_none_or(|previous| previous <= vote),
            "node {id} took back a vote: it was {previous:?} and is {vote:?}"
        );
        let (term, _, is_elected) = vote;
        if is_elected {
            self.terms.insert(term);
        }
        if !is_elected || node.last_log_term() == Some(term) {
            self.promised_votes.insert(id, vote);
        }
        Ok(())
    }

    /// For a disk that is set back on purpose. It may lose a term that its node has only learned from a reply, since no
    /// peer can know about that.
    pub(crate) fn forget_learned_term(&mut self, node: NodeId) {
        match self.promised_votes.get(&node) {
            Some(promised) => self.votes.insert(node, *promised),
            None => self.votes.remove(&node),
        };
    }

    fn check_catalog(&mut self, index: usize, machine_epoch: u32, node: &Consensus) -> anyhow::Result<()> {
        let id = node.identity().node;
        let (log_index, catalog) = node.applied();
        let previous = self.applied.insert(index, AppliedEntry { machine_epoch, log_index });
        let previous = previous.filter(|previous| previous.machine_epoch == machine_epoch);
        let previous = previous.map_or(0, |previous| previous.log_index);
        ensure!(log_index >= previous, "node {id} had applied entry {previous} and went back to {log_index}");
        if log_index == previous {
            return Ok(());
        }
        let expected = self.catalogs.entry(log_index).or_insert_with(|| Arc::clone(&catalog));
        ensure!(
            have_equal_content(expected, &catalog),
            "after entry {log_index}, the catalog of node {id} differs from another node's"
        );
        let voters = Arc::clone(&node.voters().borrow());
        if !self.voter_sets.contains(&*voters) {
            self.voter_sets.insert((*voters).clone());
        }
        Ok(())
    }

    /// The number of terms that had a leader.
    pub(crate) fn term_count(&self) -> usize {
        self.terms.len()
    }

    /// The number of different sets of voters.
    pub(crate) fn voter_set_count(&self) -> usize {
        self.voter_sets.len()
    }
}

/// The index of the machine whose node considers itself the leader with a quorum.
pub(crate) fn find_leader(cluster: &SimulatedCluster) -> Option<usize> {
    let is_leader = |node: &Consensus| node.leader() == Some(node.identity().node);
    cluster.machines.iter().position(|machine| machine.running_node().is_some_and(|node| is_leader(&node)))
}

/// Whether clients see no difference between two catalogs.
fn have_equal_content(one: &Arc<Catalog>, other: &Arc<Catalog>) -> bool {
    let counters = |catalog: &Catalog| (catalog.revision, catalog.last_node, catalog.request_order.len());
    Arc::ptr_eq(one, other)
        || counters(one) == counters(other)
            && (&one.cluster, &one.nodes, &one.functions) == (&other.cluster, &other.nodes, &other.functions)
}
