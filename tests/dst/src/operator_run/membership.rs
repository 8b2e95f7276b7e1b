//! What must hold for the committed voters of every group at all times: the nodes that the operator has stopped or
//! removed leave it a majority that has the log, it shrinks only for a reason, and a healthy voter of the catalog keeps
//! its vote.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use anyhow::{Context as _, ensure};
use onrush_catalog::{Catalog, CatalogStore as _};
use onrush_kv_raft::StoreGroup;
use onrush_types::{NodeId, ReplicaReport};

use super::{MachineState, OperatorRun};
use crate::{running_node::RunningNode, simulated_cluster::SimulatedCluster};

/// The id of the catalog's group.
pub(super) const CATALOG: u64 = 0;
/// A change of the membership takes longer than this.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long a leader may act on what is no longer true.
const STALENESS: Duration = Duration::from_secs(6);

/// When each value was last seen.
#[derive(Debug)]
struct RecentValues<T>(BTreeMap<T, Duration>);

impl<T> Default for RecentValues<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Ord + Copy> RecentValues<T> {
    fn record(&mut self, value: T, now: Duration) {
        self.0.insert(value, now);
    }

    /// In ascending order.
    fn recent(&self, now: Duration) -> impl Iterator<Item = T> {
        self.0.iter().filter(move |(_, seen_at)| now < **seen_at + STALENESS).map(|(value, _)| *value)
    }
}

/// A replica in one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ReplicaId {
    machine: usize,
    machine_epoch: u32,
    group: u64,
}

#[derive(Debug, Default)]
struct ObservedGroup {
    /// The index of the last committed membership.
    index: u64,
    /// Its voters: two sets during a joint change.
    voter_sets: Vec<BTreeSet<NodeId>>,
    /// The voters after the last complete change.
    settled: BTreeSet<NodeId>,
}

#[derive(Debug, Default)]
pub(super) struct MembershipChecker {
    now: Duration,
    groups: BTreeMap<u64, ObservedGroup>,
    replicas: BTreeSet<ReplicaId>,
    /// The replicas that lead with a quorum.
    leaders: BTreeSet<ReplicaId>,
    /// The newest catalog of any node.
    catalog: Arc<Catalog>,
    drained: RecentValues<NodeId>,
    /// Nodes that were down or may have seemed so.
    absent: RecentValues<NodeId>,
    wanted_voters: RecentValues<usize>,
    /// The numbers of the catalog's voters that stay. The other groups follow them.
    catalog_voters: RecentValues<usize>,
}

impl OperatorRun {
    pub(super) fn check_membership(&mut self) -> anyhow::Result<()> {
        let now = self.now();
        if now < self.membership.now + CHECK_INTERVAL {
            return Ok(());
        }
        for machine in self.members() {
            if self.accidents.is_active() || self.ready_node(machine).is_none() {
                self.membership.absent.record(self.node_id(machine), now);
            }
        }

        // A crashed node counts, because it returns by itself.
        let available = self.machines_in(&[MachineState::Running, MachineState::Stopping]);
        let available: BTreeSet<_> = available.into_iter().map(|machine| self.node_id(machine)).collect();
        let stuck = self.lagging_voter.as_ref().map(|voter| (self.node_id(voter.machine), &voter.stuck_in));
        let can_acknowledge = |group: u64| {
            let is_stuck = |node: &NodeId| stuck.is_some_and(|(id, groups)| id == *node && groups.contains(&group));
            available.iter().copied().filter(|node| !is_stuck(node)).collect()
        };
        let checked =
            self.membership.observe(&self.cluster, now).and_then(|()| self.membership.check_quorums(can_acknowledge));
        checked.with_context(|| self.describe_nodes())
    }
}

impl MembershipChecker {
    /// With repetitions, if a node leads several groups.
    pub(super) fn leading_machines(&self) -> impl Iterator<Item = usize> {
        self.leaders.iter().map(|leader| leader.machine)
    }

    /// The committed voters of a group; none during a change.
    pub(super) fn voters(&self, group: u64) -> Option<&BTreeSet<NodeId>> {
        self.groups.get(&group).filter(|group| group.voter_sets.len() == 1).map(|group| &group.settled)
    }

    pub(super) fn wanted_voters(&self) -> usize {
        self.catalog.cluster.as_ref().map_or(1, |cluster| usize::from(cluster.voters))
    }

