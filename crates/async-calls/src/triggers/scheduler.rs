//! Fires schedules on the leader of the calls. A schedule's new state and its tick's call are one conditional write, so
//! each tick fires once, however often the leader changes. No state lives in timers: a new leader finds the due ticks
//! in the store.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use onrush_catalog::Catalog;
use onrush_kv::{Change, Condition, KeyReader, StoreError, StoreReplica, Write};
use onrush_types::{Code, InvocationId, Overlap};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, warn};

use super::{
    EventSink,
    clock_errors::{ClockReading, plan_corrected_firing},
    plan::{Firing, Schedule, plan_realignment},
    state::ScheduleState,
    time_zones::TimeZones,
    timing::Timing,
    triggered_call::{TriggeredRequest, schedule_order},
};
use crate::{
    CallQueue, ClockStepDetector,
    changes::{PreparedCall, delete_row},
    encoding::Stored,
    metrics,
    rows::{CallsView, call_key, schedule_key, schedule_prefix},
};

/// How often a follower checks whether it has become the leader.
const FOLLOWER_INTERVAL: Duration = Duration::from_millis(200);

/// The leader's maximum time between rounds, which bounds how late it notices changed schedules.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);

/// Backoff after a failed write.
const WRITE_BACKOFF: Duration = Duration::from_millis(250);

/// How often the leader checks whether the clock was set back.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often the time zones are read again, since the system may have updated them.
const ZONE_CHECK_INTERVAL: Duration = Duration::from_mins(5);

/// Maximum number of schedules that fire in one round.
const MAX_FIRING: usize = 1_000;

/// Fires the schedules of all functions.
pub struct Scheduler {
    queue: Arc<CallQueue>,
    replica: Arc<dyn StoreReplica>,
}

/// The schedules of the catalog.
#[derive(Default)]
struct Schedules {
    valid: Vec<Schedule>,
    /// Schedules that this node cannot parse, with the reason. They were validated by a node with other time zones.
    invalid: Vec<(EventSink, String)>,
}

/// What is written for one schedule.
struct PlannedWrite<'a> {
    schedule: &'a Schedule,
    firing: Firing,
    /// The revision of its current state; `None` if there is no state yet.
    revision: Option<u64>,
}

/// The leader's writes for one round, and the time of the next tick.
#[derive(Default)]
struct Round<'a> {
    writes: Vec<PlannedWrite<'a>>,
    /// States of schedules that were removed.
    outdated: Vec<Write>,
    next_ms: Option<u64>,
}

impl Scheduler {
    /// `replica` must be this node's replica of the store behind `queue`.
    pub fn new(queue: Arc<CallQueue>, replica: Arc<dyn StoreReplica>) -> Self {
        Self { queue, replica }
    }

    /// Fires schedules until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.replica.wait_until_hosted()).await;

