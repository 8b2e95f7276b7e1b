//! Triggers as operators see them: what they do next and what they have done. Schedules can also be paused, and run at
//! any time.

use std::{collections::BTreeMap, sync::Arc};

use http::uri::PathAndQuery;
use onrush_catalog::Trigger;
use onrush_kv::{Change, Condition, Consistency, Key, KeyRange, StoreError, Write};
use onrush_types::{Code, CodedError, FunctionName, InvocationId, Label, ScheduleSpec, TriggerSpec};

use super::{state::ScheduleState, timing::Timing, triggered_call::TriggeredRequest};
use crate::{
    CallQueue,
    accept::to_coded_error,
    encoding::Stored,
    record::CallRecord,
    rows::{call_key, dead_letter_index, schedule_key, schedule_prefix, ticket_key},
};

/// Calls whose state is read at once.
const PAGE: usize = 400;

/// How often a change is tried again after the schedule has fired meanwhile.
const MAX_TRIES: usize = 8;

/// A trigger, and what it has done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriggerStatus {
    /// The function that it starts.
    pub function: FunctionName,
    /// Its name.
    pub name: Label,
    /// Its definition.
    pub spec: TriggerSpec,
    /// For schedules: whether it is paused.
    pub is_paused: bool,
    /// For schedules: when it fires next, in milliseconds since 1970.
    pub next_ms: Option<u64>,
    /// For schedules: for when its last call was scheduled.
    pub last_ms: Option<u64>,
    /// The id of that call.
    pub last_call: Option<InvocationId>,
    /// `waiting`, `running`, `dead` or `ended`.
    pub last_state: Option<&'static str>,
}

/// Checks what the catalog does not know: cron lines, time zones and the syntax of paths.
///
/// # Errors
/// What is wrong, or that the schedule never fires.
pub fn check_trigger(spec: &TriggerSpec, now_ms: u64) -> Result<(), String> {
    spec.path.parse::<PathAndQuery>().map_err(|error| format!("path: {error}"))?;
    let Some(schedule) = spec.schedule() else { return Ok(()) };
    let timing = Timing::new(schedule, now_ms)?;
    let never = || {
        let line = schedule.cron.as_deref().unwrap_or_default();
        format!("cron: {line:?} never fires: there is no such day, or it has passed")
    };
    timing.next_after(now_ms).map(drop).ok_or_else(never)
}

