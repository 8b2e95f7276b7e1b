//! A voter that falls behind in the stores, and has no space for their snapshots. It runs, gossips and follows the
//! catalog, while the operator tries to take other voters away.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use onrush_kv_raft::StoreGroup;
use rand::{RngExt as _, seq::IndexedRandom as _};

use super::{MachineState, OperatorRun, commands::OperatorCommand};
use crate::simulated_cluster::SimulatedMachine;

/// For how long its stores write nothing. Meanwhile the leaders cut their logs.
const HANG_TIME: Duration = Duration::from_secs(4);
/// How long a leader may then take to send a snapshot.
const SNAPSHOT_TIME: Duration = Duration::from_secs(2);
/// The most that the lack of space outlasts the hang. Commands that need the voter wait for that.
const MAX_SHORTAGE: Duration = Duration::from_secs(12);

pub(super) const LAGGING_VOTERS: &str = "lagging voters";

#[derive(Debug)]
pub(super) struct LaggingVoter {
    pub(super) machine: usize,
    has_space_at: Duration,
    /// By group, the last entry that any node had applied at the first refusal of a snapshot.
    missed: BTreeMap<u64, u64>,
    /// The groups in which it still lacks that entry. A new leader may have the log before it.
    pub(super) stuck_in: BTreeSet<u64>,
}

impl OperatorRun {
    /// One of at least three voters, in a cluster that lacks nothing else, and the departure of another.
    pub(super) fn draw_lagging_voter(&mut self) -> Option<OperatorCommand> {
        let voters = self.membership.voters(StoreGroup::Keys.report_id()).filter(|voters| voters.len() >= 3)?;
        let mut machines = self.machines_in(&[MachineState::Running]);
        machines.retain(|machine| voters.contains(&self.node_id(*machine)));
        let machine = *machines.choose(&mut self.random)?;
        machines.retain(|other| *other != machine);
        let other = *machines.choose(&mut self.random)?;
        let departure = match self.random.random_range(0..3) {
            0 => OperatorCommand::Stop(other),
            1 => OperatorCommand::Remove(vec![other]),
            _ => self.draw_drain(other)?,
        };
        self.is_undisturbed().then(|| OperatorCommand::LagVoter { machine, departure: Box::new(departure) })
    }

    /// Half of the time, the node is restarted before it needs the snapshots.
    pub(super) fn lag_voter(&mut self, machine: usize) -> anyhow::Result<()> {
        self.wait_for_end_of_accident()?;
        let hang_end = self.now() + HANG_TIME;
        let has_space_at = hang_end + self.random.random_range(SNAPSHOT_TIME..MAX_SHORTAGE);
        self.lagging_voter =
            Some(LaggingVoter { machine, has_space_at, missed: BTreeMap::new(), stuck_in: BTreeSet::new() });
        self.cluster.machines[machine].disk.set_space_for_tables(Some(0));
        *self.cluster.machines[machine].stores_hang_until.lock() = hang_end;
        self.cluster.count_event(LAGGING_VOTERS);
        self.advance(HANG_TIME)?;
        if self.random.random_bool(0.5) {
            self.power_off(machine);
            self.start(machine);
        }

        let is_stuck = |run: &Self| run.lagging_voter.as_ref().is_some_and(|voter| !voter.stuck_in.is_empty());
        self.wait_for("a snapshot", |run| is_stuck(run) || run.now() >= hang_end + SNAPSHOT_TIME)?;
        self.cluster.coverage().add("voters that could not catch up", u64::from(is_stuck(self)));
        self.plan_accident();
        Ok(())
    }

    /// Records the refusals of snapshots, and frees the space when that is due.
    pub(super) fn update_lagging_voter(&mut self) {
        let now = self.now();
        if let Some(voter) = self.lagging_voter.take_if(|voter| voter.has_space_at <= now) {
            self.cluster.machines[voter.machine].disk.set_space_for_tables(None);
            self.log_event("the lagging voter has space");
        }
        let Some(voter) = &mut self.lagging_voter else { return };
        self.accidents.record(now);

        let reports = |machine: &SimulatedMachine| machine.node().map(|node| node.stores.report()).unwrap_or_default();
        for own in reports(&self.cluster.machines[voter.machine]) {
            if own.snapshot_refusal.is_some() && !voter.missed.contains_key(&own.group) {
                let replicas = self.cluster.machines.iter().flat_map(reports).filter(|other| other.group == own.group);
                voter.missed.insert(own.group, replicas.map(|other| other.applied_index).max().unwrap_or(0));
                voter.stuck_in.insert(own.group);
            }
            if voter.missed.get(&own.group).is_some_and(|missed| own.applied_index >= *missed) {
                voter.stuck_in.remove(&own.group);
            }
        }
    }
}
