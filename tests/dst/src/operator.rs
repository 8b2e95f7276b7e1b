//! What an operator does to the cluster during faults: changes the number of voters, replaces nodes, rolls disks back
//! and clones machines.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use onrush_catalog::{CatalogStore as _, Command, Proposal};
use onrush_catalog_raft::Consensus;
use onrush_kv_raft::StoreGroup;
use onrush_types::{NodeId, RequestId};
use rand::{RngExt as _, rngs::SmallRng};
use tokio::time::sleep;

use crate::{
    simulated_cluster::{SimulatedCluster, SimulatedMachine},
    simulated_stores::STORE_GROUPS,
};

/// One action. Numbers are indexes of machines, unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OperatorAction {
    /// Changes the wanted number of voters to this.
    SetVoters(u8),
    /// The machine loses its disk. Its node is removed, and a new node starts there.
    ReplaceDisk(usize),
    /// The node is removed while it runs, and a new node starts there.
    RemoveNode(usize),
    /// Takes a snapshot of the disk.
    TakeSnapshot(usize),
    /// Rolls a disk back to its snapshot.
    RollBackDisk,
    /// Starts the snapshot of a disk on another machine, while the original node runs.
    CloneMachine,
}

impl OperatorAction {
    /// The name of the event in the coverage.
    pub(crate) const fn event(self) -> &'static str {
        match self {
            Self::SetVoters(_) => "voter count changes",
            Self::ReplaceDisk(_) => "lost disks",
            Self::RemoveNode(_) => "removed nodes",
            Self::TakeSnapshot(_) => "disk snapshots",
            Self::RollBackDisk => "disks rolled back",
            Self::CloneMachine => "cloned machines",
        }
    }

    /// Draws the next action, which may be none. `may_lose_disk` must be false after the first loss: an acknowledged
    /// entry survives one lost disk, and a second only after all nodes have caught up.
    pub(crate) fn draw(random: &mut SmallRng, machines: usize, may_lose_disk: bool) -> Option<Self> {
        match random.random_range(0..14) {
            // With fewer than three voters, each disk may hold the only copy of an entry.
            0 | 1 if machines > 3 => Some(Self::SetVoters([3, 5, 7][random.random_range(0..3)])),
            2 if may_lose_disk => Some(Self::ReplaceDisk(random.random_range(0..machines))),
            3 if may_lose_disk => Some(Self::RemoveNode(random.random_range(0..machines))),
            10 | 11 => Some(Self::TakeSnapshot(random.random_range(0..machines))),
            12 if may_lose_disk => Some(Self::RollBackDisk),
            13 => Some(Self::CloneMachine),
            _ => None,
        }
    }

    /// Queues the catalog command that belongs to the action, if there is one. Any node may submit it.
    pub(crate) fn queue_command(self, cluster: &SimulatedCluster) {
        let command = match self {
            Self::SetVoters(wanted) => Command::SetVoters { wanted },
            Self::ReplaceDisk(machine) | Self::RemoveNode(machine) => {
                let Some(node) = cluster.machines[machine].running_node() else { return };
                Command::RemoveNode { node: node.identity().node }
            }
            Self::TakeSnapshot(_) | Self::RollBackDisk | Self::CloneMachine => return,
        };
        queue(command, cluster);
    }
}

/// Removes the latest node of a machine, whose disk the cluster does not accept any more.
pub(crate) fn remove_latest_node(machine: &SimulatedMachine, cluster: &SimulatedCluster) {
    queue(Command::RemoveNode { node: NodeId(machine.last_node_id.load(Ordering::Relaxed)) }, cluster);
}

/// Several nodes may submit the command. It takes effect once, because the request id is the same.
fn queue(command: Command, cluster: &SimulatedCluster) {
    cluster.operator_commands().push_back(Proposal { request: RequestId::new(), at_ms: 1, command });
}

/// Whether every node runs and all agree on at least three voters, of the catalog and of each group of stores. Then
/// every entry is on two disks or more.
pub(crate) fn has_redundant_voters(cluster: &SimulatedCluster) -> bool {
    let voters = |node: Arc<Consensus>| -> BTreeSet<_> { (**node.voters().borrow()).clone() };
    let voter_sets: Option<BTreeSet<_>> =
        cluster.machines.iter().map(|machine| machine.running_node().map(voters)).collect();
    voter_sets.is_some_and(|sets| sets.len() == 1 && sets.first().is_some_and(|voters| voters.len() >= 3))
        && STORE_GROUPS.into_iter().all(|group| has_redundant_replicas(cluster, group))
}

/// Not all nodes have a replica of a group of stores, and those that had one earlier may know other voters.
fn has_redundant_replicas(cluster: &SimulatedCluster, group: StoreGroup) -> bool {
    let replicas = cluster.machines.iter().filter_map(|machine| machine.replica(group));
    let voters: BTreeMap<_, _> = replicas.map(|(node, replica)| (node, replica.voters)).collect();
    voters.values().any(|set| set.len() >= 3 && set.iter().all(|voter| voters.get(voter) == Some(set)))
}

/// Whether every node runs and follows the same leader, and likewise all replicas of each group of stores.
pub(crate) fn has_common_leader(cluster: &SimulatedCluster) -> bool {
    let leader = |machine: &SimulatedMachine| machine.running_node().and_then(|node| node.leader());
    let catalog_leaders: BTreeSet<_> = cluster.machines.iter().map(leader).collect();
    let store_leaders = STORE_GROUPS.map(|group| {
        let replicas = cluster.machines.iter().filter_map(|machine| machine.replica(group));
        replicas.map(|(_, replica)| replica.leader).collect::<BTreeSet<_>>()
    });
    let is_common = |leaders: &BTreeSet<Option<NodeId>>| leaders.len() == 1 && !leaders.contains(&None);
    is_common(&catalog_leaders) && store_leaders.iter().all(is_common)
}

/// Submits the operator's commands through one node, for as long as the node runs.
pub(crate) async fn submit_commands(cluster: &SimulatedCluster, consensus: &Consensus) {
    loop {
        sleep(Duration::from_millis(100)).await;
        let Some(command) = cluster.operator_commands().front().cloned() else { continue };
        if consensus.commit(command.clone(), Duration::from_secs(2)).await.is_ok() {
            cluster.operator_commands().retain(|queued| queued.request != command.request);
        }
    }
}
