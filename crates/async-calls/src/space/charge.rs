//! Which namespace a row counts against, and whether it may be deleted early.

use onrush_kv::{Entry, Key, KeySpace, Write};
use onrush_types::Label;

use crate::{
    encoding::CallOwner,
    idempotency::FirstRequest,
    rows::{CallsView, call_key, dead_letter_key, ended_key},
};

/// The store's per-row overhead, in addition to the key and the value.
const ROW_OVERHEAD: u64 = 64;

/// The size of a request row, excluding its URI, headers and body.
const REQUEST_ROW_BYTES: u64 = 128;

/// The size of an ordering row or a dead letter's index row.
const INDEX_ROW_BYTES: u64 = 150;

/// What a row counts against a namespace's share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowCharge {
    /// The namespace that is charged.
    pub namespace: Label,
    /// The size of the row, plus the size of dependent rows that have no charge of their own.
    pub bytes: u64,
    /// Decides whether and in which order the row is evicted.
    pub kind: RowKind,
}

/// What may happen to a row when its namespace is out of space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowKind {
    /// Never evicted on its own.
    Pinned,
    /// An idempotency key, which is kept until it expires.
    Key,
    /// Evicted first.
    Result {
        /// The bytes of all rows that are deleted with it.
        frees: u64,
    },
    /// Evicted once no result is left.
    DeadLetter {
        /// The bytes of all rows that are deleted with it.
        frees: u64,
    },
}

/// Another feature with rows in the store of calls, such as workflows.
pub trait RowAccounting: Send + Sync {
    /// The charge of a row of this state; `None` for the rows of other features.
    fn charge(&self, state: &KeySpace, key: &Key, entry: &Entry) -> Option<RowCharge>;

    /// The writes that delete a result or dead letter with all its rows; empty for the rows of other features. A long
    /// list is split into batches, so conditional writes must come first.
    fn eviction_writes(&self, state: &KeySpace, key: &Key) -> Vec<Write>;

    /// Records that the [`eviction_writes`](Self::eviction_writes) of one row have taken effect.
    fn count_eviction(&self);
}

/// The size of a row, as the store's quota counts it.
pub fn row_bytes(key: &Key, entry: &Entry) -> u64 {
    ROW_OVERHEAD + (key.as_str().len() + entry.value.len()) as u64
}

/// The charge of a call or trigger row that names its namespace. Requests and indexes are charged with their call.
pub(super) fn direct_charge(key: &Key, entry: &Entry) -> Option<RowCharge> {
    let (prefix, rest) = key.as_str().split_once('/')?;
    let own = row_bytes(key, entry);
    let with_request = |call: &CallOwner| own + REQUEST_ROW_BYTES + call.request_bytes;

    let (namespace, bytes, kind) = match prefix {
        "c" => {
            let call = CallOwner::of_call(&entry.value)?;
            let bytes = with_request(&call) + if call.is_ordered { INDEX_ROW_BYTES } else { 0 };
            (call.namespace, bytes, RowKind::Pinned)
        }
        "e" => (CallOwner::of_ended_call(&entry.value)?.namespace, own, RowKind::Result { frees: own }),
        "x" => {
            let call = CallOwner::of_ended_call(&entry.value)?;
            let bytes = with_request(&call) + INDEX_ROW_BYTES;
            (call.namespace, bytes, RowKind::DeadLetter { frees: bytes })
        }
        "k" => (FirstRequest::decode(&entry.value)?.namespace?, own, RowKind::Key),
        "w" | "v" | "g" | "h" | "p" | "n" | "l" | "u" => (rest.split('/').next()?.parse().ok()?, own, RowKind::Pinned),
        _ => return None,
    };
    Some(RowCharge { namespace, bytes, kind })
}

/// The charge of an idempotency key from cluster version 7. The namespace is known only while the key's call is stored.
pub(super) fn old_key_charge(view: CallsView<'_>, key: &Key, entry: &Entry) -> Option<RowCharge> {
    key.as_str().strip_prefix("k/")?;
    let id = FirstRequest::decode(&entry.value)?.id;
    let charge_of = |row: Key| direct_charge(&row, view.entry(&row)?);
    let call = [ended_key, call_key, dead_letter_key].into_iter().find_map(|row| charge_of(row(id)))?;
    Some(RowCharge { namespace: call.namespace, bytes: row_bytes(key, entry), kind: RowKind::Key })
}
