//! What the operator does next, drawn from the seed. Machines are given by their index.

use rand::{
    RngExt as _,
    seq::{IndexedRandom as _, SliceRandom as _},
};

use super::{
    MachineState, OperatorRun, bursts::VANISHED_WORKERS, clock_steps::draw_clock_error, lagging_voter::LAGGING_VOTERS,
};

/// A larger cluster tends to shrink, since each node costs processor time.
const LARGE_CLUSTER: usize = 6;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum OperatorCommand {
    /// Starts this many new nodes at once. The clock of the first one has this error.
    Join {
        count: usize,
        clock_error_ms: i64,
    },
    /// Starts a new node with a slow disk, whose machine fails soon after the cluster has admitted it.
    FailingJoin,
    /// Starts this many ephemeral workers and deletes them, this many times.
    Burst {
        workers: usize,
        waves: usize,
    },
    Drain(usize, AfterDrain),
    /// Stops a node gracefully, if the status says that it may be stopped.
    Stop(usize),
    Start(usize),
    Restart(usize),
    /// Removes these nodes one after the other, until a removal is refused.
    Remove(Vec<usize>),
    RemoveConcurrently([usize; 2]),
    /// For each of these nodes, starts a new one and then removes it.
    Replace(Vec<usize>),
    SetVoters(u8),
    RaiseVersion,
    StepClocks {
        machines: Vec<usize>,
        error_ms: i64,
    },
    CorrectClocks,
    /// Starts a flood, of whose calls this many percent are delayed.
    Flood {
        delayed_percent: u8,
    },
    /// Lets a voter fall behind without space for a snapshot, and then tries the departure of another.
    LagVoter {
        machine: usize,
        departure: Box<Self>,
    },
    /// Takes a backup, destroys all machines, and restores the backup on a new one.
    Restore,
}

/// What happens to a node whose drain has succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterDrain {
    StayDrained,
    Undrain,
    Stop,
    PowerOff,
}

impl OperatorRun {
    pub(super) fn draw_command(&mut self) -> OperatorCommand {
        loop {
            if let Some(command) = self.try_draw_command() {
                return command;
            }
        }
    }

    /// None if the drawn kind of command is not possible now.
    fn try_draw_command(&mut self) -> Option<OperatorCommand> {
        if self.members().len() > LARGE_CLUSTER && self.random.random_bool(0.35) {
            return self.draw_shrinking();
        }
        if self.random.random_bool(0.55) {
            return self.draw_planned();
        }
        Some(match self.random.random_range(0..36) {
            0..=2 => self.draw_join(1, 2)?,
            3 => self.draw_join(3, 11)?,
            4 => self.can_lose_new_node().then_some(OperatorCommand::FailingJoin)?,
            5..=7 => {
                let machine = self.draw_departing(MachineState::Running)?;
                self.draw_drain(machine)?
            }
            8 | 9 => OperatorCommand::Stop(self.draw_departing(MachineState::Running)?),
            10 | 11 => OperatorCommand::Start(self.draw_machine(MachineState::Stopped)?),
            12 => OperatorCommand::Restart(self.draw_machine(MachineState::Running)?),
            13 | 14 => OperatorCommand::Remove(vec![self.draw_departing(MachineState::Running)?]),
            15..=17 => OperatorCommand::Remove(vec![self.draw_departing(MachineState::Stopped)?]),
            18 => self.draw_shrinking()?,
            19 => OperatorCommand::RemoveConcurrently(*self.shuffled_members().first_chunk()?),
            20 => OperatorCommand::Replace(vec![self.draw_machine(MachineState::Running)?]),
            21 => OperatorCommand::Replace(Some(self.shuffled_members()).filter(|members| members.len() <= 4)?),
            22 | 23 => OperatorCommand::SetVoters(*[1, 3, 3, 5, 7].choose(&mut self.random)?),
            24 | 25 => self.draw_minority_step()?,
            26..=28 => self.draw_majority_step()?,
            29 | 30 => (self.wrong_clock_count() > 0).then_some(OperatorCommand::CorrectClocks)?,
            31..=35 if !self.has_newest_version => OperatorCommand::RaiseVersion,
            _ => return None,
        })
    }

