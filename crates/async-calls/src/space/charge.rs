//! Which namespace a row counts against, and whether it may be deleted early.

use bytes::Bytes;
use onrush_kv::{Accounting, Charge, ChargeKind, Key, KeyReader, Write, stored_bytes};

use crate::{
    encoding::CallOwner,
    idempotency::FirstRequest,
    rows::{CallsView, call_key, calls_store, dead_letter_key, ended_key},
};

/// The size of a request row, excluding its URI, headers and body.
const REQUEST_ROW_BYTES: u64 = 128;

/// The size of an ordering row or a dead letter's index row.
const INDEX_ROW_BYTES: u64 = 150;

/// Charges the rows of calls and triggers.
pub const CALL_ACCOUNTING: Accounting = Accounting { direct: direct_charge, dependent: old_key_charge };

/// Another feature with rows in the store of calls, such as workflows.
pub trait RowEviction: Send + Sync {
    /// The writes that delete a result with all its rows; empty for the rows of other features. A long
    /// list is split into batches, so conditional writes must come first.
    fn eviction_writes(&self, state: KeyReader<'_>, key: &Key) -> Vec<Write>;

    /// Records that the [`eviction_writes`](Self::eviction_writes) of one row have taken effect.
    fn count_eviction(&self);
}

/// The charge of a call or trigger row that names its namespace. Requests and indexes are charged with their call.
fn direct_charge(key: &Key, value: &Bytes) -> Option<Charge> {
    let (prefix, rest) = key.as_str().split_once('/')?;
    let own = stored_bytes(key, value);
    let with_request = |call: &CallOwner| own + REQUEST_ROW_BYTES + call.request_bytes;

    let (namespace, bytes, kind) = match prefix {
        "c" => {
            let call = CallOwner::of_call(value)?;
            let bytes = with_request(&call) + if call.is_ordered { INDEX_ROW_BYTES } else { 0 };
            (call.namespace, bytes, ChargeKind::Pinned)
        }
        "e" => (CallOwner::of_ended_call(value)?.namespace, own, ChargeKind::Result { frees: own }),
        "x" => {
            let call = CallOwner::of_ended_call(value)?;
            let bytes = with_request(&call) + INDEX_ROW_BYTES;
            (call.namespace, bytes, ChargeKind::Pinned)
        }
        "k" => (FirstRequest::decode(value)?.namespace?, own, ChargeKind::Key),
        "w" | "v" | "g" | "h" | "p" | "n" | "l" | "u" => {
            (rest.split('/').next()?.parse().ok()?, own, ChargeKind::Pinned)
        }
        _ => return None,
    };
    Some(Charge { namespace, bytes, kind })
}

/// The charge of an idempotency key from cluster version 7. The namespace is known only while the key's call is stored.
fn old_key_charge(state: KeyReader<'_>, key: &Key) -> Option<Charge> {
    key.as_str().strip_prefix("k/")?;
    let view = CallsView { state, store: &calls_store(), now_ms: 0 };
    let value = view.entry(key)?.value;
    let id = FirstRequest::decode(&value).filter(|first| first.namespace.is_none())?.id;

    let charge_of = |row: Key| direct_charge(&row, &view.entry(&row)?.value);
    let call = [ended_key, call_key, dead_letter_key].into_iter().find_map(|row| charge_of(row(id)))?;
    Some(Charge { namespace: call.namespace, bytes: stored_bytes(key, &value), kind: ChargeKind::Key })
}
