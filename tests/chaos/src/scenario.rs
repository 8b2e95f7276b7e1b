//! The types of a scenario. It is data, and independent of the environment that its nodes run in.

use std::time::Duration;

use crate::NODES;

/// The nodes that a step applies to. Roles are assigned when the scenario begins, and stay for all of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeRole {
    /// The node that is the leader at the beginning.
    Leader,
    Follower,
    OtherFollower,
    /// The node that is only a gateway, in clusters that have one.
    Gateway,
    All,
}

impl NodeRole {
    /// The indexes of the nodes with this role, given the leader's.
    pub(crate) fn nodes(self, leader: usize, node_count: usize) -> Vec<usize> {
        let offset_from_leader = |offset: usize| vec![(leader + offset) % NODES];
        match self {
            Self::Leader => offset_from_leader(0),
            Self::Follower => offset_from_leader(1),
            Self::OtherFollower => offset_from_leader(2),
            Self::Gateway => (NODES..node_count).collect(),
            Self::All => (0..node_count).collect(),
        }
    }
}

/// A fault, its end, or a condition to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScenarioStep {
    /// `SIGKILL`, to all of the nodes at once.
    Kill(NodeRole),
    /// `SIGTERM`, and a graceful shutdown.
    Stop(NodeRole),
    /// Starts the nodes that do not run and waits until they are ready.
    Start(NodeRole),
    /// `SIGSTOP`: the process stands still, its connections stay open.
    Pause(NodeRole),
    Resume(NodeRole),
    /// Silently drops all packets from the first to the second.
    DropPackets(NodeRole, NodeRole),
    /// Drops all packets between the node and the other nodes. Clients still reach it.
    Isolate(NodeRole),
    /// Silently drops the gossip that reaches the node over UDP.
    DropUdp(NodeRole),
    /// Cuts the worker off from the service that a function needs, and checks that gateways soon avoid it.
    DropService(NodeRole),
    /// Takes the node's network link down, for clients as well.
    Unplug(NodeRole),
    /// Ends all network faults.
    HealNetwork,
    /// Leaves no free byte on the node's disk.
    FillDisk(NodeRole),
    FreeDisk(NodeRole),
    /// Kills the node, wipes its disk, removes it from the cluster and starts it under the same name.
    Replace(NodeRole),
    /// Delays each fsync by this much; zero ends it.
    DelaySyncs(NodeRole, Duration),
    /// Moves the wall clock by this many seconds from the right time.
    SkewClock(NodeRole, i64),
    /// Lets the clients go on for this long.
    Wait(Duration),
    /// Waits until every node sees that all nodes are ready and vote.
    AwaitFullCluster,
    /// Waits until a write that began after this moment is acknowledged.
    AwaitWrite(Duration),
    /// Waits until the node refuses linearizable reads.
    AwaitReadsRefused(NodeRole),
    /// Waits until the node refuses writes.
    AwaitWritesRefused(NodeRole),
    /// Waits until a call through each of these gateways succeeds.
    AwaitCalls(NodeRole),
    /// Waits until many calls in a row succeed, through each of these gateways.
    AwaitSteadyCalls(NodeRole),
}

/// A sequence of faults, and what the cluster guarantees during them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) description: &'static str,
    pub(crate) steps: &'static [ScenarioStep],
    /// The longest acceptable time without an acknowledged write. Allows for a busy machine and a debug build.
    pub(crate) max_outage: Duration,
    /// The errors that a call may fail with at a gateway that reports itself ready.
    pub(crate) allowed_errors: &'static [&'static str],
}

impl Scenario {
    /// The nodes that clients cannot reach for some time, given the leader.
    pub(crate) fn interrupted_nodes(&self, leader: usize, node_count: usize) -> Vec<usize> {
        let interrupted = |step: &ScenarioStep| match step {
            ScenarioStep::Kill(role)
            | ScenarioStep::Stop(role)
            | ScenarioStep::Pause(role)
            | ScenarioStep::Unplug(role)
            | ScenarioStep::Replace(role) => Some(*role),
            _ => None,
        };
        self.steps.iter().filter_map(interrupted).flat_map(|role| role.nodes(leader, node_count)).collect()
    }

    pub(crate) fn fills_disks(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, ScenarioStep::FillDisk(_)))
    }

    pub(crate) fn skews_clocks(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, ScenarioStep::SkewClock(..)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_roles_are_different_nodes_for_every_leader() {
        for leader in 0..3 {
            let single = [NodeRole::Leader, NodeRole::Follower, NodeRole::OtherFollower, NodeRole::Gateway];
            let mut nodes = single.map(|role| role.nodes(leader, 4)).concat();
            assert_eq!(nodes[0], leader);
            nodes.sort_unstable();
            assert_eq!(nodes, NodeRole::All.nodes(leader, 4));
        }
    }
}
