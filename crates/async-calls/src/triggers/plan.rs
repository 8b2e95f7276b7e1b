//! Plans the firings of a schedule, including the handling of missed ticks. Pure.

use std::sync::Arc;

use onrush_catalog::Trigger;
use onrush_types::{FunctionName, Label, MissedTicks, Overlap, ScheduleSpec};

use super::{state::ScheduleState, timing::Timing};

/// A schedule without a state counts from its last change, but from at most this long ago. An older schedule has lost
/// its state in a restore.
const NEW_FOR_MS: u64 = 5 * 60_000;

/// The largest change of a zone's offset by which a stored tick is moved back.
const MAX_ZONE_SHIFT_MS: u64 = 3 * 3_600_000;

/// A schedule's definition from the catalog, with its parsed timing.
#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    pub(crate) function: FunctionName,
    pub(crate) name: Label,
    pub(crate) trigger: Arc<Trigger>,
    pub(crate) spec: ScheduleSpec,
    pub(crate) timing: Timing,
}

/// Settings for ticks that the cluster has missed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MissedLimits {
    /// A tick that is later than this counts as missed. All others run.
    pub(crate) after_ms: u64,
    /// Maximum number of missed ticks that are started late.
    pub(crate) catch_up: u32,
}

/// One write for a schedule.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Firing {
    /// The new state, still with the previous call.
    pub(crate) state: ScheduleState,
    /// The tick whose call is accepted with it; `None` if only the state changes.
    pub(crate) tick_ms: Option<u64>,
    /// The number of missed ticks that are skipped.
    pub(crate) missed: u64,
    /// Whether the tick is skipped because the previous call has not ended.
    pub(crate) is_overlapping: bool,
}

impl Firing {
    pub(crate) const fn without_call(state: ScheduleState, missed: u64) -> Self {
        Self { state, tick_ms: None, missed, is_overlapping: false }
    }
}

/// The tick to fire, and the number of ticks skipped before it.
struct NextTick {
    /// `None` if no tick fires now.
    tick_ms: Option<u64>,
    /// The tick at which the schedule continues.
    next_ms: Option<u64>,
    missed: u64,
}

/// The next write for a schedule; `None` if nothing is due. Call it again after each write until it returns `None`.
/// `is_running` says whether the last tick's call is unfinished.
pub(crate) fn plan_firing(
    schedule: &Schedule,
    stored: Option<&ScheduleState>,
    now_ms: u64,
    limits: MissedLimits,
    is_running: bool,
) -> Option<Firing> {
    let Schedule { trigger, spec, timing, .. } = schedule;
    let definition = trigger.changed.0;
    let state = match stored {
        // This node's catalog is outdated, as it can be after an election.
        Some(state) if state.definition > definition => return None,
        Some(state) if state.definition == definition => state,
        Some(_) | None => {
            let known = stored.cloned().unwrap_or_default();
            let from_ms = trigger.changed_ms.max(now_ms.saturating_sub(NEW_FOR_MS));
            // A leader that did not know of the change yet may have fired a later tick.
            let from_ms = from_ms.max(known.last_ms.unwrap_or_default());
            let state = ScheduleState { definition, next_ms: timing.next_after(from_ms), ..known };
            return Some(Firing::without_call(state, 0));
        }
    };

    let due_ms = state.next_ms.filter(|next| !state.is_paused && *next <= now_ms)?;
    let NextTick { tick_ms, next_ms, missed } = choose_tick(spec, timing, due_ms, now_ms, limits);
    let state = ScheduleState { next_ms, ..state.clone() };
    let Some(tick_ms) = tick_ms else { return Some(Firing::without_call(state, missed)) };

    if spec.overlap == Overlap::Skip && is_running {
        return Some(Firing { is_overlapping: true, ..Firing::without_call(state, missed) });
    }
    let state = ScheduleState { last_ms: Some(tick_ms), ..state };
    Some(Firing { state, tick_ms: Some(tick_ms), missed, is_overlapping: false })
}

