//! Operator actions on triggers: listing their status, and pausing schedules.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use http::uri::PathAndQuery;
use onrush_catalog::Trigger;
use onrush_kv::{Change, Condition, Consistency, Key, KeyRange, StoreError, Write};
use onrush_types::{
    Code, CodedError, FunctionName, InvocationId, Label, Revision, ScheduleSpec, TriggerSource, TriggerSpec,
};
use tracing::debug;

use super::{
    health::{TriggerHealth, TriggerState},
    state::ScheduleState,
    time_zones::TimeZones,
    timing::Timing,
};
use crate::{
    CallQueue,
    accept::to_coded_error,
    backup::{HELD_TRIGGERS, held_trigger_key},
    encoding::Stored,
    record::CallRecord,
    rows::{call_key, dead_letter_index, health_key, health_prefix, schedule_key, schedule_prefix, ticket_key},
};

/// Maximum number of calls per read.
const PAGE: usize = 400;

/// Maximum number of tries for a write that conflicts with a firing schedule.
pub(super) const MAX_TRIES: usize = 8;

/// A trigger's definition, health and last activity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriggerStatus {
    /// The function that the trigger starts.
    pub function: FunctionName,
    /// Unique within the function's namespace.
    pub name: Label,
    /// The definition in this node's catalog.
    pub spec: TriggerSpec,
    /// The catalog revision that last changed the trigger.
    pub changed: Revision,
    /// [`TriggerState::Unknown`] if the trigger's health cannot be read.
    pub state: TriggerState,
    /// The last failure or refused event since the trigger was changed.
    pub last_error: Option<String>,
    /// The time of `last_error`, in milliseconds since the Unix epoch.
    pub last_error_ms: Option<u64>,
    /// For schedules: whether it is paused.
    pub is_paused: bool,
    /// For schedules: when it fires next, in milliseconds since the Unix epoch.
    pub next_ms: Option<u64>,
    /// For schedules: the tick of the last call.
    pub last_ms: Option<u64>,
    /// For schedules: the id of the last call.
    pub last_call: Option<InvocationId>,
    /// The state of `last_call`: `waiting`, `running`, `dead` or `ended`.
    pub last_state: Option<&'static str>,
}

/// Validates what the catalog cannot: cron lines, time zones and path syntax.
///
/// # Errors
/// The trigger is invalid, or its schedule never fires.
pub fn check_trigger(spec: &TriggerSpec, now_ms: u64) -> Result<(), String> {
    spec.path.parse::<PathAndQuery>().map_err(|error| format!("path: {error}"))?;
    let Some(schedule) = spec.schedule() else { return Ok(()) };
    let timing = Timing::new(schedule, now_ms, &mut TimeZones::default())?;
    let never = || {
        let line = schedule.cron.as_deref().unwrap_or_default();
        format!("cron: {line:?} never fires: there is no such day, or it has passed")
    };
    timing.next_after(now_ms).map(drop).ok_or_else(never)
}