        let mut catalog = self.queue.deps.catalog.clone();
        let mut schedules = self.read_schedules(&catalog.borrow_and_update().clone());
        let mut schedules_read_at = Instant::now();
        let mut was_leading = false;
        let mut clock_step_detector = ClockStepDetector::default();
        let mut clock_checked_at = Instant::now();
        loop {
            let now_ms = self.queue.deps.clock.now_ms();
            let must_check_next = clock_checked_at.elapsed() >= CLOCK_CHECK_INTERVAL;
            if must_check_next {
                clock_checked_at = Instant::now();
            }
            let clock = ClockReading { now_ms, step: clock_step_detector.observe(now_ms), must_check_next };

            let has_changed = catalog.has_changed().unwrap_or(false);
            if has_changed || schedules_read_at.elapsed() >= ZONE_CHECK_INTERVAL {
                schedules_read_at = Instant::now();
                schedules = self.read_schedules(&catalog.borrow_and_update().clone());
            }

            self.queue.progress.schedules.start();
            let delay = match self.replica.leading_state() {
                None => {
                    was_leading = false;
                    FOLLOWER_INTERVAL
                }
                Some(state) => {
                    let must_clean = has_changed || !std::mem::replace(&mut was_leading, true);
                    let revision = catalog.borrow().revision.0;
                    if must_check_next {
                        schedules.invalid.iter().for_each(|(reports, why)| reports.report_failure(why));
                    }
                    let clean_until = must_clean.then_some(revision);
                    match state.read(|reader| self.plan_round(&schedules, reader, clock, clean_until)) {
                        Ok(round) => self.finish_round(round).await,
                        Err(error) => {
                            self.queue.progress.schedules.fail(error);
                            LEADER_INTERVAL
                        }
                    }
                }
            };
            self.queue.progress.schedules.finish();
            if stop.run_until_cancelled(sleep(delay)).await.is_none() {
                return;
            }
        }
    }

    /// Plans a round. If `clean_until` is set to the catalog's revision, also finds the rows of removed schedules.
    fn plan_round<'a>(
        &self,
        schedules: &'a Schedules,
        state: KeyReader<'_>,
        clock: ClockReading,
        clean_until: Option<u64>,
    ) -> Round<'a> {
        let view = CallsView { state, store: &self.queue.store, now_ms: clock.now_ms };
        let limits = self.queue.config.missed_limits();
        let mut round = Round::default();

        for schedule in &schedules.valid {
            if round.writes.len() == MAX_FIRING {
                break;
            }

            let key = schedule_key(&schedule.function.namespace, &schedule.name);
            let (stored, revision) = match view.read::<ScheduleState>(&key) {
                Ok(found) => found.map_or((None, None), |(state, revision)| (Some(state), Some(revision))),
                Err(why) => {
                    error!(schedule = %schedule.name, %why, "schedule cannot be read and does not run");
                    continue;
                }
            };

            let last_call = stored.as_ref().and_then(|state| state.last_call.parse::<InvocationId>().ok());
            let is_running = last_call.is_some_and(|id| view.has(&call_key(id)) && !view.is_held(id));
            let is_due = |state: &ScheduleState| state.next_ms.is_some_and(|next_ms| next_ms <= clock.now_ms);
            let to_check = stored.as_ref().filter(|state| !state.is_paused && (clock.must_check_next || is_due(state)));
            let realignment = to_check.and_then(|state| plan_realignment(schedule, state));
            let firing =
                realignment.or_else(|| plan_corrected_firing(schedule, stored.as_ref(), clock, limits, is_running));

            match firing {
                Some(firing) => round.writes.push(PlannedWrite { schedule, firing, revision }),
                None => {
                    let next_ms = stored.filter(|state| !state.is_paused).and_then(|state| state.next_ms);
                    round.next_ms = round.next_ms.into_iter().chain(next_ms).min();
                }
            }
        }

        if let Some(clean_until) = clean_until {
            round.outdated = find_outdated(view, schedules, clean_until);
        }
        round
    }

    /// Commits the planned writes. Returns the delay until the next round.
    async fn finish_round(&self, round: Round<'_>) -> Duration {
        let Round { writes, outdated, next_ms } = round;
        if !outdated.is_empty() {
            // Leftover rows are found again after the next catalog change.
            let deleted = self.queue.deps.keys.write(&self.queue.store, outdated).await;
            deleted.map_or_else(|error| debug!(%error, "states of removed schedules stay"), drop);
        }

        if !writes.is_empty() {
            let written = join_all(writes.into_iter().map(|planned| self.write(planned))).await;
            return if written.into_iter().all(|done| done) { Duration::ZERO } else { WRITE_BACKOFF };
        }

        let now_ms = self.queue.deps.clock.now_ms();
        next_ms.map_or(LEADER_INTERVAL, |next| Duration::from_millis(next.saturating_sub(now_ms)).min(LEADER_INTERVAL))
    }

    /// Commits one firing, and returns whether it succeeded. After a failure, the tick stays due.
    async fn write(&self, planned: PlannedWrite<'_>) -> bool {
        let PlannedWrite { schedule, firing, revision } = planned;
        let Firing { mut state, tick_ms, missed, is_overlapping } = firing;
        let function = &schedule.function;
        let reports = EventSink::of_trigger(&self.queue, function, &schedule.name, &schedule.trigger);
        let call = tick_ms.map(|tick_ms| self.prepare_call(schedule, tick_ms));

        if call.is_some()
            && let Err(full) = self.queue.admit_call(function, None).await
        {
            reports.report_failure(&format!("a run waits for space: {}", full.why));
            return false;
        }

        if let Some(call) = &call {
            state.last_call = call.id.to_string();
        }
        let key = schedule_key(&function.namespace, &schedule.name);
        let condition = revision.map_or(Condition::Absent, Condition::Revision);
        let change = Change::Set { value: Stored::encode(&state), expires_ms: None };
        let new_state = vec![Write { key, condition, change }];
        let written = match &call {
            Some(call) => self.queue.accept_prepared(call, new_state).await.map(drop),
            None => self.queue.write_admitted(&function.namespace, || new_state.clone()).await.map(drop),
        };

        match written {
            Ok(()) => {
                self.queue.progress.schedules.advance();
                reports.report_working();
                metrics::count_ticks("fired", u64::from(call.is_some()));
                metrics::count_ticks("missed", missed);
                metrics::count_ticks("overlapping", u64::from(is_overlapping));
                if missed > 0 {
                    warn!(schedule = %schedule.name, %function, missed, "schedule has missed ticks");
                }
                true
            }
            Err(StoreError::Conflict(_)) => {
                debug!(schedule = %schedule.name, "schedule has changed concurrently, planning again");
                false
            }
            Err(error) => {
                reports.report_failure(&format!("the schedule cannot be written: {error}"));
                // A namespace that floods is not a fault of the node.
                if error.code() != Code::Overloaded {
                    self.queue.progress.schedules.fail(error);
                }
                false
            }
        }
    }

    fn prepare_call(&self, schedule: &Schedule, tick_ms: u64) -> PreparedCall {
        let Schedule { function, name, trigger, spec, .. } = schedule;
        let order = (spec.overlap == Overlap::Queue).then(|| schedule_order(&function.namespace, name, tick_ms));
        let request = TriggeredRequest::scheduled(name, spec, tick_ms);
        self.queue.prepare_triggered(function, name, &trigger.spec, request, order)
    }

    fn read_schedules(&self, catalog: &Catalog) -> Schedules {
        let mut zones = TimeZones::default();
        let mut schedules = Schedules::default();
        for function in catalog.functions.values() {
            for (name, trigger) in &function.triggers {
                let Some(spec) = trigger.spec.schedule() else { continue };
                match Timing::new(spec, trigger.changed_ms, &mut zones) {
                    Ok(timing) => schedules.valid.push(Schedule {
                        function: function.name.clone(),
                        name: name.clone(),
                        trigger: Arc::clone(trigger),
                        spec: spec.clone(),
                        timing,
                    }),
                    Err(why) => schedules.invalid.push((EventSink::new(&self.queue, function, name, trigger), why)),
                }
            }
        }
        schedules
    }
}

/// Deletes the states of schedules that are no longer in the catalog. Keeps states from revisions after `clean_until`.
fn find_outdated(view: CallsView<'_>, schedules: &Schedules, clean_until: u64) -> Vec<Write> {
    let valid = schedules.valid.iter().map(|schedule| (&schedule.function, &schedule.name));
    let invalid = schedules.invalid.iter().map(|(trigger, _)| (trigger.function(), trigger.name()));
    let known: BTreeSet<_> =
        valid.chain(invalid).map(|(function, name)| schedule_key(&function.namespace, name)).collect();
    let is_older =
        |value: &Bytes| <ScheduleState as Stored>::decode(value).is_ok_and(|state| state.definition <= clean_until);
    let rows = view.entries(&schedule_prefix(None));
    let outdated = rows.filter(|(key, entry)| !known.contains(key) && is_older(&entry.value));
    outdated.flat_map(|(key, _)| delete_row(key)).collect()
}

#[cfg(test)]
mod tests;