/// Corrects a next tick that was computed with other rules: by an older build, or before an update of the time zones.
/// Otherwise the schedule would fire at the old time, and again at the new one.
pub(crate) fn plan_realignment(schedule: &Schedule, state: &ScheduleState) -> Option<Firing> {
    let Schedule { trigger, timing, .. } = schedule;
    let is_current = state.definition == trigger.changed.0 && matches!(timing, Timing::Cron(_));
    let stored_ms = state.next_ms.filter(|_| is_current)?;
    let following_ms = timing.next_after(stored_ms.saturating_sub(1));
    if following_ms == Some(stored_ms) {
        return None;
    }

    let done_ms = state.last_ms.unwrap_or_default().max(trigger.changed_ms);
    let is_same_run = |tick_ms: &u64| *tick_ms > done_ms && stored_ms - tick_ms <= MAX_ZONE_SHIFT_MS;
    let next_ms = timing.last_until(stored_ms).filter(is_same_run).or(following_ms);
    Some(Firing::without_call(ScheduleState { next_ms, ..state.clone() }, 0))
}

fn choose_tick(spec: &ScheduleSpec, timing: &Timing, due_ms: u64, now_ms: u64, limits: MissedLimits) -> NextTick {
    let on_time_ms = now_ms.saturating_sub(limits.after_ms);
    let run = |tick_ms, missed| NextTick { tick_ms: Some(tick_ms), next_ms: timing.next_after(tick_ms), missed };
    let jump_to = |next_ms: Option<u64>| NextTick {
        tick_ms: None,
        next_ms,
        missed: timing.count(due_ms, next_ms.unwrap_or(u64::MAX).min(now_ms.saturating_add(1))),
    };

    if due_ms >= on_time_ms {
        return run(due_ms, 0);
    }
    let first_on_time = || timing.next_after(on_time_ms.saturating_sub(1));
    match spec.missed {
        MissedTicks::None => jump_to(first_on_time()),
        MissedTicks::Last => match first_on_time() {
            // A later tick runs anyway.
            Some(next_ms) if next_ms <= now_ms => jump_to(Some(next_ms)),
            Some(_) | None => {
                let last_ms = timing.last_until(now_ms).unwrap_or(due_ms).max(due_ms);
                run(last_ms, timing.count(due_ms, last_ms))
            }
        },
        MissedTicks::All => match first_to_catch_up(timing, due_ms, now_ms, limits.catch_up) {
            first if first > due_ms => jump_to(Some(first)),
            _ => run(due_ms, 0),
        },
    }
}