impl CallQueue {
    /// Ensures that the calls' group has a leader to fire schedules. The group is formed on its first request.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn prepare_triggers(&self) -> Result<(), StoreError> {
        self.deps.keys.get(&self.store, &[ticket_key()], Consistency::Fresh).await.map(drop)
    }

    /// Lists the triggers of one namespace or of all namespaces, sorted by function and name.
    ///
    /// # Errors
    /// The state of a schedule cannot be read. Unreadable health is not an error, and is reported as unknown.
    pub async fn triggers(&self, namespace: Option<&Label>) -> Result<Vec<TriggerStatus>, StoreError> {
        let mut found = self.read_definitions(namespace);
        if !found.is_empty()
            && let Err(error) = self.read_health(namespace, &mut found).await
        {
            debug!(%error, "states of triggers are unknown");
        }
        if found.iter().all(|trigger| trigger.spec.schedule().is_none()) {
            return Ok(found);
        }

        let mut states = self.read_rows(schedule_prefix(namespace)).await?;
        for trigger in &mut found {
            let state = states.remove(&schedule_key(&trigger.function.namespace, &trigger.name));
            let state = state.map(|value| <ScheduleState as Stored>::decode(&value)).transpose()?;
            let Some(ScheduleState { next_ms, last_ms, last_call, is_paused, .. }) = state else { continue };
            if is_paused {
                trigger.state = TriggerState::Paused;
            }
            trigger.is_paused = is_paused;
            trigger.next_ms = next_ms.filter(|_| !is_paused);
            trigger.last_ms = last_ms;
            trigger.last_call = last_call.parse().ok();
        }
        for page in found.chunks_mut(PAGE) {
            self.read_last_states(page).await?;
        }
        Ok(found)
    }

    fn read_definitions(&self, namespace: Option<&Label>) -> Vec<TriggerStatus> {
        let catalog = self.deps.catalog.borrow();
        let functions = catalog.functions.values();
        let functions = functions.filter(|function| namespace.is_none_or(|one| *one == function.name.namespace));
        let triggers = functions.flat_map(|function| {
            function.triggers.iter().map(|(name, trigger)| TriggerStatus {
                function: function.name.clone(),
                name: name.clone(),
                spec: trigger.spec.clone(),
                changed: trigger.changed,
                state: TriggerState::Unknown,
                last_error: None,
                last_error_ms: None,
                is_paused: false,
                next_ms: None,
                last_ms: None,
                last_call: None,
                last_state: None,
            })
        });
        triggers.collect()
    }

    async fn read_health(&self, namespace: Option<&Label>, triggers: &mut [TriggerStatus]) -> Result<(), StoreError> {
        let rows = self.read_rows(health_prefix(namespace)).await?;
        let held = self.read_rows(HELD_TRIGGERS.to_owned()).await?;
        let now_ms = self.deps.clock.now_ms();

        for trigger in triggers {
            let namespace = &trigger.function.namespace;
            let health = rows.get(&health_key(namespace, &trigger.name));
            let health = health.and_then(|value| <TriggerHealth as Stored>::decode(value).ok());
            let health = health.filter(|health| health.definition >= trigger.changed.0);
            trigger.state = match &health {
                _ if held.contains_key(&held_trigger_key(namespace, &trigger.name)) => TriggerState::Held,
                Some(health) if health.is_failing(now_ms) => TriggerState::Failing,
                None if matches!(trigger.spec.source, TriggerSource::Nats(_)) => TriggerState::Connecting,
                Some(_) | None => TriggerState::Active,
            };

            if let Some(health) = health.filter(|health| !health.last_error.is_empty()) {
                trigger.last_error_ms = Some(health.last_error_ms);
                trigger.last_error = Some(health.last_error);
            }
        }
        Ok(())
    }

    async fn read_rows(&self, prefix: String) -> Result<BTreeMap<Key, Bytes>, StoreError> {
        let mut rows = BTreeMap::new();
        let mut range = KeyRange { prefix, after: None, limit: 0 };
        loop {
            let page = self.deps.keys.list(&self.store, &range, Consistency::Fresh).await?;
            range.after = page.entries.last().map(|(key, _)| key.clone());
            rows.extend(page.entries.into_iter().map(|(key, entry)| (key, entry.value)));
            if !page.has_more {
                return Ok(rows);
            }
        }
    }

    /// Reads the state of each trigger's last call, without its response.
    async fn read_last_states(&self, triggers: &mut [TriggerStatus]) -> Result<(), StoreError> {
        let calls = triggers.iter_mut().filter_map(|trigger| Some((trigger.last_call?, trigger)));
        let mut calls: Vec<_> = calls.collect();
        if calls.is_empty() {
            return Ok(());
        }

        let keys = calls.iter().flat_map(|(id, trigger)| [call_key(*id), dead_letter_index(&trigger.function, *id)]);
        let keys: Vec<_> = keys.collect();
        let entries = self.deps.keys.get(&self.store, &keys, Consistency::Local).await?;

        for ((_, trigger), entries) in calls.iter_mut().zip(entries.chunks(2)) {
            let [live, dead] = entries else { continue };
            trigger.last_state = Some(match (live, dead) {
                (Some(live), _) if CallRecord::decode(&live.value)?.lease.is_some() => "running",
                (Some(_), _) => "waiting",
                (None, Some(_)) => "dead",
                (None, None) => "ended",
            });
        }
        Ok(())
    }

    /// Pauses or resumes a schedule. A resumed schedule continues with its next tick.
    ///
    /// # Errors
    /// There is no such schedule, or its state cannot be written.
    pub async fn set_schedule_paused(
        &self,
        namespace: &Label,
        name: &Label,
        is_paused: bool,
    ) -> Result<(), CodedError> {
        let FoundSchedule { trigger, spec, .. } = self.find_schedule(namespace, name)?;
        let internal = |why| CodedError { code: Code::Internal, why };
        let timing = Timing::new(&spec, trigger.changed_ms, &mut TimeZones::default()).map_err(internal)?;
        let key = schedule_key(namespace, name);

        for _ in 0..MAX_TRIES {
            let (state, revision) = self.read_schedule_state(&key).await.map_err(to_coded_error)?;
            if state.is_paused == is_paused && revision.is_some() {
                return Ok(());
            }

            let next_ms = timing.next_after(self.deps.clock.now_ms());
            // This node's catalog may be older than the leader's.
            let definition = trigger.changed.0.max(state.definition);
            let state = ScheduleState { definition, next_ms, is_paused, ..state };
            let condition = revision.map_or(Condition::Absent, Condition::Revision);
            let change = Change::Set { value: Stored::encode(&state), expires_ms: None };
            match self.deps.keys.write(&self.store, vec![Write { key: key.clone(), condition, change }]).await {
                Ok(_) => return Ok(()),
                // The schedule has fired concurrently.
                Err(StoreError::Conflict(_)) => {}
                Err(error) => return Err(to_coded_error(error)),
            }
        }
        Err(contention_error())
    }

    /// The state of a schedule with its revision; the default and no revision before its first write.
    pub(super) async fn read_schedule_state(&self, key: &Key) -> Result<(ScheduleState, Option<u64>), StoreError> {
        let found = self.deps.keys.get(&self.store, std::slice::from_ref(key), Consistency::Fresh).await?;
        let Some(entry) = found.into_iter().next().flatten() else { return Ok((ScheduleState::default(), None)) };
        Ok((<ScheduleState as Stored>::decode(&entry.value)?, Some(entry.revision)))
    }

    pub(super) fn find_schedule(&self, namespace: &Label, name: &Label) -> Result<FoundSchedule, CodedError> {
        let catalog = self.deps.catalog.borrow();
        let found = catalog.trigger(namespace, name).and_then(|(function, trigger)| {
            let spec = trigger.spec.schedule()?.clone();
            Some(FoundSchedule { function: function.name.clone(), trigger: Arc::clone(trigger), spec })
        });
        found.ok_or_else(|| CodedError {
            code: Code::NotFound,
            why: format!("there is no schedule {name}.{namespace}; `onrush schedule list` shows those there are"),
        })
    }
}

pub(super) struct FoundSchedule {
    pub(super) function: FunctionName,
    pub(super) trigger: Arc<Trigger>,
    pub(super) spec: ScheduleSpec,
}

pub(super) fn contention_error() -> CodedError {
    CodedError { code: Code::Unavailable, why: "the schedule changes all the time; try again".to_owned() }
}
