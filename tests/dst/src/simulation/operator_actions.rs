//! Performs an operator's actions on the simulated machines.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use anyhow::{Context as _, bail};
use parking_lot::Mutex;

use super::Simulation;
use crate::{
    disk_snapshot::DiskSnapshot,
    faults::cut_power,
    operator::{self, OperatorAction},
    simulated_cluster::SimulatedCluster,
    simulated_node::{self, NodeResources},
};

impl Simulation {
    pub(super) fn perform(&mut self, action: OperatorAction) -> anyhow::Result<()> {
        self.log_event(&format!("{action:?}"));
        action.queue_command(&self.cluster);
        match action {
            // These count only if there is a snapshot to take or to use.
            OperatorAction::TakeSnapshot(machine) => return self.take_snapshot(machine),
            OperatorAction::RollBackDisk => return self.roll_back_disk(),
            OperatorAction::CloneMachine => return self.start_clone(),
            OperatorAction::SetVoters(_) => {}
            OperatorAction::RemoveNode(_) => self.has_lost_disk = true,
            OperatorAction::ReplaceDisk(machine) => {
                self.has_lost_disk = true;
                cut_power(&mut self.sim, &self.cluster, machine);
                self.cluster.machines[machine].needs_wipe.store(true, Ordering::Relaxed);
                self.start(machine)?;
            }
        }
        self.cluster.count_event(action.event());
        Ok(())
    }

    fn take_snapshot(&self, index: usize) -> anyhow::Result<()> {
        let machine = &self.cluster.machines[index];
        if let Some(node) = machine.running_node() {
            let snapshot = DiskSnapshot::take(node.identity().node, &machine.disk, &machine.dir)?;
            *machine.snapshot.lock() = Some(snapshot);
            self.cluster.count_event(OperatorAction::TakeSnapshot(index).event());
        }
        Ok(())
    }

    /// The cluster must notice the rollback, unless the node has promised nothing since the snapshot. Without a common
    /// leader this is not safe: the peers that remember the node's promises may have lost them.
    fn roll_back_disk(&mut self) -> anyhow::Result<()> {
        if !operator::has_common_leader(&self.cluster) {
            return Ok(());
        }
        let Some((index, snapshot)) = self.cluster.take_snapshot() else { return Ok(()) };
        self.cluster.count_event(OperatorAction::RollBackDisk.event());
        self.has_lost_disk = true;
        if let Some(node) = self.cluster.machines[index].running_node() {
            self.invariants.forget_learned_term(node.identity().node);
        }
        cut_power(&mut self.sim, &self.cluster, index);
        self.cluster.machines[index].roll_back(&snapshot)?;
        self.start(index)?;
        self.advance(Duration::from_secs(2))
    }

    /// The cluster must refuse the clone of a machine while the original runs.
    fn start_clone(&mut self) -> anyhow::Result<()> {
        if !operator::has_redundant_voters(&self.cluster) {
            return Ok(());
        }
        let Some((index, snapshot)) = self.cluster.take_snapshot() else { return Ok(()) };
        self.clones += 1;
        let clone_name = format!("copy{}", self.clones);
        let result = Arc::new(Mutex::new(None));

        let host_name = clone_name.clone();
        let host_result = Arc::clone(&result);
        let cluster = Arc::clone(&self.cluster);
        let snapshot = Arc::new(snapshot);
        self.sim.host(clone_name.as_str(), move || {
            let name = host_name.clone();
            let result = Arc::clone(&host_result);
            let cluster = Arc::clone(&cluster);
            let snapshot = Arc::clone(&snapshot);
            async move {
                let is_accepted = join_as_clone(index, &name, &snapshot, &cluster).await;
                *result.lock() = Some(is_accepted);
                Ok(())
            }
        });
        self.advance(Duration::from_secs(5))?;
        let result = result.lock().take();
        let result = result.context("the cluster neither accepted nor refused a cloned machine within 5 s")?;
        if result.context("a cloned machine")? {
            bail!("the cluster accepted a clone of {} as the node itself", self.cluster.machines[index].name);
        }
        self.cluster.count_event("cloned machines refused");
        Ok(())
    }
}

/// Starts a snapshot of the machine with this index under another name. Returns whether the cluster accepts it as the
/// node of that machine.
async fn join_as_clone(
    index: usize,
    name: &str,
    snapshot: &DiskSnapshot,
    cluster: &Arc<SimulatedCluster>,
) -> anyhow::Result<bool> {
    let machine = &cluster.machines[index];
    let write_latency = machine.write_latency();
    let resources = NodeResources { name, dir: snapshot.dir(), disk: &snapshot.disk, write_latency, machine };
    match simulated_node::join_cluster(&resources, cluster).await {
        Ok(_) => Ok(true),
        Err(error) if simulated_node::is_identity_refused(&error) => Ok(false),
        Err(error) => Err(error),
    }
}
