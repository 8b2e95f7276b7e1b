//! Executes the operator's commands, and those among them that add nodes or change settings.

use std::{sync::atomic::Ordering, time::Duration};

use anyhow::Context as _;
use onrush_catalog::{CatalogStore as _, Command};
use onrush_types::{NodeId, RequestId};
use rand::{RngExt as _, seq::SliceRandom as _};

use super::{MAX_MACHINES, MachineState, OperatorRun, commands::OperatorCommand, requests::OperatorRequest};
use crate::flood::Flood;

/// The most seeds that a new node is given.
const MAX_SEEDS: usize = 3;
/// The longest write of a node that is to fail before it has caught up, in milliseconds.
const SLOW_WRITE_MS: u64 = 150;

impl OperatorRun {
    pub(super) fn execute(&mut self, command: &OperatorCommand) -> anyhow::Result<()> {
        match command {
            OperatorCommand::Join { count, clock_error_ms } => self.join(*count, *clock_error_ms)?,
            OperatorCommand::FailingJoin => self.fail_join()?,
            OperatorCommand::Burst { workers, waves } => self.burst(*workers, *waves)?,
            OperatorCommand::Drain(machine, after) => self.drain(*machine, *after)?,
            OperatorCommand::Stop(machine) => self.stop_if_allowed(*machine)?,
            OperatorCommand::Start(machine) => {
                self.start(*machine);
                self.wait_until_started(&[*machine])?;
            }
            OperatorCommand::Restart(machine) => {
                self.restart(*machine)?;
                self.cluster.count_event("restarts");
            }
            OperatorCommand::Remove(machines) => self.remove_in_turn(machines)?,
            OperatorCommand::RemoveConcurrently(machines) => {
                self.remove(machines)?;
                self.cluster.count_event("removals of two nodes at once");
            }
            OperatorCommand::Replace(machines) => self.replace(machines)?,
            OperatorCommand::SetVoters(wanted) => self.set_voters(*wanted)?,
            OperatorCommand::RaiseVersion => self.raise_version()?,
            OperatorCommand::StepClocks { machines, error_ms } => self.step_clocks(machines, *error_ms),
            OperatorCommand::CorrectClocks => self.correct_clocks(),
            OperatorCommand::Flood { delayed_percent } => self.start_flood(*delayed_percent),
            OperatorCommand::LagVoter { machine, departure } => {
                self.lag_voter(*machine)?;
                self.execute(departure)?;
            }
            OperatorCommand::Restore => self.restore()?,
        }
        Ok(())
    }

    /// Whether all members serve, and none is drained or lags.
    pub(super) fn is_undisturbed(&self) -> bool {
        let serving = self.serving_nodes().iter().filter(|node| !node.is_draining()).count();
        serving == self.members().len() && self.lagging_voter.is_none()
    }

    /// Starts nodes on unused machines, and returns the machines.
    pub(super) fn install_nodes(&mut self, count: usize) -> Vec<usize> {
        let mut machines = self.machines_in(&[MachineState::Unused]);
        machines.truncate(count);
        let mut seeds = self.machines_in(&[MachineState::Running]);
        seeds.shuffle(&mut self.random);
        seeds.truncate(MAX_SEEDS);
        for machine in &machines {
            self.install(*machine, &seeds);
        }
        machines
    }

    /// Half of the time, the operator does not wait until the nodes are ready.
    fn wait_until_started(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        if self.random.random_bool(0.5) {
            return self.wait_until_ready(machines);
        }
        let have_started = |run: &Self| machines.iter().all(|machine| run.cluster.machines[*machine].node().is_some());
        self.wait_for(&format!("the machines {machines:?} to start"), have_started)
    }

    fn join(&mut self, count: usize, clock_error_ms: i64) -> anyhow::Result<()> {
        let machines = self.install_nodes(count);
        if clock_error_ms != 0 {
            self.set_clocks(&machines[..1], clock_error_ms);
            self.cluster.count_event("joins with a wrong clock");
        }
        self.wait_until_started(&machines)?;

        let mut coverage = self.cluster.coverage();
        coverage.add("joins", machines.len() as u64);
        coverage.add("joins of many nodes at once", u64::from(machines.len() >= 3));
        coverage.add("clusters that grew to twelve nodes", u64::from(self.members().len() == MAX_MACHINES));
        Ok(())
    }

    /// The node stays a member that is down, until the operator removes or starts it.
    fn fail_join(&mut self) -> anyhow::Result<()> {
        let newest = self.members().into_iter().map(|machine| self.node_id(machine)).max();
        let machine = self.install_nodes(1)[0];
        self.cluster.machines[machine].max_write_ms.store(SLOW_WRITE_MS, Ordering::Relaxed);
        let find_node = |run: &Self| run.find_registered(machine).filter(|node| Some(*node) > newest);
        self.wait_for("the admission of a node", |run| find_node(run).is_some())?;
        let node = find_node(self).context("the node is not registered")?;
        self.advance_up_to(Duration::from_millis(600))?;

        self.power_off(machine);
        self.accidents.record(self.now());
        self.cluster.machines[machine].max_write_ms.store(0, Ordering::Relaxed);
        self.cluster.machines[machine].last_node_id.store(node.0, Ordering::Relaxed);
        self.cluster.count_event("joins whose node died");
        self.probe_any_node()
    }

    /// The node with a machine's name, in the catalog of any node.
    fn find_registered(&self, machine: usize) -> Option<NodeId> {
        let name = self.cluster.machines[machine].name.as_str();
        let catalogs = self.serving_nodes().into_iter().map(|node| node.consensus.watch().borrow().clone());
        let newest = catalogs.max_by_key(|catalog| catalog.revision)?;
        newest.nodes.values().find(|record| record.name.as_str() == name).map(|record| record.id)
    }

    fn replace(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        for machine in machines {
            self.join(1, 0)?;
            if self.members().len() < 2 || !self.remove(&[*machine])? {
                break;
            }
            self.cluster.count_event("replaced machines");
        }
        Ok(())
    }

    fn set_voters(&mut self, wanted: u8) -> anyhow::Result<()> {
        let id = RequestId::new();
        let request = OperatorRequest::new(move |node| node.commit(Command::SetVoters { wanted }, id));
        self.send_accepted("a change of the voter count", request)?;
        self.cluster.count_event("voter count changes");
        Ok(())
    }

    pub(super) fn start_stopped_nodes(&mut self) -> anyhow::Result<()> {
        self.machines_in(&[MachineState::Stopped]).into_iter().for_each(|machine| self.start(machine));
        self.wait_until_ready(&self.members())
    }

    /// The version rises only while all members run.
    pub(super) fn raise_version(&mut self) -> anyhow::Result<()> {
        self.start_stopped_nodes()?;
        let id = RequestId::new();
        self.send_accepted("a raise of the version", OperatorRequest::new(move |node| node.raise_version(id)))?;
        self.has_newest_version = true;
        self.cluster.count_event("version raises");
        Ok(())
    }

    /// The flood goes on during the next commands.
    fn start_flood(&mut self, delayed_percent: u8) {
        let flood = Flood::new(delayed_percent, self.now());
        self.flood = Some(OperatorRequest::until_done(move |node| flood.run(node)));
        self.cluster.count_event("floods");
    }
}
