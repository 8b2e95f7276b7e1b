//! Key-value stores: the interface that functions and operators use, the replicated state, and the pure rules that
//! change it.
//!
//! Knows: keys, conditions, counters, expiry, quotas.
//! Does not know: Raft, the disk. The rules read no clock: times are part of each proposal.
mod all_entries; // everything, page by page
mod apply; // how a proposal changes the state
mod entry; // keys and values
mod error;
#[cfg(any(test, feature = "test-util"))]
pub mod fake; // a store without consensus
mod interface; // the trait
mod key_space; // the state
mod memory_store; // stores of a single process
mod read; // lists of keys
mod replica; // the state as the leader of a group sees it
mod timeline; // how the time of a group advances, and what a step of it does
mod write; // proposals and their outcomes

pub use self::{
    all_entries::AllEntries,
    apply::exceeded_content_quota,
    entry::{Entry, InvalidKey, Key, MAX_KEY_BYTES},
    error::{Conflict, StoreError},
    interface::{Consistency, KeyValueStore},
    key_space::{EntryKey, KeySpace, RememberedRequest, StoreUsage},
    memory_store::MemoryStore,
    read::{KeyPage, KeyRange, MAX_PAGE_KEYS},
    replica::StoreReplica,
    timeline::{LeaderStamp, StampClock, Timeline},
    write::{Change, Condition, MAX_WRITES, Outcome, Proposal, Quota, Write, Written},
};
