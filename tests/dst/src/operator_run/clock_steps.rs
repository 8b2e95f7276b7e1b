//! Steps of the machines' clocks, and which guarantees about time hold at each moment.

use std::{sync::atomic::Ordering, time::Duration};

use rand::{RngExt as _, rngs::SmallRng, seq::IndexedRandom as _};

use super::{MachineState, OperatorRun};

/// The sizes of steps: from seconds to a year.
const STEP_SECONDS: [i64; 7] = [4, 20, 90, 3_600, 86_400, 30 * 86_400, 365 * 86_400];
/// How long all nodes may take to follow the majority of the clocks.
const STEERING_TIME: Duration = Duration::from_secs(3);

/// The error of a wrong clock, in milliseconds.
pub(super) fn draw_clock_error(random: &mut SmallRng) -> i64 {
    let max_ms = STEP_SECONDS.choose(random).copied().unwrap_or_default() * 1_000;
    let size_ms = random.random_range(max_ms / 2..=max_ms);
    if random.random_bool(0.5) { size_ms } else { -size_ms }
}

impl OperatorRun {
    pub(super) fn has_wrong_clock(&self, machine: usize) -> bool {
        self.cluster.machines[machine].clock_skew_ms.load(Ordering::Relaxed) != 0
    }

    pub(super) fn wrong_clock_count(&self) -> usize {
        (0..self.states.len()).filter(|machine| self.has_wrong_clock(*machine)).count()
    }

    /// The machines with a right clock that every node counts as members.
    pub(super) fn right_clocks(&self) -> Vec<usize> {
        let is_member = |machine: &usize| self.joined.contains(machine) && !self.removing.contains(machine);
        self.members().into_iter().filter(|machine| is_member(machine) && !self.has_wrong_clock(*machine)).collect()
    }

    pub(super) fn has_right_majority(&self) -> bool {
        let wrong = self.wrong_clock_count();
        wrong == 0 || self.right_clocks().len() > wrong
    }

    pub(super) fn set_clocks(&mut self, machines: &[usize], error_ms: i64) {
        for machine in machines {
            self.cluster.machines[*machine].clock_skew_ms.store(error_ms, Ordering::Relaxed);
        }
        self.update_time_guarantees();
    }

    pub(super) fn step_clocks(&mut self, machines: &[usize], error_ms: i64) {
        self.set_clocks(machines, error_ms);
        let event = if self.has_right_majority() { "clock steps of a minority" } else { "clock steps of a majority" };
        self.cluster.count_event(event);
        self.cluster.count_event(if error_ms > 0 { "clock steps forward" } else { "clock steps back" });
    }

    pub(super) fn correct_clocks(&mut self) {
        if self.wrong_clock_count() > 0 {
            self.log_event("all clocks are corrected");
            self.cluster.count_event("clock corrections");
            self.set_clocks(&(0..self.states.len()).collect::<Vec<_>>(), 0);
        }
    }

    /// Tells the ledgers what they may expect now.
    pub(super) fn update_time_guarantees(&mut self) {
        let now = self.now();
        let is_time_right = self.update_is_time_right();

        let mut time_ledger = self.cluster.time_ledger();
        time_ledger.is_time_right = is_time_right;
        time_ledger.members = self.members().into_iter().map(|machine| self.node_id(machine)).collect();
        if !is_time_right {
            self.cluster.expiry_ledger().record_wrong_time(now);
        }
    }

    /// The time is right until most clocks are wrong, and again once most members have shown right clocks for a while.
    fn update_is_time_right(&mut self) -> bool {
        let now = self.now();
        if !self.has_right_majority() {
            self.has_had_wrong_majority = true;
            self.clocks_right_since = None;
            return false;
        }
        if self.cluster.time_ledger().is_time_right {
            return true;
        }

        let replying = self.right_clocks().into_iter().filter(|machine| self.ready_node(*machine).is_some()).count();
        let in_use = self.states.len() - self.machines_in(&[MachineState::Unused]).len();
        if replying * 2 <= in_use || self.accidents.is_active() {
            self.clocks_right_since = None;
            return false;
        }
        now > *self.clocks_right_since.get_or_insert(now) + STEERING_TIME
    }
}
