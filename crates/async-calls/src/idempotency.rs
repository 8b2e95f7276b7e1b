//! Idempotency keys: a row maps each key to the first call or run that used it, until the row expires.
//!
//! From cluster version 8, the value is compact and names the namespace that it counts against: the byte 2, the id (16
//! bytes), a prefix of the request's digest (8 bytes), and the namespace. Earlier versions store a [`KnownRequest`].

use std::time::Duration;

use bytes::Bytes;
use onrush_kv::{Change, Condition, Consistency, Key, StoreError, Write};
use onrush_types::{Code, CodedError, Digest, FunctionName, InvocationId, Label, to_millis};
use uuid::Uuid;

use crate::{
    CallQueue,
    accept::{hash_text, to_coded_error},
    encoding::{KnownRequest, Stored as _, unreadable},
    rows::idempotency_key,
};

const COMPACT_VERSION: u8 = 2;

/// Enough to detect a client that reuses a key for a different request.
const DIGEST_BYTES: usize = 8;

/// An idempotency key, hashed and scoped to one function or workflow.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdempotencyKey {
    row: Key,
    /// The row that all callers shared below cluster version 10. `None` for the ids of events, which have no caller.
    shared_row: Option<Key>,
    namespace: Label,
    keep: Duration,
}

impl IdempotencyKey {
    /// `parts` must include the name of the function or workflow. The key expires after `keep`.
    pub fn new(namespace: &Label, parts: &[&str], keep: Duration) -> Self {
        Self { row: idempotency_key(&hash_text(parts)), shared_row: None, namespace: namespace.clone(), keep }
    }

    /// The key of a call of this function.
    pub(crate) fn of_call(function: &FunctionName, key: &str, keep: Duration) -> Self {
        Self::new(&function.namespace, &["idempotency", &function.to_string(), key], keep)
    }

    /// Separates the key from the same key of other callers.
    #[must_use]
    pub fn of_caller(self, caller: &str) -> Self {
        let row = idempotency_key(&hash_text(&["caller", self.row.as_str(), caller]));
        Self { row, shared_row: Some(self.row), ..self }
    }

    /// Whether a conflict on this row means that the key is in use.
    pub fn has_row(&self, row: &Key) -> bool {
        self.row == *row || self.shared_row.as_ref() == Some(row)
    }

    /// The row with which cluster version 9 said that the caller behind the shared row has a row of its own.
    fn owned_row(&self) -> Option<Key> {
        self.shared_row.as_ref().map(|shared| idempotency_key(&hash_text(&["owned", shared.as_str()])))
    }
}

/// The decoded row of an idempotency key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FirstRequest {
    pub(crate) id: InvocationId,
    /// The digest of the request, or a prefix of it.
    digest: Bytes,
    /// Unknown in rows of cluster version 7.
    pub(crate) namespace: Option<Label>,
}

impl FirstRequest {
    pub(crate) fn decode(value: &Bytes) -> Option<Self> {
        let Some(compact) = value.strip_prefix(&[COMPACT_VERSION]) else {
            let known = KnownRequest::decode(value).ok()?;
            return Some(Self { id: known.id()?, digest: known.digest, namespace: None });
        };
        let (id, rest) = compact.split_first_chunk::<16>()?;
        let (digest, namespace) = rest.split_at_checked(DIGEST_BYTES)?;
        let namespace = std::str::from_utf8(namespace).ok()?.parse().ok()?;
        Some(Self {
            id: InvocationId(Uuid::from_bytes(*id)),
            digest: value.slice_ref(digest),
            namespace: Some(namespace),
        })
    }
}

impl CallQueue {
    /// The writes that map a key to this id and request. They conflict if the key is in use.
    pub fn claim_key(&self, key: &IdempotencyKey, id: InvocationId, request: &Digest) -> Vec<Write> {
        let digest = &request.0[..DIGEST_BYTES];
        let value =
            [&[COMPACT_VERSION][..], id.0.as_bytes(), digest, key.namespace.as_str().as_bytes()].concat().into();
        let expires_ms = Some(self.deps.clock.now_ms().saturating_add(to_millis(key.keep)));
        let set = Change::Set { value, expires_ms };
        let if_absent = |row: &Key, change| Write { key: row.clone(), condition: Condition::Absent, change };

        // A request must not run again if an earlier build has accepted it. Deleting an absent row only checks the
        // condition.
        let shared = key.shared_row.iter().map(|shared| if_absent(shared, Change::Delete));
        [if_absent(&key.row, set)].into_iter().chain(shared).collect()
    }

    /// Whether the key's caller has itself used it. A shared row does not say whose request it stands for.
    pub(crate) async fn was_used_by_caller(&self, key: IdempotencyKey) -> bool {
        matches!(self.read_key(&IdempotencyKey { shared_row: None, ..key }).await, Ok(Some(_)))
    }

    /// Returns the id of the first call or run with this key.
    ///
    /// # Errors
    /// `conflict` if the key was used for a different request, or by another caller below cluster version 10.
    pub async fn find_first(&self, key: &IdempotencyKey, request: &Digest) -> Result<InvocationId, CodedError> {
        let gone = || CodedError { code: Code::Unavailable, why: "the idempotency key expired just now".to_owned() };
        let first = self.read_key(key).await.map_err(to_coded_error)?.ok_or_else(gone)?;
        if !request.0.starts_with(&first.digest) || self.is_of_other_caller(key).await.map_err(to_coded_error)? {
            let why = "idempotency-key: another request was sent with this key, or the same one with other \
                       credentials or cookies; use a new key for each request";
            return Err(CodedError { code: Code::Conflict, why: why.to_owned() });
        }
        Ok(first.id)
    }

    async fn is_of_other_caller(&self, key: &IdempotencyKey) -> Result<bool, StoreError> {
        let Some(owned) = key.owned_row() else { return Ok(false) };
        let found = self.deps.keys.get(&self.store, &[key.row.clone(), owned], Consistency::Fresh).await?;
        Ok(matches!(found.as_slice(), [None, Some(_)]))
    }

    pub(crate) async fn read_key(&self, key: &IdempotencyKey) -> Result<Option<FirstRequest>, StoreError> {
        let rows: Vec<_> = [&key.row].into_iter().chain(&key.shared_row).cloned().collect();
        let found = self.deps.keys.get(&self.store, &rows, Consistency::Fresh).await?;
        let entry = found.into_iter().flatten().next();
        entry.map(|entry| FirstRequest::decode(&entry.value).ok_or_else(unreadable)).transpose()
    }
}

#[cfg(test)]
mod tests;
