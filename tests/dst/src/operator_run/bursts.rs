//! An autoscaler adds ephemeral workers, and deletes them with their disks. It gives no command and waits for nothing.

use std::{sync::atomic::Ordering, time::Duration};

use onrush_catalog::CatalogStore as _;
use rand::RngExt as _;

use super::{MachineState, OperatorRun};
use crate::faults::InjectedFault;

/// The event of a worker that is deleted without a signal.
pub(super) const VANISHED_WORKERS: &str = "workers that vanished";

impl OperatorRun {
    /// Adds bursts to a run whose commands had none, unless all its machines are in use.
    pub(super) fn burst_until_workers_vanish(&mut self) -> anyhow::Result<()> {
        if !self.has_newest_version {
            self.raise_version()?;
        }
        while self.cluster.coverage().get(VANISHED_WORKERS) == 0 {
            let Some(command) = self.draw_burst() else { return Ok(()) };
            self.plan_accident();
            self.log_event(&format!("{command:?}"));
            self.execute(&command)?;
        }
        self.cluster.count_event("runs in which workers vanished");
        Ok(())
    }

    /// Each wave takes the names of the previous one, whose nodes may still be members.
    pub(super) fn burst(&mut self, workers: usize, waves: usize) -> anyhow::Result<()> {
        for _ in 0..waves {
            self.add_workers(workers)?;
            self.delete_workers()?;
        }
        self.probe_any_node()?;
        self.wait_for("the removal of all vanished workers", |run| !run.has_ephemeral_member())
    }

    /// Cuts off a worker until the cluster has removed it. It has to learn that once it is back.
    pub(super) fn let_worker_expire(&mut self) -> anyhow::Result<()> {
        self.wait_for_end_of_accident()?;
        let [worker] = self.install_workers(1)[..] else { return Ok(()) };
        self.wait_until_ready(&[worker])?;

        let links = self.members().into_iter().flat_map(|member| [(worker, member), (member, worker)]).collect();
        self.hold_fault(InjectedFault::Partition { links, resets_connections: true }, |run| {
            run.wait_for("the removal of the worker", |run| !run.has_ephemeral_member())
        })?;
        self.wait_for("the worker to exit", |run| run.machines_in(&[MachineState::Ephemeral]).is_empty())
    }

    fn install_workers(&mut self, count: usize) -> Vec<usize> {
        let machines = self.install_nodes(count);
        for machine in &machines {
            self.states[*machine] = MachineState::Ephemeral;
            self.cluster.machines[*machine].is_ephemeral.store(true, Ordering::Relaxed);
        }
        machines
    }

    /// A quarter of the time, the workers are deleted while they join.
    fn add_workers(&mut self, count: usize) -> anyhow::Result<()> {
        self.install_workers(count);
        if self.random.random_bool(0.75) {
            self.wait_for("the workers to be ready", |run| {
                run.machines_in(&[MachineState::Ephemeral]).into_iter().all(|machine| run.ready_node(machine).is_some())
            })?;
        }
        self.advance_up_to(Duration::from_secs(1))
    }

    fn delete_workers(&mut self) -> anyhow::Result<()> {
        let share_with_signal = [0.0, 0.5, 1.0][self.random.random_range(0..3)];
        for machine in self.machines_in(&[MachineState::Ephemeral]) {
            let has_signal = self.random.random_bool(share_with_signal);
            if has_signal && self.ready_node(machine).inspect(|node| node.terminate.cancel()).is_some() {
                self.cluster.count_event("workers that got a signal");
            } else {
                self.destroy(machine)?;
                self.accidents.record(self.now());
                self.cluster.count_event(VANISHED_WORKERS);
            }
        }
        self.wait_for("the workers to exit", |run| run.machines_in(&[MachineState::Ephemeral]).is_empty())
    }

    fn has_ephemeral_member(&self) -> bool {
        let nodes = self.serving_nodes();
        let mut catalogs = nodes.iter().map(|node| node.consensus.watch().borrow().clone());
        nodes.is_empty() || catalogs.any(|catalog| catalog.nodes.values().any(|record| record.roles.ephemeral))
    }
}
