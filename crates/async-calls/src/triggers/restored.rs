//! Schedules in a cluster that was restored or recovered.

use onrush_catalog::Catalog;
use onrush_kv::{Change, KeyReader, Write};

use super::{state::ScheduleState, time_zones::TimeZones, timing::Timing};
use crate::{
    encoding::Stored,
    record::CallRecord,
    rows::{CallsView, call_key, calls_store, schedule_key, schedule_prefix},
};

/// The writes that make each schedule without a usable state continue with its first tick after `now_ms`.
///
/// Backups of older builds have no states, and the scheduler would repeat the ticks of the last minutes. After a
/// recovery, a state can be newer than the catalog, and the scheduler would wait for that catalog forever.
pub fn restart_schedules(state: KeyReader<'_>, catalog: &Catalog, now_ms: u64) -> Vec<Write> {
    let store = calls_store();
    let view = CallsView { state, store: &store, now_ms: 0 };
    let mut zones = TimeZones::default();
    let mut writes = Vec::new();
    for function in catalog.functions.values() {
        for (name, trigger) in &function.triggers {
            let timing =
                trigger.spec.schedule().and_then(|spec| Timing::new(spec, trigger.changed_ms, &mut zones).ok());
            let Some(timing) = timing else { continue };
            let key = schedule_key(&function.name.namespace, name);
            let known = match view.read::<ScheduleState>(&key) {
                Ok(None) => ScheduleState::default(),
                Ok(Some((known, _))) if known.definition > trigger.changed.0 => known,
                Ok(Some(_)) | Err(_) => continue,
            };

            let next_ms = timing.next_after(now_ms.max(known.last_ms.unwrap_or_default()));
            let state = ScheduleState { definition: trigger.changed.0, next_ms, ..known };
            writes.push(Write::new(key, Change::Set { value: Stored::encode(&state), expires_ms: None }));
        }
    }
    writes
}

/// The writes that pause every schedule that has a state.
pub fn pause_schedules(state: KeyReader<'_>) -> Vec<Write> {
    let store = calls_store();
    let view = CallsView { state, store: &store, now_ms: 0 };
    let mut writes = Vec::new();
    for (key, entry) in view.entries(&schedule_prefix(None)) {
        let Ok(known) = <ScheduleState as Stored>::decode(&entry.value) else { continue };
        let value = Stored::encode(&ScheduleState { is_paused: true, ..known });
        writes.push(Write::new(key, Change::Set { value, expires_ms: None }));
    }
    writes
}

/// The ordering keys of the schedules whose ticks queue behind a call that has not ended.
pub(crate) fn schedule_orders(view: CallsView<'_>) -> impl Iterator<Item = String> {
    view.entries(&schedule_prefix(None)).filter_map(move |(_, entry)| {
        let last_call = <ScheduleState as Stored>::decode(&entry.value).ok()?.last_call.parse().ok()?;
        let (call, _) = view.read::<CallRecord>(&call_key(last_call)).ok()??;
        Some(call.order?.key)
    })
}
