//! Drains, stops and removals. The operator does what the cluster allows and never forces anything.

use std::time::Duration;

use anyhow::ensure;
use onrush_catalog::CatalogStore as _;
use onrush_types::{NodeId, RequestId};
use rand::RngExt as _;

use super::{
    MachineState, OperatorRun,
    commands::AfterDrain,
    requests::{Decision, OperatorRequest},
};

/// The state of the cluster at the start of a command.
#[derive(Clone, Copy)]
struct CommandStart {
    at: Duration,
    /// Whether the cluster has no reason to refuse the command, unless there is an accident.
    must_succeed: bool,
}

fn removal_request(target: NodeId) -> OperatorRequest {
    let id = RequestId::new();
    let request = OperatorRequest::new(move |node| async move {
        // A repeated request may have removed the node already.
        let is_removed = node.consensus.watch().borrow().was_removed(target);
        if !is_removed {
            node.clone().release(target).await?;
        }
        node.remove(target, id).await
    });
    request.about(target)
}

impl OperatorRun {
    pub(super) fn drain(&mut self, machine: usize, after: AfterDrain) -> anyhow::Result<()> {
        self.wait_until_ready(&[machine])?;
        let start = self.start_command(1);
        let target = self.node_id(machine);
        let decision = self.send("a drain", OperatorRequest::new(move |node| node.drain(target)).about(target))?;
        if !self.is_accepted(start, decision, "drains refused")? {
            return self.undrain(machine);
        }

        self.cluster.count_event("drains");
        match after {
            AfterDrain::StayDrained => {}
            AfterDrain::Undrain => self.undrain(machine)?,
            AfterDrain::Stop => self.stop_now(machine)?,
            AfterDrain::PowerOff => self.power_off(machine),
        }
        Ok(())
    }

    pub(super) fn undrain(&mut self, machine: usize) -> anyhow::Result<()> {
        let target = self.node_id(machine);
        self.send_accepted("an undrain", OperatorRequest::new(move |node| node.undrain(target)).about(target))?;
        self.cluster.count_event("undrains");
        Ok(())
    }

    pub(super) fn stop_if_allowed(&mut self, machine: usize) -> anyhow::Result<()> {
        let target = self.node_id(machine);
        let request = OperatorRequest::new(move |node| node.check_may_stop(target)).about(target);
        let decision = self.send("a request for the status", request)?;
        // Without a drain, nothing moves away from a node that a quorum needs.
        let start = CommandStart { at: self.now(), must_succeed: false };
        if self.is_accepted(start, decision, "stops refused")? {
            self.stop_now(machine)?;
        }
        Ok(())
    }

    /// A permission to stop holds for the moment, so the operator does not wait for a node that is starting.
    fn stop_now(&mut self, machine: usize) -> anyhow::Result<()> {
        if self.ready_node(machine).is_some() {
            return self.stop(machine);
        }
        self.power_off(machine);
        Ok(())
    }

    pub(super) fn remove_in_turn(&mut self, machines: &[usize]) -> anyhow::Result<()> {
        for machine in machines {
            if !self.remove(&[*machine])? {
                break;
            }
        }
        Ok(())
    }

    /// Removes nodes concurrently. Returns whether all were removed.
    pub(super) fn remove(&mut self, machines: &[usize]) -> anyhow::Result<bool> {
        self.log_event(&format!("removing {machines:?}"));
        let start = self.start_command(machines.len());
        let states = self.states;
        self.removing.extend(machines);
        if !self.plan.has_wrong_majority && !self.has_right_majority() {
            self.correct_clocks();
        }
        let requests = machines.iter().map(|machine| removal_request(self.node_id(*machine))).collect();
        let decisions = self.send_all("a removal", requests)?;
        self.removing.clear();

        let mut are_removed = true;
        for (machine, decision) in machines.iter().zip(decisions) {
            if self.is_accepted(start, decision, "removals refused")? {
                self.dispose(*machine, states[*machine])?;
            } else {
                are_removed = false;
            }
        }
        Ok(are_removed)
    }

    /// Half of the removed machines are destroyed immediately. The others run until their node exits.
    fn dispose(&mut self, machine: usize, state_before: MachineState) -> anyhow::Result<()> {
        if self.states[machine] == MachineState::Running && self.random.random_bool(0.5) {
            self.states[machine] = MachineState::Removed;
        } else {
            self.destroy(machine)?;
        }

        let was_stopped = state_before == MachineState::Stopped;
        self.cluster.count_event(if was_stopped { "removals of stopped nodes" } else { "removals of running nodes" });
        self.cluster.coverage().add("clusters that shrank to one node", u64::from(self.members().len() == 1));
        Ok(())
    }

    /// A healthy cluster lets any one node go.
    fn start_command(&self, leaving_nodes: usize) -> CommandStart {
        CommandStart { at: self.now(), must_succeed: leaving_nodes == 1 && self.is_undisturbed() }
    }

    fn is_accepted(&self, start: CommandStart, decision: Decision, refusal_event: &str) -> anyhow::Result<bool> {
        let Err(why) = decision else { return Ok(true) };
        self.log_event(&format!("refused: {why}"));
        self.cluster.count_event(refusal_event);
        if why.contains("cannot catch up") {
            self.cluster.count_event("departures refused for a voter that cannot catch up");
        }
        ensure!(
            !start.must_succeed || self.accidents.has_effect_since(start.at),
            "a healthy cluster has refused: {why}\n{}",
            self.describe_nodes()
        );
        Ok(false)
    }
}
