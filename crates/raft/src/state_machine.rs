//! The state machine that a group replicates.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use onrush_types::ClusterVersion;

use crate::{
    FormatError, ReadError,
    storage::{Disk, RowChange, StorageFault, Table},
};

/// A state, and the rules by which commands change it.
///
/// A group applies commands to a clone and publishes it once its rows are written, so that a failed write leaves the
/// published state as it was. Cloning must therefore be cheap: use persistent data structures or `Arc`s.
pub trait StateMachine: Clone + Default + fmt::Debug + Send + Sync + 'static {
    /// A change that can be proposed.
    type Command: Clone + fmt::Debug + PartialEq + Send + Sync + 'static;
    /// The reply to a command. A violated rule is an outcome as well.
    type Outcome: Clone + fmt::Debug + PartialEq + Send + Sync + 'static;
    /// What readers see of the state.
    type View: Send + Sync + 'static;

    /// Names the state in messages, the column family of its rows, and the type of its directory. It is stored, so it
    /// must never change.
    const NAME: &'static str;

    /// The newest version of stored records and messages that this build reads. It reads all older ones as well.
    const NEWEST_VERSION: ClusterVersion;

    /// How the effects of each entry are written as rows. With `None`, the state on disk is its last snapshot, and a
    /// start applies the log behind that again: commands cost less, and a start takes longer.
    const ROWS: Option<RowFormat<Self>>;

    /// Applies a command. Must be total and deterministic: no panics, no clock, no randomness, no hash map's order.
    ///
    /// A command whose fate is unknown is proposed again, so a repeated command must return its first outcome and have
    /// no further effect.
    ///
    /// # Errors
    /// A read of its [`table`](Self::table) has failed. The group drops this state, and stops.
    fn apply(&mut self, command: &Self::Command) -> Result<Self::Outcome, ReadError>;

    /// The current view. A new one is published when it is another allocation than the previous one.
    fn view(&self) -> &Arc<Self::View>;

    /// The version that each member must support while the group has this state.
    fn version(view: &Self::View) -> ClusterVersion;

    /// About the size that a snapshot would have now. It is asked often; 0 if it is not known cheaply.
    fn estimated_bytes(_view: &Self::View) -> u64 {
        0
    }

    /// The rows of a state that outgrows memory; `None` while its snapshots contain it all. The group flushes the table
    /// and sends its rows to other members. A state that has a table must keep it.
    fn table(_view: &Self::View) -> Option<&onrush_table::Table> {
        None
    }

    /// Replaces the [`table`](Self::table) by one with the same rows, or gives a decoded snapshot its rows.
    fn set_table(&mut self, _table: onrush_table::Table) {}

    /// Whether a table from another member has the rows that the rest of the state describes. May read them all.
    ///
    /// # Errors
    /// A read has failed.
    fn matches_table(&self) -> Result<bool, ReadError> {
        Ok(true)
    }

    /// The state without its table, in bytes that name their version. Equal states must have equal bytes.
    fn encode_snapshot(&self) -> Vec<u8>;

    /// Reads what [`encode_snapshot`](Self::encode_snapshot) has written.
    ///
    /// # Errors
    /// Bytes that it never writes, or those of a newer build.
    fn decode_snapshot(bytes: &[u8]) -> Result<Self, FormatError>;

    /// The lowest version that supports the command with all its fields.
    fn required_version(command: &Self::Command) -> ClusterVersion;

    /// The command as it is stored in the log and sent to other members.
    fn encode_command(command: &Self::Command) -> Vec<u8>;

    /// Reads what [`encode_command`](Self::encode_command) has written. Commands are decoded before they are appended,
    /// so that no command makes [`apply`](Self::apply) fail.
    ///
    /// # Errors
    /// Bytes that it never writes.
    fn decode_command(bytes: Bytes) -> Result<Self::Command, FormatError>;

    /// The number of bytes of an encoded command.
    fn encoded_len(command: &Self::Command) -> usize {
        Self::encode_command(command).len()
    }

    /// The outcome as it is sent to the member that has forwarded the command.
    fn encode_outcome(outcome: &Self::Outcome) -> Vec<u8>;

    /// Reads what [`encode_outcome`](Self::encode_outcome) has written.
    ///
    /// # Errors
    /// Bytes that it never writes.
    fn decode_outcome(bytes: Bytes) -> Result<Self::Outcome, FormatError>;
}

/// How a state is stored as rows.
#[derive(Debug)]
pub struct RowFormat<S> {
    /// Reads what `write_changes` has written. Fails with a row that is never written, or with the disk's error.
    pub load: fn(&StateRows<'_>) -> Result<S, StorageFault>,
    /// Writes what has changed in `state` since `previous`, which is the default state where all rows are to be
    /// written. The changes are one atomic write, together with the index of the last applied entry.
    pub write_changes: fn(state: &S, previous: &S, rows: &mut RowBatch),
}

/// The key of the row with the last applied log id.
pub(crate) const APPLIED_KEY: &[u8] = b"a";
/// The key of the row with the membership.
pub(crate) const MEMBERSHIP_KEY: &[u8] = b"m";

/// Changes of a state's rows. The keys `a` and `m` are the group's own; others begin with a byte from 1 to 0xfe.
#[derive(Debug, Default)]
pub struct RowBatch {
    pub(crate) changes: Vec<RowChange>,
}

impl RowBatch {
    /// Inserts or replaces a row.
    pub fn put(&mut self, key: Vec<u8>, row: Vec<u8>) {
        self.changes.push(RowChange::Put(Table::State, key, row));
    }

    /// Deletes a row, if it exists.
    pub fn delete(&mut self, key: Vec<u8>) {
        self.changes.push(RowChange::Delete(Table::State, key));
    }
}

/// A state's rows on disk.
#[derive(Debug)]
pub struct StateRows<'a> {
    pub(crate) disk: &'a Disk,
}

impl StateRows<'_> {
    /// Passes each key with its row to `visit`, in the order of the keys.
    ///
    /// # Errors
    /// The disk's error, or the first one that `visit` returns.
    pub fn scan(&self, mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), StorageFault>) -> Result<(), StorageFault> {
        self.disk.rows.scan(Table::State, &[], &mut |key, row| {
            if key != APPLIED_KEY && key != MEMBERSHIP_KEY {
                visit(key, row)?;
            }
            Ok(true)
        })
    }
}
