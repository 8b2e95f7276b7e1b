//! For tests: the invariants between the rows of all calls, which ensure that no call is lost.

use std::collections::{BTreeMap, BTreeSet};

use onrush_kv::KeySpace;
use onrush_types::InvocationId;

use crate::{
    encoding::Stored as _,
    flow::FlowKey,
    record::CallRecord,
    rows::{
        CallsView, KEY_COUNTS, calls_store, count_key, dead_letter_key, ended_key, key_count_key, request_key,
        running_key, waiting_key,
    },
};

/// Checks that each call is running or can be found when it is due, that no call is both live and ended, and that the
/// counters are correct.
///
/// # Errors
/// Describes the first violated invariant.
pub fn check_rows(state: &KeySpace) -> Result<(), String> {
    let store = calls_store();
    let view = CallsView { state: state.reader(), store: &store, now_ms: 0 };
    let mut calls = Vec::new();
    for (key, entry) in view.entries("c/") {
        let id: Option<InvocationId> = key.as_str().get(2..).and_then(|id| id.parse().ok());
        let id = id.ok_or_else(|| format!("{key} has no id"))?;
        calls.push((id, CallRecord::decode(&entry.value).map_err(|error| format!("call {id}: {error}"))?));
    }

    let found_orders = find_orders(view, &calls);
    let mut totals: BTreeMap<String, i64> = BTreeMap::new();
    for (id, call) in &calls {
        *totals.entry(count_key(&call.function).to_string()).or_default() += 1;
        if let Some(key) = call.policy.flow.as_ref().and_then(FlowKey::of_client) {
            *totals.entry(key_count_key(&call.function, key).to_string()).or_default() += 1;
        }

        if view.is_held(*id) {
            continue;
        }

        let runs = view.has(&running_key(*id));
        if runs != call.lease.is_some() {
            return Err(format!("call {id} has another state than its rows: {call:?}"));
        }
        let is_found = match &call.order {
            Some(order) => found_orders.contains(&order.key),
            None => runs || view.has(&waiting_key(*id, call, call.due_ms)),
        };
        if !is_found {
            return Err(format!("call {id} is lost: it neither runs nor waits: {call:?}"));
        }

        if !view.has(&request_key(*id)) || view.has(&ended_key(*id)) || view.has(&dead_letter_key(*id)) {
            return Err(format!("call {id} has lost its request, or has ended and goes on"));
        }
    }

    for (key, entry) in view.entries("n/").chain(view.entries(KEY_COUNTS)) {
        let expected = totals.get(key.as_str()).copied().unwrap_or_default();
        if entry.as_counter() != Some(expected) {
            return Err(format!("{key} is {:?} with {expected} calls", entry.value));
        }
    }
    Ok(())
}

/// The ordering keys that have a running or held call, or a waiting row.
fn find_orders(view: CallsView<'_>, calls: &[(InvocationId, CallRecord)]) -> BTreeSet<String> {
    let running = calls.iter().filter(|(id, call)| call.lease.is_some() || view.is_held(*id));
    let running = running.filter_map(|(_, call)| Some(call.order.as_ref()?.key.clone()));
    let waiting = view.entries("w/").filter_map(|(_, entry)| String::from_utf8(entry.value.to_vec()).ok());
    running.chain(waiting).collect()
}
