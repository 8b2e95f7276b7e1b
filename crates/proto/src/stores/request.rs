//! Requests between nodes.

use std::time::Duration;

use onrush_kv::{Consistency, Entry, Key, KeyRange, Outcome, Proposal, StoreUsage};
use onrush_types::{Label, StoreName, to_millis};

use super::{invalid, read_entry, read_key, read_store, write_entry};
use crate::{
    FormatError,
    internal::{self, store_reply::Result as WireResult, store_request::Operation as WireOperation},
};

/// An operation on the stores of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreOperation {
    /// Reads keys.
    Get {
        /// The store.
        store: StoreName,
        /// The keys.
        keys: Vec<Key>,
    },
    /// Lists keys.
    List {
        /// The store.
        store: StoreName,
        /// Which keys.
        range: KeyRange,
    },
    /// Lists stores.
    Stores {
        /// The namespace; none for all.
        namespace: Option<Label>,
    },
    /// Writes. Repeating it is safe.
    Write(Proposal),
}

/// A request to a node with a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreRequest {
    /// The Raft group.
    pub group: u64,
    /// How long the sender waits.
    pub timeout: Duration,
    /// What reads promise.
    pub consistency: Consistency,
    /// The operation.
    pub operation: StoreOperation,
}

/// The reply to a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreReply {
    /// Entries that exist, and whether a list has further ones.
    Entries(Vec<(Key, Entry)>, bool),
    /// Stores.
    Stores(Vec<StoreUsage>),
    /// The outcome of a write.
    Outcome(Outcome),
}

impl From<&StoreRequest> for internal::StoreRequest {
    fn from(request: &StoreRequest) -> Self {
        let operation = match &request.operation {
            StoreOperation::Get { store, keys } => WireOperation::Get(internal::GetKeys {
                store: Some(store.into()),
                keys: keys.iter().map(ToString::to_string).collect(),
            }),
            StoreOperation::List { store, range } => WireOperation::List(internal::ListKeys {
                store: Some(store.into()),
                prefix: range.prefix.clone(),
                after: range.after.as_ref().map(ToString::to_string).unwrap_or_default(),
                limit: u32::try_from(range.limit).unwrap_or(u32::MAX),
            }),
            StoreOperation::Stores { namespace } => WireOperation::Stores(internal::ListStores {
                namespace: namespace.as_ref().map(ToString::to_string).unwrap_or_default(),
            }),
            StoreOperation::Write(proposal) => WireOperation::Write(proposal.into()),
        };
        Self {
            group: request.group,
            timeout_ms: to_millis(request.timeout),
            local: request.consistency == Consistency::Local,
            operation: Some(operation),
        }
    }
}

impl TryFrom<internal::StoreRequest> for StoreRequest {
    type Error = FormatError;

    fn try_from(wire: internal::StoreRequest) -> Result<Self, FormatError> {
        const WHAT: &str = "StoreRequest";
        let operation = match wire.operation.ok_or_else(|| invalid(WHAT, "operation"))? {
            WireOperation::Get(get) => StoreOperation::Get {
                store: read_store(WHAT, get.store)?,
                keys: get.keys.iter().map(|key| read_key(WHAT, key)).collect::<Result<_, _>>()?,
            },
            WireOperation::List(list) => StoreOperation::List {
                store: read_store(WHAT, list.store)?,
                range: KeyRange {
                    prefix: list.prefix,
                    after: (!list.after.is_empty()).then(|| read_key(WHAT, &list.after)).transpose()?,
                    limit: usize::try_from(list.limit).unwrap_or(usize::MAX),
                },
            },
            WireOperation::Stores(stores) => {
                let namespace = (!stores.namespace.is_empty()).then(|| stores.namespace.parse()).transpose();
                StoreOperation::Stores { namespace: namespace.map_err(|_| invalid(WHAT, "namespace"))? }
            }
            WireOperation::Write(proposal) => StoreOperation::Write(proposal.try_into()?),
        };
        Ok(Self {
            group: wire.group,
            timeout: Duration::from_millis(wire.timeout_ms),
            consistency: if wire.local { Consistency::Local } else { Consistency::Fresh },
            operation,
        })
    }
}

impl From<&StoreReply> for internal::StoreReply {
    fn from(reply: &StoreReply) -> Self {
        let result = match reply {
            StoreReply::Entries(entries, has_more) => WireResult::Entries(internal::KeyEntries {
                entries: entries.iter().map(|(key, entry)| write_entry(key, entry)).collect(),
                has_more: *has_more,
            }),
            StoreReply::Stores(stores) => {
                let usage = |store: &StoreUsage| internal::StoreUsage {
                    store: Some((&store.name).into()),
                    keys: store.keys,
                    bytes: store.bytes,
                    content_bytes: store.content_bytes,
                };
                WireResult::Stores(internal::StoreUsages { stores: stores.iter().map(usage).collect() })
            }
            StoreReply::Outcome(outcome) => WireResult::Outcome(outcome.into()),
        };
        Self { result: Some(result) }
    }
}

impl TryFrom<internal::StoreReply> for StoreReply {
    type Error = FormatError;

    fn try_from(wire: internal::StoreReply) -> Result<Self, FormatError> {
        const WHAT: &str = "StoreReply";
        Ok(match wire.result.ok_or_else(|| invalid(WHAT, "result"))? {
            WireResult::Entries(internal::KeyEntries { entries, has_more }) => {
                Self::Entries(entries.iter().map(read_entry).collect::<Result<_, _>>()?, has_more)
            }
            WireResult::Stores(stores) => {
                let usage = |usage: internal::StoreUsage| {
                    let internal::StoreUsage { store, keys, bytes, content_bytes } = usage;
                    Ok(StoreUsage { name: read_store(WHAT, store)?, keys, bytes, content_bytes })
                };
                Self::Stores(stores.stores.into_iter().map(usage).collect::<Result<_, FormatError>>()?)
            }
            WireResult::Outcome(outcome) => Self::Outcome(outcome.try_into()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_replies_read_back() {
        let key: Key = "a/b".parse().unwrap();
        let store = onrush_kv::fake::proposal(1, vec![]).store;
        let range = KeyRange { prefix: "a".to_owned(), after: Some(key.clone()), limit: 3 };
        for operation in [
            StoreOperation::Get { store: store.clone(), keys: vec![key.clone()] },
            StoreOperation::List { store: store.clone(), range },
            StoreOperation::Stores { namespace: Some(store.namespace.clone()) },
            StoreOperation::Write(onrush_kv::fake::proposal(1, vec![])),
        ] {
            let timeout = Duration::from_millis(5);
            let request = StoreRequest { group: 1, timeout, consistency: Consistency::Local, operation };
            assert_eq!(StoreRequest::try_from(internal::StoreRequest::from(&request)).as_ref(), Ok(&request));
        }
        let entry = Entry { value: "x".into(), revision: 4, expires_ms: None, content_bytes: 3 };
        for reply in [
            StoreReply::Entries(vec![(key, entry)], true),
            StoreReply::Stores(vec![StoreUsage { name: store, keys: 1, bytes: 70, content_bytes: 3 }]),
        ] {
            assert_eq!(StoreReply::try_from(internal::StoreReply::from(&reply)).as_ref(), Ok(&reply));
        }
    }
}
