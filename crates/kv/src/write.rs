//! Proposals: the only way to change the state.

use bytes::Bytes;
use onrush_types::{Code, RequestId, StoreName};

use crate::{Conflict, Key, LeaderStamp, Quota, StoreError};

/// Maximum number of writes in one proposal.
pub const MAX_WRITES: usize = 1_000;

/// What must hold for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Condition {
    /// Nothing.
    #[default]
    None,
    /// The key does not exist.
    Absent,
    /// The key exists and was last written by this revision.
    Revision(u64),
}

/// What happens to a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// Stores a value.
    Set {
        /// The value.
        value: Bytes,
        /// When it expires, in milliseconds since 1970.
        expires_ms: Option<u64>,
    },
    /// Stores a value that names content which is stored elsewhere, such as that of an object.
    SetReference {
        /// The value.
        value: Bytes,
        /// When it expires, in milliseconds since 1970.
        expires_ms: Option<u64>,
        /// The size of the content, which has a quota of its own.
        content_bytes: u64,
    },
    /// Adds to a counter. A missing one begins at 0; an existing one keeps its expiry.
    Add {
        /// What is added; may be negative.
        amount: i64,
        /// When a new counter expires, in milliseconds since 1970.
        expires_ms: Option<u64>,
    },
    /// Deletes the key, if it exists.
    Delete,
    /// Leaves the key as it is. If there is a bound, the key must be a counter within it; a missing one is 0.
    Check {
        /// The lowest value that is allowed.
        min: Option<i64>,
        /// The highest value that is allowed.
        max: Option<i64>,
    },
}

/// A change of one key, and its condition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    /// The key.
    pub key: Key,
    /// What must hold.
    pub condition: Condition,
    /// What happens then.
    pub change: Change,
}

impl Write {
    /// A change without a condition.
    pub fn new(key: Key, change: Change) -> Self {
        Self { key, condition: Condition::None, change }
    }

    /// Whether it changes nothing.
    pub const fn is_check(&self) -> bool {
        matches!(self.change, Change::Check { .. })
    }
}

/// Writes to one store that take effect together or not at all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proposal {
    /// Identifies the request, so that a repeated one takes effect once.
    pub request: RequestId,
    /// The proposer's time, in milliseconds since 1970. The expiry times of the writes are relative to it.
    pub at_ms: u64,
    /// Set by the leader from cluster version 8 on. Before the first stamp, a group has the latest `at_ms` as its time.
    pub stamp: Option<LeaderStamp>,
    /// The store.
    pub store: StoreName,
    /// The writes, in order.
    pub writes: Vec<Write>,
    /// Limits for the writes that need space.
    pub quota: Quota,
    /// The size of the smallest voter's disk, or 0 if it has not changed. The leader sets it from cluster version 9 on,
    /// and the first such proposal moves the group to the disk.
    pub disk_bytes: u64,
}

/// The result of writes that took effect.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Written {
    /// The revision of all changed entries.
    pub revision: u64,
    /// The new values of the counters that were changed, in order.
    pub counters: Vec<i64>,
}

/// The outcome of a proposal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// All writes took effect.
    Written(Written),
    /// A condition did not hold.
    Conflict(Conflict),
    /// The proposal violates a rule.
    Refused {
        /// The error code for clients.
        code: Code,
        /// What is wrong and what to do.
        message: String,
    },
}

impl Outcome {
    /// The outcome for the caller of a store.
    ///
    /// # Errors
    /// A condition did not hold, or the proposal violates a rule.
    pub fn into_result(self) -> Result<Written, StoreError> {
        match self {
            Self::Written(written) => Ok(written),
            Self::Conflict(conflict) => Err(conflict.into()),
            Self::Refused { code, message } => Err(StoreError::new(code, message)),
        }
    }
}