impl CallQueue {
    /// Makes sure that there is a leader of the calls, which fires schedules: their group is formed with its first
    /// request.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn prepare_triggers(&self) -> Result<(), StoreError> {
        self.parts.keys.get(&self.store, &[ticket_key()], Consistency::Fresh).await.map(drop)
    }

    /// The triggers of one namespace or of all, by function and name.
    ///
    /// # Errors
    /// [`StoreError`]. Without schedules, nothing is read that could fail.
    pub async fn triggers(&self, namespace: Option<&Label>) -> Result<Vec<TriggerStatus>, StoreError> {
        let mut found = self.read_definitions(namespace);
        if found.iter().all(|trigger| trigger.spec.schedule().is_none()) {
            return Ok(found);
        }
        let mut states = self.read_states(namespace).await?;
        for trigger in &mut found {
            let state = states.remove(&schedule_key(&trigger.function.namespace, &trigger.name));
            let Some(ScheduleState { next_ms, last_ms, last_call, is_paused, .. }) = state else { continue };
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
        let catalog = self.parts.catalog.borrow();
        let functions = catalog.functions.values();
        let functions = functions.filter(|function| namespace.is_none_or(|one| *one == function.name.namespace));
        let triggers = functions.flat_map(|function| {
            function.triggers.iter().map(|(name, trigger)| TriggerStatus {
                function: function.name.clone(),
                name: name.clone(),
                spec: trigger.spec.clone(),
                is_paused: false,
                next_ms: None,
                last_ms: None,
                last_call: None,
                last_state: None,
            })
        });
        triggers.collect()
    }

    async fn read_states(&self, namespace: Option<&Label>) -> Result<BTreeMap<Key, ScheduleState>, StoreError> {
        let mut states = BTreeMap::new();
        let mut range = KeyRange { prefix: schedule_prefix(namespace), after: None, limit: 0 };
        loop {
            let page = self.parts.keys.list(&self.store, &range, Consistency::Fresh).await?;
            range.after = page.entries.last().map(|(key, _)| key.clone());
            for (key, entry) in page.entries {
                states.insert(key, <ScheduleState as Stored>::decode(&entry.value)?);
            }
            if !page.has_more {
                return Ok(states);
            }
        }
    }

    /// Reads what became of the last calls, without their replies.
    async fn read_last_states(&self, triggers: &mut [TriggerStatus]) -> Result<(), StoreError> {
        let calls = triggers.iter_mut().filter_map(|trigger| Some((trigger.last_call?, trigger)));
        let mut calls: Vec<_> = calls.collect();
        if calls.is_empty() {
            return Ok(());
        }
        let keys = calls.iter().flat_map(|(id, trigger)| [call_key(*id), dead_letter_index(&trigger.function, *id)]);
        let keys: Vec<_> = keys.collect();
        let entries = self.parts.keys.get(&self.store, &keys, Consistency::Local).await?;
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

    /// Calls the function of a schedule now, whatever else it does. Returns the id of the call.
    ///
    /// # Errors
    /// There is no such schedule, or the call was not accepted.
    pub async fn run_schedule(&self, namespace: &Label, name: &Label) -> Result<InvocationId, CodedError> {
        let FoundSchedule { function, trigger, spec } = self.find_schedule(namespace, name)?;
        self.admit_call(&function, None).await?;
        let request = TriggeredRequest::scheduled(name, &spec, self.parts.clock.now_ms());
        let call = self.prepare_triggered(&function, name, &trigger.spec, request, None);
        self.accept_prepared(&call, Vec::new()).await.map_err(to_coded_error)
    }

    /// Pauses a schedule, or resumes it. Then it goes on with the next tick.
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
        let timing = Timing::new(&spec, trigger.changed_ms).map_err(internal)?;
        let key = schedule_key(namespace, name);
        for _ in 0..MAX_TRIES {
            let keys = std::slice::from_ref(&key);
            let found = self.parts.keys.get(&self.store, keys, Consistency::Fresh).await.map_err(to_coded_error)?;
            let found = found.into_iter().next().flatten();
            let state = found.as_ref().map(|entry| <ScheduleState as Stored>::decode(&entry.value)).transpose();
            let state = state.map_err(to_coded_error)?.unwrap_or_default();
            if state.is_paused == is_paused && found.is_some() {
                return Ok(());
            }
            let next_ms = timing.next_after(self.parts.clock.now_ms());
            // The catalog of this node may be older than that of the leader.
            let definition = trigger.changed.0.max(state.definition);
            let state = ScheduleState { definition, next_ms, is_paused, ..state };
            let condition = found.map_or(Condition::Absent, |entry| Condition::Revision(entry.revision));
            let change = Change::Set { value: Stored::encode(&state), expires_ms: None };
            match self.parts.keys.write(&self.store, vec![Write { key: key.clone(), condition, change }]).await {
                Ok(_) => return Ok(()),
                // It has fired meanwhile.
                Err(StoreError::Conflict(_)) => {}
                Err(error) => return Err(to_coded_error(error)),
            }
        }
        Err(CodedError { code: Code::Unavailable, why: "the schedule changes all the time; try again".to_owned() })
    }

    fn find_schedule(&self, namespace: &Label, name: &Label) -> Result<FoundSchedule, CodedError> {
        let catalog = self.parts.catalog.borrow();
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

struct FoundSchedule {
    function: FunctionName,
    trigger: Arc<Trigger>,
    spec: ScheduleSpec,
}
