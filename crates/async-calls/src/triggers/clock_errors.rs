//! Keeps schedules correct across wall clock errors. Pure.
//!
//! A schedule remembers the time ranges whose ticks have fired. It can therefore follow a clock that is set back,
//! without waiting for the time of its last run and without firing a tick twice.

use onrush_types::MissedTicks;

use super::{
    plan::{Firing, MissedLimits, Schedule, plan_firing},
    state::{ScheduleState, TickRange},
    timing::Timing,
};
use crate::{CLOCK_TOLERANCE_MS, ClockStep};

/// Maximum number of remembered ranges. Above it, the two closest ranges are merged.
const MAX_RANGES: usize = 16;

/// What the leader knows about its clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockReading {
    pub(crate) now_ms: u64,
    pub(crate) step: Option<ClockStep>,
    /// Whether to check for a next tick that is too far away. This evaluates cron lines, so most rounds skip it.
    pub(crate) must_check_next: bool,
}

/// Like [`plan_firing`], with corrections for wrong clocks.
pub(crate) fn plan_corrected_firing(
    schedule: &Schedule,
    stored: Option<&ScheduleState>,
    clock: ClockReading,
    limits: MissedLimits,
    is_running: bool,
) -> Option<Firing> {
    let Some(stored) = stored else { return plan_firing(schedule, None, clock.now_ms, limits, is_running) };
    let state = with_ranges(stored.clone(), schedule, clock.now_ms, limits);
    let is_active = state.definition == schedule.trigger.changed.0 && !state.is_paused;
    if is_active && let Some(correction) = correct_next_tick(schedule, &state, clock) {
        return Some(correction);
    }

    let mut firing = plan_firing(schedule, Some(&state), clock.now_ms, limits, is_running)?;
    let Some(tick_ms) = firing.tick_ms.or(state.next_ms.filter(|_| firing.is_overlapping)) else { return Some(firing) };

    if state.fired.iter().any(|range| range.contains(tick_ms)) {
        let next_ms = first_unfired_after(&schedule.timing, &state.fired, tick_ms);
        return Some(Firing::without_call(ScheduleState { next_ms, ..state }, 0));
    }
    record_tick(&mut firing.state.fired, &schedule.timing, tick_ms);
    Some(firing)
}

/// Adds the range that a state of cluster version 7 lacks.
fn with_ranges(mut state: ScheduleState, schedule: &Schedule, now_ms: u64, limits: MissedLimits) -> ScheduleState {
    if let Some(last_ms) = state.last_ms.filter(|_| state.fired.is_empty()) {
        // A last run in the future comes from a clock step, after which only the ticks that were on time have fired.
        let first_ms =
            if last_ms > now_ms { last_ms.saturating_sub(limits.after_ms) } else { schedule.trigger.changed_ms };
        state.fired.push(TickRange { first_ms: first_ms.min(last_ms), last_ms });
    }
    state
}

/// Moves the next tick if a clock step has left it too far ahead or behind.
fn correct_next_tick(schedule: &Schedule, state: &ScheduleState, clock: ClockReading) -> Option<Firing> {
    let Schedule { timing, spec, trigger, .. } = schedule;
    let move_to = |next_ms, missed| Some(Firing::without_call(ScheduleState { next_ms, ..state.clone() }, missed));
    let unfired_after = |ms| first_unfired_after(timing, &state.fired, ms);

    let Some(due_ms) = state.next_ms.filter(|next_ms| *next_ms <= clock.now_ms) else {
        let upcoming_ms = clock.must_check_next.then(|| unfired_after(clock.now_ms + CLOCK_TOLERANCE_MS))??;
        let was_set_back = state.next_ms.is_none_or(|next_ms| upcoming_ms < next_ms);
        return if was_set_back { move_to(unfired_after(clock.now_ms), 0) } else { None };
    };

    // A clock that was behind has led to a time before the schedule existed.
    if due_ms + CLOCK_TOLERANCE_MS < trigger.changed_ms && trigger.changed_ms <= clock.now_ms {
        return move_to(unfired_after(trigger.changed_ms), 0);
    }

    // Of the ticks that the clock has jumped over, only the last one can be on time.
    let step = clock.step.filter(|step| due_ms < step.to_ms && spec.missed != MissedTicks::All)?;
    let last_ms = timing.last_until(step.to_ms.min(clock.now_ms)).filter(|last_ms| *last_ms > due_ms)?;
    move_to(Some(last_ms), timing.count(due_ms, last_ms))
}

/// `fired` is sorted.
fn first_unfired_after(timing: &Timing, fired: &[TickRange], ms: u64) -> Option<u64> {
    let skip = |tick_ms, range: &TickRange| {
        if range.contains(tick_ms) { timing.next_after(range.last_ms) } else { Some(tick_ms) }
    };
    fired.iter().try_fold(timing.next_after(ms)?, skip)
}

/// Adds a tick that is in no range yet.
fn record_tick(fired: &mut Vec<TickRange>, timing: &Timing, tick_ms: u64) {
    let position = fired.partition_point(|range| range.last_ms < tick_ms);
    match position.checked_sub(1).and_then(|previous| fired.get_mut(previous)) {
        Some(previous) if timing.next_after(previous.last_ms) == Some(tick_ms) => previous.last_ms = tick_ms,
        Some(_) | None => fired.insert(position, TickRange { first_ms: tick_ms, last_ms: tick_ms }),
    }

    if fired.len() > MAX_RANGES
        && let Some(later) = (1..fired.len()).min_by_key(|at| fired[*at].first_ms.saturating_sub(fired[at - 1].last_ms))
    {
        fired[later - 1].last_ms = fired.remove(later).last_ms;
    }
}
