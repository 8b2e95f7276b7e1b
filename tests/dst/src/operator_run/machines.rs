//! The machines of a run with an operator: which are in use, and the starts and ends of their processes.

use std::{
    future::pending,
    mem,
    sync::{Arc, atomic::Ordering},
};

use anyhow::{Context as _, bail};
use onrush_catalog_raft::RunError;
use onrush_types::NodeId;
use parking_lot::Mutex;

use super::{MAX_MACHINES, OperatorRun};
use crate::{
    faults::cut_power,
    full_disk::DiskWasFull,
    running_node::RunningNode,
    simulated_node::{is_identity_refused, run_node},
};

/// What the operator wants of a machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MachineState {
    Unused,
    /// Its node is restarted whenever it has ended.
    Running,
    /// Its node shuts down, and then stays stopped.
    Stopping,
    /// Its node is a member and does not run.
    Stopped,
    /// Its node was removed from the cluster, and has not exited yet.
    Removed,
    /// Its node is ephemeral. The machine is destroyed when that has ended.
    Ephemeral,
}

/// The processes that have ended by themselves in the last step, with their machines.
pub(super) type ProcessExits = Arc<Mutex<Vec<(usize, anyhow::Result<()>)>>>;

impl OperatorRun {
    /// Adds all machines to the simulation, switched off.
    pub(super) fn add_machines(&mut self) {
        for (index, machine) in self.cluster.machines.iter().enumerate() {
            let cluster = Arc::clone(&self.cluster);
            let exits = Arc::clone(&self.exits);
            self.sim.host(machine.name.as_str(), move || {
                let cluster = Arc::clone(&cluster);
                let exits = Arc::clone(&exits);
                async move {
                    let result = run_node(index, cluster).await;
                    exits.lock().push((index, result));
                    // Only the crash of a host that still runs closes its sockets.
                    pending().await
                }
            });
            self.sim.crash(machine.name.as_str());
        }
    }

    pub(super) fn machines_in(&self, states: &[MachineState]) -> Vec<usize> {
        (0..MAX_MACHINES).filter(|machine| states.contains(&self.states[*machine])).collect()
    }

    /// The machines whose nodes are members of the cluster, or are joining it.
    pub(super) fn members(&self) -> Vec<usize> {
        self.machines_in(&[MachineState::Running, MachineState::Stopping, MachineState::Stopped])
    }

    pub(super) fn ready_node(&self, machine: usize) -> Option<Arc<RunningNode>> {
        self.cluster.machines[machine].node().filter(|node| node.is_ready())
    }

    /// The id of a machine's node, once it has started.
    pub(super) fn node_id(&self, machine: usize) -> NodeId {
        NodeId(self.cluster.machines[machine].last_node_id.load(Ordering::Relaxed))
    }

    pub(super) fn has_process(&mut self, machine: usize) -> bool {
        self.sim.is_host_running(self.cluster.machines[machine].name.as_str())
    }

    /// Starts a new node on an unused machine, with these machines as its seeds.
    pub(super) fn install(&mut self, machine: usize, seeds: &[usize]) {
        let machines = &self.cluster.machines;
        *machines[machine].seed_nodes.lock() = seeds.iter().map(|seed| machines[*seed].address()).collect();
        self.start(machine);
    }

    pub(super) fn start(&mut self, machine: usize) {
        self.states[machine] = MachineState::Running;
        self.sim.bounce(self.cluster.machines[machine].name.as_str());
    }

    pub(super) fn wait_until_ready(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        let are_ready = |run: &Self| machines.iter().all(|machine| run.ready_node(*machine).is_some());
        self.wait_for(&format!("the machines {machines:?} to be ready"), are_ready)
    }

    /// Sends SIGTERM, and waits until the process has ended.
    fn terminate(&mut self, machine: usize, next_state: MachineState) -> anyhow::Result<()> {
        self.wait_until_ready(&[machine])?;
        let node = self.ready_node(machine).context("the node is not ready")?;
        node.terminate.cancel();
        // A node must be dropped with its host, where its simulated sockets can be closed.
        drop(node);

        self.states[machine] = next_state;
        self.wait_for("a graceful shutdown", |run| run.cluster.machines[machine].node().is_none())
    }