/// The first of the last `count` ticks up to now, but not before `due_ms`.
fn first_to_catch_up(timing: &Timing, due_ms: u64, now_ms: u64, count: u32) -> u64 {
    let mut first_ms = now_ms.saturating_add(1);
    for _ in 0..count {
        match timing.last_until(first_ms.saturating_sub(1)) {
            Some(tick_ms) if tick_ms > due_ms && tick_ms < first_ms => first_ms = tick_ms,
            Some(_) | None => return due_ms,
        }
    }
    first_ms
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use onrush_types::{Revision, TriggerSource, TriggerSpec};

    use super::*;
    use crate::triggers::time_zones::TimeZones;

    const LIMITS: MissedLimits = MissedLimits { after_ms: 60_000, catch_up: 3 };
    /// Ten minutes after the definition.
    const START: u64 = 10 * 60_000;

    /// A schedule for each second, or another interval, that was defined at the time 0 by revision 5.
    fn schedule(seconds: u64, change: impl FnOnce(&mut ScheduleSpec)) -> Schedule {
        let mut spec = ScheduleSpec { every: Some(Duration::from_secs(seconds)), ..ScheduleSpec::default() };
        change(&mut spec);
        let source = TriggerSource::Schedule(spec.clone());
        let trigger = Arc::new(Trigger { spec: TriggerSpec::new(source), changed: Revision(5), changed_ms: 0 });
        let function = FunctionName::new("default".parse().unwrap(), "report".parse().unwrap());
        let timing = Timing::new(&spec, 0, &mut TimeZones::default()).unwrap();
        Schedule { function, name: "nightly".parse().unwrap(), trigger, spec, timing }
    }

    fn state(next_ms: u64) -> ScheduleState {
        ScheduleState { definition: 5, next_ms: Some(next_ms), ..ScheduleState::default() }
    }

    /// All ticks that fire at this time, and the number of those that were missed.
    fn fire(schedule: &Schedule, mut state: ScheduleState, now_ms: u64) -> (Vec<u64>, u64) {
        let mut fired = Vec::new();
        let mut missed = 0;
        while let Some(firing) = plan_firing(schedule, Some(&state), now_ms, LIMITS, false) {
            fired.extend(firing.tick_ms);
            missed += firing.missed;
            state = firing.state;
        }
        assert!(state.next_ms.is_some_and(|next| next > now_ms), "{state:?}");
        (fired, missed)
    }

    #[test]
    fn each_tick_of_a_short_interruption_fires_once() {
        let each_second = schedule(1, |_| {});
        let (ticks, missed) = fire(&each_second, state(START), START + 4_500);
        assert_eq!(ticks, [0, 1, 2, 3, 4].map(|second| START + second * 1_000));
        assert_eq!(missed, 0);
        assert_eq!(plan_firing(&each_second, Some(&state(START)), START - 1, LIMITS, false), None);
    }

    #[test]
    fn missed_ticks_run_as_the_schedule_says() {
        let hour = 3_600_000;
        let at = START + 5 * hour + hour / 2;
        let run = |missed| fire(&schedule(3_600, |spec| spec.missed = missed), state(hour), at);
        assert_eq!(run(MissedTicks::Last), (vec![5 * hour], 4));
        assert_eq!(run(MissedTicks::None), (vec![], 5));
        assert_eq!(run(MissedTicks::All), ([3, 4, 5].map(|number| number * hour).to_vec(), 2));
        // With short intervals, the ticks of the last minute are not missed.
        let minute = fire(&schedule(30, |_| {}), state(START), START + hour);
        assert_eq!(minute, ([hour - 60_000, hour - 30_000, hour].map(|passed| START + passed).to_vec(), 118));
    }

    #[test]
    fn a_changed_schedule_counts_from_the_change_and_stays_paused() {
        let changed = schedule(60, |_| {});
        let old = ScheduleState { definition: 4, is_paused: true, last_ms: Some(1), ..state(2) };
        let firing = plan_firing(&changed, Some(&old), 59_000, LIMITS, false).unwrap();
        assert_eq!((firing.tick_ms, firing.state.next_ms, firing.state.definition), (None, Some(60_000), 5));
        assert_eq!((firing.state.last_ms, firing.state.is_paused), (Some(1), true));
        assert_eq!(plan_firing(&changed, Some(&firing.state), START, LIMITS, false), None, "it is paused");
        let newer = ScheduleState { definition: 6, ..state(2) };
        assert_eq!(plan_firing(&changed, Some(&newer), START, LIMITS, false), None, "the catalog is outdated");
        let restored = plan_firing(&changed, None, 1_000 * START, LIMITS, false).unwrap();
        assert!(restored.state.next_ms.is_some_and(|next| next > 999 * START), "{restored:?}");
    }

    #[test]
    fn a_tick_that_other_rules_have_computed_moves_to_its_run() {
        let hour = 3_600_000;
        let daily = schedule(1, |spec| (spec.every, spec.cron) = (None, Some("0 9 * * *".to_owned())));
        let realign = |stored: u64, last: u64| {
            let state = ScheduleState { last_ms: Some(last * hour), ..state(stored * hour) };
            plan_realignment(&daily, &state).map(|firing| (firing.state.next_ms.unwrap() / hour, firing.tick_ms))
        };
        assert_eq!(realign(33, 9), None);
        assert_eq!(realign(34, 10), Some((33, None)), "the stored time is an hour late");
        assert_eq!(realign(32, 8), Some((33, None)), "it is an hour early");
        assert_eq!(realign(34, 33), Some((57, None)), "it is the second pass of a run that has fired");
    }

    #[test]
    fn a_tick_is_left_out_while_the_last_call_runs_if_the_schedule_says_so() {
        let skip = schedule(1, |spec| spec.overlap = Overlap::Skip);
        let firing = plan_firing(&skip, Some(&state(START)), START, LIMITS, true).unwrap();
        assert!(firing.is_overlapping && firing.tick_ms.is_none() && firing.state.last_ms.is_none(), "{firing:?}");
        assert_eq!(firing.state.next_ms, Some(START + 1_000));
        let allow = schedule(1, |_| {});
        assert_eq!(plan_firing(&allow, Some(&state(START)), START, LIMITS, true).unwrap().tick_ms, Some(START));
    }
}
