//! Each change of a call as one atomic batch of writes. Pure.
//!
//! Other features add these writes to their own batches: a schedule accepts its call together with the time of its next
//! tick, and a workflow starts its next step together with the end of the previous step.
//!
//! Changes of a started call are conditional on the revision that the caller has read, so only the current attempt can
//! end a call.

use bytes::Bytes;
use onrush_kv::{Change, Condition, Key, Write};
use onrush_types::{FunctionName, InvocationId};

use crate::{
    encoding::Stored,
    flow::FlowKey,
    record::{CallRecord, EndedCall, IMMEDIATELY, Lease, StoredRequest},
    rows::{
        QueueName, call_key, count_key, dead_letter_index, dead_letter_key, ended_key, key_count_key, order_key,
        request_key, running_key, size_key, waiting_key,
    },
};

/// How long records are kept, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// Applies to finished and cancelled calls.
    pub results_ms: u64,
    /// Applies to dead letters and their requests.
    pub dead_letters_ms: u64,
}

/// A call that can be accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreparedCall {
    /// Must be new: the batch conflicts if an unfinished call has this id.
    pub id: InvocationId,
    /// The initial record, without a lease.
    pub call: CallRecord,
    /// Stored in its own row, which attempts do not rewrite.
    pub request: StoredRequest,
    /// The writes that claim its idempotency key.
    pub(crate) key_claim: Vec<Write>,
}

impl PreparedCall {
    /// A call without an idempotency key.
    pub const fn new(id: InvocationId, call: CallRecord, request: StoredRequest) -> Self {
        Self { id, call, request, key_claim: Vec::new() }
    }
}

fn set(key: Key, value: Bytes, expires_ms: Option<u64>) -> Write {
    Write::new(key, Change::Set { value, expires_ms })
}

fn delete(key: Key) -> Write {
    Write::new(key, Change::Delete)
}

fn only_at(revision: u64, write: Write) -> Write {
    Write { condition: Condition::Revision(revision), ..write }
}

fn only_if_absent(write: Write) -> Write {
    Write { condition: Condition::Absent, ..write }
}

/// The row through which the leader finds a call when it is due.
pub(crate) fn waiting_row(id: InvocationId, call: &CallRecord, due_ms: u64) -> Write {
    set(waiting_key(id, call, due_ms), order_value(call), None)
}

fn order_value(call: &CallRecord) -> Bytes {
    call.order.as_ref().map(|order| order.key.clone().into()).unwrap_or_default()
}

/// Adds calls to the totals of their function, their namespace and their key, or subtracts them.
fn count(call: &CallRecord, calls: i64) -> impl Iterator<Item = Write> {
    let bytes = i64::try_from(call.bytes).unwrap_or(i64::MAX);
    let add = |key, amount| Write::new(key, Change::Add { amount, expires_ms: None });
    let client_key = call.policy.flow.as_ref().and_then(FlowKey::of_client);
    let of_key = client_key.map(|key| add(key_count_key(&call.function, key), calls));
    let of_namespace = add(size_key(&call.function.namespace), calls.saturating_mul(bytes));
    [add(count_key(&call.function), calls), of_namespace].into_iter().chain(of_key)
}

/// Accepts a call. The first two counters in the write's result are the function's unfinished calls and the namespace's
/// bytes in unfinished calls.
pub fn accept_writes(new: &PreparedCall, retention: &Retention) -> Vec<Write> {
    let PreparedCall { id, call, request, key_claim } = new;
    let keep_until_ms = call.expires_ms().saturating_add(retention.dead_letters_ms);
    let mut writes = vec![
        only_if_absent(set(call_key(*id), call.encode(), None)),
        set(request_key(*id), request.encode(), Some(keep_until_ms)),
        waiting_row(*id, call, call.due_ms),
    ];
    if let Some(order) = &call.order {
        writes.push(set(order_key(&order.key, order.ticket), id.to_string().into(), None));
    }
    writes.extend(key_claim.clone());
    writes.extend(count(call, 1));
    writes
}