    fn observe(&mut self, cluster: &SimulatedCluster, now: Duration) -> anyhow::Result<()> {
        self.now = now;
        let nodes: Vec<_> = cluster.machines.iter().filter_map(|machine| machine.node()).collect();
        nodes.iter().for_each(|node| self.observe_node(node));
        self.wanted_voters.record(self.wanted_voters(), now);
        if let Some(catalog) = self.groups.get(&CATALOG) {
            self.catalog_voters.record(self.count_staying(&catalog.settled), now);
        }

        let mut replicas = BTreeSet::new();
        let mut leaders = BTreeSet::new();
        for node in &nodes {
            let machine_epoch = cluster.machines[node.machine].epoch.load(Ordering::Relaxed);
            for report in node.replica_reports() {
                let replica = ReplicaId { machine: node.machine, machine_epoch, group: report.group };
                replicas.insert(replica);
                leaders.extend((report.leader == Some(node.id()) && report.has_quorum).then_some(replica));
                self.observe_voters(cluster, report)?;
            }
        }
        self.record_changes(cluster, replicas, leaders);
        Ok(())
    }

    fn observe_node(&mut self, node: &RunningNode) {
        if node.is_ready() && node.is_draining() {
            self.drained.record(node.id(), self.now);
        }
        let catalog = Arc::clone(&node.consensus.watch().borrow());
        if catalog.revision > self.catalog.revision {
            self.catalog = catalog;
        }
    }

    fn record_changes(
        &mut self,
        cluster: &SimulatedCluster,
        replicas: BTreeSet<ReplicaId>,
        leaders: BTreeSet<ReplicaId>,
    ) {
        let runs = |replica: &&ReplicaId| replicas.contains(&ReplicaId { group: CATALOG, ..**replica });
        cluster.coverage().add("deleted replicas", self.replicas.difference(&replicas).filter(runs).count() as u64);
        if self.leaders.symmetric_difference(&leaders).any(|leader| leader.group == StoreGroup::Keys.report_id()) {
            cluster.expiry_ledger().record_leader_change(self.now);
        }
        self.replicas = replicas;
        self.leaders = leaders;
    }

    fn observe_voters(&mut self, cluster: &SimulatedCluster, report: ReplicaReport) -> anyhow::Result<()> {
        let ReplicaReport { group: id, voters, membership_index, applied_index, .. } = report;
        let group = self.groups.entry(id).or_default();
        if membership_index <= group.index || membership_index > applied_index {
            return Ok(());
        }
        group.index = membership_index;
        group.voter_sets.clone_from(&voters);
        let [after] = voters.as_slice() else { return Ok(()) };
        let before = std::mem::replace(&mut group.settled, after.clone());
        if before == *after {
            return Ok(());
        }

        cluster.history().log(&format!("{:?}: the voters of group {id} are {after:?}", self.now));
        cluster.coverage().add("moved votes", u64::from(!before.is_subset(after) && !after.is_subset(&before)));
        self.check_change(id, &before, after)
    }

    fn is_leaving(&self, node: NodeId) -> bool {
        self.catalog.was_removed(node) || self.drained.recent(self.now).any(|drained| drained == node)
    }

    fn count_staying(&self, voters: &BTreeSet<NodeId>) -> usize {
        voters.iter().filter(|node| !self.is_leaving(**node)).count()
    }

    fn check_change(&self, group: u64, before: &BTreeSet<NodeId>, after: &BTreeSet<NodeId>) -> anyhow::Result<()> {
        let followed = self.catalog_voters.recent(self.now).filter(|_| group != CATALOG);
        let min_count =
            self.wanted_voters.recent(self.now).chain(followed).fold(self.count_staying(before), usize::min);
        ensure!(
            after.len() >= min_count,
            "group {group} dropped a voter without a replacement: {before:?} to {after:?}"
        );

        let is_absent = |node: NodeId| self.absent.recent(self.now).any(|absent| absent == node);
        let has_reasons = before.difference(after).all(|node| self.is_leaving(*node) || is_absent(*node));
        ensure!(
            group != CATALOG || after.len() < before.len() || has_reasons,
            "a healthy voter of the catalog lost its vote: {before:?} to {after:?}"
        );
        Ok(())
    }

    fn check_quorums(&self, can_acknowledge: impl Fn(u64) -> BTreeSet<NodeId>) -> anyhow::Result<()> {
        for (id, group) in &self.groups {
            let available = can_acknowledge(*id);
            for voters in &group.voter_sets {
                ensure!(
                    voters.intersection(&available).count() * 2 > voters.len(),
                    "commands that succeeded have cost group {id} its quorum: its voters are {voters:?}, and only \
                     {available:?} run and can get its log"
                );
            }
        }
        Ok(())
    }
}
