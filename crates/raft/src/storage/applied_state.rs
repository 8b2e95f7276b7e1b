//! A state machine with the index and membership that it has reached. Both are stored in the state's own table, so
//! that one write contains an entry's effects and its index.

use onrush_types::ClusterVersion;

use super::{
    disk::{Disk, RowChange, Table},
    error::StorageFault,
};
use crate::{
    ReadError, StateMachine,
    raft_types::{Entry, EntryPayload, LogId, StoredMembership},
    records::ProtobufRecord,
    state_machine::{APPLIED_KEY, MEMBERSHIP_KEY, RowBatch, RowFormat, StateRows},
    stored_format::{decode_stored, encode_stored},
};

/// Cheap to clone, like the state machine itself.
#[derive(Debug, Clone, Default)]
pub(crate) struct AppliedState<S> {
    pub(crate) machine: S,
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
}

/// The result of applying entries.
pub(crate) struct Transition<S: StateMachine> {
    pub(crate) state: AppliedState<S>,
    /// One list for each entry, with one outcome for each of its commands.
    pub(crate) outcomes: Vec<Vec<S::Outcome>>,
    /// The rows that differ from those of the previous state.
    pub(crate) changes: Vec<RowChange>,
}

impl<S: StateMachine> AppliedState<S> {
    /// Applies entries to a copy of this state.
    pub(crate) fn apply(&self, entries: &[Entry<S>]) -> Result<Transition<S>, ReadError> {
        let mut state = self.clone();
        let outcomes = entries.iter().map(|entry| state.apply_in_place(entry)).collect::<Result<_, _>>()?;
        let changes = state.changes_since(self);
        Ok(Transition { state, outcomes, changes })
    }

    /// Applies an entry, and returns the outcomes of its commands.
    pub(crate) fn apply_in_place(&mut self, entry: &Entry<S>) -> Result<Vec<S::Outcome>, ReadError> {
        self.applied = Some(entry.log_id);
        match &entry.payload {
            EntryPayload::Blank => Ok(Vec::new()),
            EntryPayload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                Ok(Vec::new())
            }
            EntryPayload::Normal(commands) => commands.iter().map(|command| self.machine.apply(command)).collect(),
        }
    }

    /// All rows of this state, after the deletion of those that were there.
    pub(crate) fn replace_all(&self) -> Vec<RowChange> {
        let mut changes = vec![RowChange::DeleteRange(Table::State, vec![0], vec![0xff])];
        changes.extend(self.changes_since(&Self::default()));
        changes
    }

    fn changes_since(&self, previous: &Self) -> Vec<RowChange> {
        let Some(format) = S::ROWS else { return Vec::new() };
        let mut rows = RowBatch::default();
        if let Some(applied) = &self.applied {
            rows.put(APPLIED_KEY.to_vec(), encode_stored(ClusterVersion::FIRST, &applied.to_message()));
        }
        if self.membership != previous.membership {
            rows.put(MEMBERSHIP_KEY.to_vec(), encode_stored(ClusterVersion::FIRST, &self.membership.to_message()));
        }
        (format.write_changes)(&self.machine, &previous.machine, &mut rows);
        rows.changes
    }

    /// Reads all rows.
    pub(crate) fn load(disk: &Disk, format: &RowFormat<S>) -> Result<Self, StorageFault> {
        Ok(Self {
            machine: (format.load)(&StateRows { disk })?,
            applied: read_row::<S, _>(disk, APPLIED_KEY, "LogId")?,
            membership: read_row::<S, _>(disk, MEMBERSHIP_KEY, "StoredMembership")?.unwrap_or_default(),
        })
    }
}

fn read_row<S: StateMachine, T>(disk: &Disk, key: &[u8], what: &'static str) -> Result<Option<T>, StorageFault>
where
    T: ProtobufRecord,
    T::Message: prost::Message + Default,
{
    let row = disk.rows.get(Table::State, key)?;
    row.map(|row| Ok(T::from_message(decode_stored::<S, T::Message>(what, &row)?)?)).transpose()
}
