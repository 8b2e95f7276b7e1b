//! Key-value stores: the interface that functions and operators use, the replicated state, and the pure rules that
//! change it.
//!
//! Knows: keys, conditions, counters, expiry, quotas.
//! Does not know: Raft, how rows reach the disk. The rules read no clock: times are part of each proposal.
mod accounting; // charges entries to other namespaces than their store's
mod all_entries; // everything, page by page
mod apply; // how a proposal changes the state
mod entry; // keys and values
mod error;
mod expiry; // the index of entries that expire
#[cfg(any(test, feature = "test-util"))]
pub mod fake; // a store without consensus
mod interface; // the trait
mod key_space; // the state
mod memory_store; // stores of a single process
mod quota;
mod read; // by key, by prefix, in pages
mod reader; // makes a failed read an error
mod replica; // the state as the leader of a group sees it
mod rows; // entries and indexes as rows of a table
mod summary; // what is stored beside the rows
mod timeline; // how the time of a group advances, and what a step of it does
mod totals; // sizes by store and namespace
mod write; // proposals and their outcomes

pub use onrush_table::ReadError;

pub use self::{
    accounting::{Account, Accounting, Charge, ChargeKind, Evictable},
    all_entries::AllEntries,
    apply::exceeded_content_quota,
    entry::{Entry, InvalidKey, Key, MAX_KEY_BYTES},
    error::{Conflict, StoreError},
    interface::{Consistency, KeyValueStore},
    key_space::{EntryKey, KeySpace, RememberedRequest},
    memory_store::MemoryStore,
    quota::Quota,
    read::{KeyPage, KeyRange, MAX_PAGE_KEYS},
    reader::KeyReader,
    replica::StoreReplica,
    summary::TableSummary,
    timeline::{LeaderStamp, StampClock, Timeline},
    totals::{StoreUsage, stored_bytes, usage_store},
    write::{Change, Condition, MAX_WRITES, Outcome, Proposal, Write, Written},
};