    /// A command that the plan has and that has not happened yet. Drawn like the others, most runs would end before it.
    fn draw_planned(&mut self) -> Option<OperatorCommand> {
        let is_due = |event| self.cluster.coverage().get(event) == 0;
        let is_flood_due = self.plan.has_flood && is_due("floods");
        let is_restore_due = self.plan.has_restore && is_due("restores");
        let is_burst_due = is_due(VANISHED_WORKERS);
        let is_lag_due = self.plan.has_lagging_voter && is_due(LAGGING_VOTERS);
        match self.random.random_range(0..13) {
            0 | 1 if is_flood_due => {
                Some(OperatorCommand::Flood { delayed_percent: *[0, 30, 70].choose(&mut self.random)? })
            }
            2 if is_restore_due => Some(OperatorCommand::Restore),
            3 | 4 if !self.has_had_wrong_majority => self.draw_majority_step(),
            5 | 6 if is_burst_due => self.draw_burst(),
            7..=12 if is_lag_due => self.draw_lagging_voter(),
            _ => None,
        }
    }

    pub(super) fn draw_drain(&mut self, machine: usize) -> Option<OperatorCommand> {
        let after = [AfterDrain::StayDrained, AfterDrain::Undrain, AfterDrain::Stop, AfterDrain::PowerOff];
        Some(OperatorCommand::Drain(machine, *after.choose(&mut self.random)?))
    }

    pub(super) fn draw_burst(&mut self) -> Option<OperatorCommand> {
        let workers = self.random.random_range(1..=5).min(self.machines_in(&[MachineState::Unused]).len());
        (workers > 0).then_some(OperatorCommand::Burst { workers, waves: self.random.random_range(1..=2) })
    }

    fn shuffled_members(&mut self) -> Vec<usize> {
        let mut members = self.members();
        members.shuffle(&mut self.random);
        members
    }

    /// A third of the time, a leader.
    fn draw_machine(&mut self, state: MachineState) -> Option<usize> {
        let machines = self.machines_in(&[state]);
        let leaders: Vec<_> = self.membership.leading_machines().filter(|leader| machines.contains(leader)).collect();
        let is_leader = !leaders.is_empty() && self.random.random_bool(0.33);
        if is_leader { leaders } else { machines }.choose(&mut self.random).copied()
    }

    /// The only node of a cluster cannot leave.
    fn draw_departing(&mut self, state: MachineState) -> Option<usize> {
        self.draw_machine(state).filter(|_| self.members().len() > 1)
    }

    fn draw_join(&mut self, min: usize, max: usize) -> Option<OperatorCommand> {
        let count = self.random.random_range(min..=max).min(self.machines_in(&[MachineState::Unused]).len());
        let may_be_wrong = self.right_clocks().len() > self.wrong_clock_count() + 1 && self.random.random_bool(0.25);
        let clock_error_ms = if may_be_wrong { draw_clock_error(&mut self.random) } else { 0 };
        (count > 0).then_some(OperatorCommand::Join { count, clock_error_ms })
    }

    /// A new node may get a vote just before it fails. The cluster survives that if no other node is missing.
    fn can_lose_new_node(&self) -> bool {
        self.is_undisturbed() && !self.machines_in(&[MachineState::Unused]).is_empty()
    }

    /// Down to three nodes or fewer.
    fn draw_shrinking(&mut self) -> Option<OperatorCommand> {
        let members = self.shuffled_members();
        let leaving = members.get(self.random.random_range(1..=3)..).filter(|leaving| !leaving.is_empty())?;
        Some(OperatorCommand::Remove(leaving.to_vec()))
    }

    fn draw_minority_step(&mut self) -> Option<OperatorCommand> {
        let mut machines = self.right_clocks();
        let max_count = machines.len().checked_sub(self.wrong_clock_count() + 1)? / 2;
        machines.shuffle(&mut self.random);
        machines.truncate(self.random.random_range(max_count.min(1)..=max_count));
        let error_ms = draw_clock_error(&mut self.random);
        (max_count > 0).then_some(OperatorCommand::StepClocks { machines, error_ms })
    }

    fn draw_majority_step(&mut self) -> Option<OperatorCommand> {
        let mut machines = self.shuffled_members();
        machines.truncate(self.random.random_range(machines.len() / 2 + 1..=machines.len()));
        let error_ms = draw_clock_error(&mut self.random);
        let is_possible = self.plan.has_wrong_majority && self.has_right_majority();
        is_possible.then_some(OperatorCommand::StepClocks { machines, error_ms })
    }
}