    pub(super) fn stop(&mut self, machine: usize) -> anyhow::Result<()> {
        self.terminate(machine, MachineState::Stopping)?;
        self.cluster.count_event("graceful stops");
        Ok(())
    }

    /// A restart needs no check: a quorum that it costs returns with the node.
    pub(super) fn restart(&mut self, machine: usize) -> anyhow::Result<()> {
        self.terminate(machine, MachineState::Running)?;
        self.wait_until_ready(&[machine])
    }

    pub(super) fn power_off(&mut self, machine: usize) {
        cut_power(&mut self.sim, &self.cluster, machine);
        self.states[machine] = MachineState::Stopped;
    }

    /// Destroys a machine with its disk. A new one may get its name and its address.
    pub(super) fn destroy(&mut self, index: usize) -> anyhow::Result<()> {
        self.power_off(index);
        self.states[index] = MachineState::Unused;
        self.joined.remove(&index);
        drop(self.lagging_voter.take_if(|voter| voter.machine == index));

        let machine = &self.cluster.machines[index];
        machine.seed_nodes.lock().clear();
        machine.last_node_id.store(0, Ordering::Relaxed);
        machine.is_ephemeral.store(false, Ordering::Relaxed);
        machine.clock_skew_ms.store(0, Ordering::Relaxed);
        machine.max_write_ms.store(0, Ordering::Relaxed);
        Ok(machine.wipe()?)
    }

    /// Does what a service manager does after a step. No node may exit unless it was stopped or removed, or its
    /// disk was full.
    pub(super) fn supervise_processes(&mut self) -> anyhow::Result<()> {
        let exits = mem::take(&mut *self.exits.lock());
        for (index, result) in exits {
            let machine = &self.cluster.machines[index];
            machine.set_running_node(None);
            self.sim.crash(machine.name.as_str());
            self.log_event(&format!("{} exited", machine.name));
            if let Err(error) = result {
                let is_removed = matches!(error.downcast_ref(), Some(RunError::Removed(_)));
                match self.states[index] {
                    MachineState::Removed if is_removed => {}
                    MachineState::Ephemeral if is_removed || is_identity_refused(&error) => {
                        self.accidents.record(self.now());
                        self.cluster.count_event("workers that expired while they ran");
                    }
                    _ if is_removed && self.removing.contains(&index) => self.states[index] = MachineState::Stopped,
                    _ if !is_removed && error.is::<DiskWasFull>() => self.accidents.record(self.now()),
                    _ => bail!("{} exited: {error:#}", machine.name),
                }
            }
            self.handle_ended_process(index)?;
        }

        let ready: Vec<_> = (0..MAX_MACHINES).filter(|machine| self.ready_node(*machine).is_some()).collect();
        self.cluster.pace.set_slowdown(2 * ready.len());
        self.joined.extend(ready);
        Ok(())
    }

    /// Takes a machine without a process to its next state.
    pub(super) fn handle_ended_process(&mut self, machine: usize) -> anyhow::Result<()> {
        match self.states[machine] {
            MachineState::Running => self.start(machine),
            MachineState::Stopping => self.states[machine] = MachineState::Stopped,
            MachineState::Removed | MachineState::Ephemeral => self.destroy(machine)?,
            MachineState::Unused | MachineState::Stopped => {}
        }
        Ok(())
    }

    /// One line for each machine in use, and one for each of its replicas.
    pub(super) fn describe_nodes(&self) -> String {
        let mut lines = Vec::new();
        for (index, machine) in self.cluster.machines.iter().enumerate().filter(|(_, machine)| machine.is_in_use()) {
            let node = machine.node();
            let flags =
                node.as_ref().map(|node| format!(", ready: {}, draining: {}", node.is_ready(), node.is_draining()));
            let state = self.states[index];
            lines.push(format!(
                "{}: node {}, {state:?}{}",
                machine.name,
                self.node_id(index),
                flags.unwrap_or_default()
            ));
            lines.extend(node.iter().flat_map(|node| node.replica_reports()).map(|report| format!("  {report:?}")));
        }
        lines.join("\n")
    }
}
