//! The end of a run: the cluster must come to rest, with everything that it has acknowledged.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context as _, ensure};
use futures::future::join_all;
use onrush_catalog::MIN_REPLICAS;
use onrush_kv_raft::{StoreGroup, simulation::is_empty};

use super::{MachineState, OperatorRun, membership::CATALOG, requests::OperatorRequest};
use crate::{simulated_calls::read_call, simulation::final_checks::describe_oldest_calls, workflow_clients::read_run};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl OperatorRun {
    pub(super) fn settle(&mut self) -> anyhow::Result<()> {
        self.log_event("the commands have ended");
        self.wait_for_end_of_accident()?;
        self.probe_any_node().context("a quorum was lost")?;

        self.return_to_normal()?;
        let start = self.now();
        self.cluster.call_ledger().begin_window();
        self.wait_until_settled("the groups to have the catalog's voters", Self::has_settled_groups)?;
        self.wait_until_settled("the deletion of former replicas", Self::has_settled_replicas)?;
        let probes = self.members().into_iter().map(|machine| OperatorRequest::probe().on(machine)).collect();
        self.send_all("a write to every group through every node", probes)?;

        self.wait_until_settled("the true time", |run| run.cluster.time_ledger().is_time_right)?;
        self.wait_until_settled("expiry", |run| run.cluster.expiry_ledger().has_recovered_since(start))?;
        self.wait_until_settled("all calls to end", |run| run.cluster.call_ledger().have_earlier_calls_ended())
            .with_context(|| describe_oldest_calls(&self.cluster))?;
        self.wait_until_settled("all runs to finish", |run| run.cluster.run_ledger().open_runs(start).is_empty())?;
        self.wait_for("the end of the flood", |run| run.flood.is_none())?;
        self.read_all_results()?;
        self.check_planned_stops()?;
        self.count_workload();
        Ok(())
    }

    /// Afterwards all members run with right clocks, and none is drained.
    fn return_to_normal(&mut self) -> anyhow::Result<()> {
        self.correct_clocks();
        self.wait_for("space for the lagging voter", |run| run.lagging_voter.is_none())?;
        self.start_stopped_nodes()?;
        let drained: Vec<_> =
            self.serving_nodes().iter().filter(|node| node.is_draining()).map(|node| node.machine).collect();
        drained.into_iter().try_for_each(|machine| self.undrain(machine))?;
        self.wait_for("removed nodes to exit", |run| run.machines_in(&[MachineState::Removed]).is_empty())
    }

    /// For conditions that are too expensive for every tick.
    fn wait_until_settled(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> anyhow::Result<()> {
        let start = self.now();
        let is_due = |run: &Self| run.now().saturating_sub(start).as_millis().is_multiple_of(POLL_INTERVAL.as_millis());
        self.wait_for(what, |run| is_due(run) && condition(run))
    }

    fn has_settled_groups(&self) -> bool {
        let Some(voters) = self.membership.voters(CATALOG) else { return false };
        let members: BTreeSet<_> = self.members().into_iter().map(|machine| self.node_id(machine)).collect();
        let wanted = self.membership.wanted_voters();
        // With too few nodes, the number is odd, or one more after a removal.
        let largest_odd = members.len() - 1 + members.len() % 2;
        let counts = wanted.min(largest_odd)..=wanted.min(members.len());

        let has_voters = |group: StoreGroup| self.membership.voters(group.report_id()) == Some(voters);
        voters.is_subset(&members)
            && counts.contains(&voters.len())
            && has_voters(StoreGroup::Keys)
            && has_voters(StoreGroup::Calls)
    }

    fn has_settled_replicas(&self) -> bool {
        let Some(voters) = self.membership.voters(CATALOG) else { return false };
        let mut machines = self.members();
        machines.sort_by_key(|machine| (!voters.contains(&self.node_id(*machine)), self.node_id(*machine)));
        machines.iter().enumerate().all(|(rank, machine)| {
            let disk = &self.cluster.machines[*machine].disk;
            let is_holder = rank < voters.len().max(MIN_REPLICAS);
            [&disk.keys, &disk.calls].into_iter().all(|part| is_empty(part) != is_holder)
        })
    }

    /// Results that were read once must still be there, whatever has flooded the store since.
    fn read_all_results(&mut self) -> anyhow::Result<()> {
        self.repeat_until_done("a read of all calls and runs", |node| async move {
            let calls = node.cluster.call_ledger().accepted_calls();
            let runs = node.cluster.run_ledger().started_runs();
            let calls = join_all(calls.into_iter().map(|id| read_call(&node, id))).await;
            let runs = join_all(runs.into_iter().map(|id| read_run(&node, id))).await;
            !calls.contains(&false) && !runs.contains(&false)
        })
    }

    fn check_planned_stops(&self) -> anyhow::Result<()> {
        let lost_attempts = self.cluster.call_ledger().counts().lost_attempts;
        ensure!(
            lost_attempts == 0 || self.accidents.has_happened(),
            "{lost_attempts} attempts of calls were lost with their node, although all stops were planned"
        );
        Ok(())
    }

    fn count_workload(&self) {
        let mut coverage = self.cluster.coverage();
        coverage.add("keys that expired", self.cluster.expiry_ledger().expired_count());
        coverage.add("locks acquired", self.cluster.expiry_ledger().lock_count());
        coverage.add("credentials that expired by a clock step", self.cluster.time_ledger().expired_count());
        coverage.add("workflow runs", self.cluster.run_ledger().started_runs().len() as u64);
    }
}
