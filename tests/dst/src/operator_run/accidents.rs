//! Crashes, partitions and full disks, one at a time. They hit at any moment of a command, and end by themselves.

use std::{sync::atomic::Ordering, time::Duration};

use rand::{RngExt as _, seq::IndexedRandom as _};

use super::{MachineState, OperatorRun};
use crate::faults::InjectedFault;

/// How long elections and failure detection may take after an accident.
const AFTERMATH: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Accidents {
    next_at: Option<Duration>,
    /// The current one, and its end.
    current: Option<(InjectedFault, Duration)>,
    /// The last moment at which a node was down or cut off without a plan.
    last_at: Option<Duration>,
}

impl Accidents {
    pub(super) const fn is_pending(&self) -> bool {
        self.next_at.is_some() || self.current.is_some()
    }

    pub(super) const fn is_active(&self) -> bool {
        self.current.is_some()
    }

    pub(super) const fn has_happened(&self) -> bool {
        self.last_at.is_some()
    }

    /// Whether an accident may have affected the cluster at this time or later.
    pub(super) fn has_effect_since(&self, start: Duration) -> bool {
        self.last_at.is_some_and(|last_at| last_at + AFTERMATH > start)
    }

    pub(super) const fn record(&mut self, now: Duration) {
        self.last_at = Some(now);
    }
}

impl OperatorRun {
    /// Decides whether an accident hits the next command.
    pub(super) fn plan_accident(&mut self) {
        if self.plan.has_accidents && !self.accidents.is_pending() && self.random.random_bool(0.3) {
            self.accidents.next_at = Some(self.now() + Duration::from_millis(self.random.random_range(0..1_200)));
        }
    }

    pub(super) fn wait_for_end_of_accident(&mut self) -> anyhow::Result<()> {
        self.wait_for("the end of an accident", |run| !run.accidents.is_pending())
    }

    /// Starts or ends an accident if it is due.
    pub(super) fn update_accident(&mut self) -> anyhow::Result<()> {
        let now = self.now();
        if self.accidents.next_at.take_if(|next_at| *next_at <= now).is_some() {
            self.start_accident();
        }
        if self.accidents.is_active() {
            self.accidents.record(now);
        }
        match self.accidents.current.take_if(|(_, end)| *end <= now) {
            Some((fault, _)) => self.end_accident(&fault),
            None => Ok(()),
        }
    }

    fn start_accident(&mut self) {
        let machines = self.machines_in(&[
            MachineState::Running,
            MachineState::Stopping,
            MachineState::Removed,
            MachineState::Ephemeral,
        ]);
        let leaders: Vec<_> = self.membership.leading_machines().filter(|leader| machines.contains(leader)).collect();
        let hits_leader = !leaders.is_empty() && self.random.random_bool(0.6);
        let Some(machine) = if hits_leader { &leaders } else { &machines }.choose(&mut self.random) else { return };

        let fault = InjectedFault::draw_accident(&mut self.random, &machines, *machine);
        let duration = fault.draw_duration(&mut self.random);
        self.log_event(&format!("{fault:?} for {duration:?}"));
        self.inject_until(fault, self.now() + duration);
    }

    /// An accident that lasts for as long as `meanwhile` runs. No other may be pending.
    pub(super) fn hold_fault(
        &mut self,
        fault: InjectedFault,
        meanwhile: impl FnOnce(&mut Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        self.log_event(&format!("{fault:?}"));
        self.inject_until(fault, Duration::MAX);
        meanwhile(self)?;
        self.accidents.current.take().map_or(Ok(()), |(fault, _)| self.end_accident(&fault))
    }

    fn inject_until(&mut self, fault: InjectedFault, end: Duration) {
        self.cluster.count_event(fault.event());
        fault.inject(&mut self.sim, &self.cluster);
        self.cluster.has_fault.store(true, Ordering::Relaxed);
        self.accidents.current = Some((fault, end));
    }

    fn end_accident(&mut self, fault: &InjectedFault) -> anyhow::Result<()> {
        fault.heal(&mut self.sim, &self.cluster);
        self.cluster.has_fault.store(false, Ordering::Relaxed);
        self.log_event("the fault is healed");
        for machine in 0..self.states.len() {
            if !self.has_process(machine) {
                self.handle_ended_process(machine)?;
            }
        }
        Ok(())
    }
}