/// Starts an attempt. `call` already has its lease and attempt number; `found_by` is the waiting row that led to it.
pub(crate) fn start_writes(id: InvocationId, call: &CallRecord, revision: u64, found_by: Key) -> Vec<Write> {
    let mut writes = vec![
        only_at(revision, set(call_key(id), call.encode(), None)),
        set(running_key(id), Bytes::new(), None),
        delete(waiting_key(id, call, call.due_ms)),
    ];
    if call.order.is_some() {
        writes.push(delete(found_by));
    }
    writes
}

/// Records the process that has taken over the attempt started at `revision`. The call keeps its revision, so that
/// process can end it before or after this write.
pub(crate) fn hand_over_writes(id: InvocationId, holder: Lease, revision: u64) -> Vec<Write> {
    vec![only_at(revision, set(running_key(id), holder.encode(), None))]
}

/// Adds a second waiting row for a call.
pub(crate) fn reminder_writes(id: InvocationId, call: &CallRecord, due_ms: u64) -> Vec<Write> {
    vec![waiting_row(id, call, due_ms)]
}

/// Deletes an outdated row, unless it has been written again since this revision.
pub(crate) fn delete_unchanged_row(row: Key, revision: u64) -> Vec<Write> {
    vec![only_at(revision, delete(row))]
}

/// Deletes a row unconditionally.
pub(crate) fn delete_row(row: Key) -> Vec<Write> {
    vec![delete(row)]
}

/// Reschedules a waiting call. `call` already has its new due time; `row` is its current waiting row.
pub(crate) fn postpone_writes(id: InvocationId, call: &CallRecord, revision: u64, row: Key) -> Vec<Write> {
    vec![only_at(revision, set(call_key(id), call.encode(), None)), delete(row), waiting_row(id, call, call.due_ms)]
}

/// Ends an attempt and queues the call for a retry. `call` already has its new due time.
pub(crate) fn repeat_writes(id: InvocationId, call: &CallRecord, revision: u64) -> Vec<Write> {
    vec![
        only_at(revision, set(call_key(id), call.encode(), None)),
        delete(running_key(id)),
        waiting_row(id, call, call.due_ms),
    ]
}

/// Ends a call that was last written at `revision`, and wakes the next call with the same ordering key.
pub fn end_writes(id: InvocationId, ended: &EndedCall, revision: u64, retention: &Retention) -> Vec<Write> {
    let EndedCall { call, end, ended_ms, .. } = ended;
    let mut writes = vec![
        only_at(revision, delete(call_key(id))),
        delete(running_key(id)),
        delete(waiting_key(id, call, call.due_ms)),
    ];

    if end.is_dead_letter() {
        let expires_ms = Some(ended_ms.saturating_add(retention.dead_letters_ms));
        writes.push(set(dead_letter_key(id), ended.encode(), expires_ms));
        writes.push(set(dead_letter_index(&call.function, id), Bytes::new(), expires_ms));
    } else {
        writes.push(set(ended_key(id), ended.encode(), Some(ended_ms.saturating_add(retention.results_ms))));
        writes.push(delete(request_key(id)));
    }

    if let Some(order) = &call.order {
        writes.push(delete(order_key(&order.key, order.ticket)));
        // Outside of this call's flow, whose limits say nothing about the next call.
        writes.push(set(QueueName::of(call).row(IMMEDIATELY, id), order_value(call), None));
    }

    writes.extend(count(call, -1));
    writes
}

/// Turns a dead letter that was last written at `revision` back into a waiting call.
pub(crate) fn redrive_writes(letter: &PreparedCall, revision: u64, retention: &Retention) -> Vec<Write> {
    let mut writes = vec![
        only_at(revision, delete(dead_letter_key(letter.id))),
        delete(dead_letter_index(&letter.call.function, letter.id)),
    ];
    writes.extend(accept_writes(letter, retention));
    writes
}

/// Deletes a dead letter with its index row and its request.
pub(crate) fn purge_writes(id: InvocationId, function: &FunctionName) -> Vec<Write> {
    [dead_letter_key(id), dead_letter_index(function, id), request_key(id)].map(delete).into()
}

#[cfg(test)]
mod tests;
