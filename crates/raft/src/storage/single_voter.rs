//! Reads the data of a stopped member, and turns it into a new group, of which the member is the only voter.

use std::{collections::BTreeSet, path::Path};

use onrush_types::{ClusterVersion, NodeId};

use super::{
    SnapshotFile, StorageConfig, StorageOpenError,
    applied_state::AppliedState,
    disk::{Disk, Durability, RowChange, Table},
    error::StorageFault,
    load::{read_log, read_state},
    log_chain,
    log_store::{COMMITTED_KEY, PURGED_KEY, VOTE_KEY, WrittenLog},
    rocksdb_disk::open_disk,
    rocksdb_table::TableAccess,
};
use crate::{
    StateMachine,
    raft_types::{EntryPayload, LeaderId, LogId, Membership, StoredMembership, Vote},
    records::ProtobufRecord as _,
    stored_format::encode_stored,
};

/// What a stopped member has of its group.
#[derive(Debug)]
pub struct StoredMember<S: StateMachine> {
    /// The state with the whole log applied.
    pub state: S,
    /// The last log entry: term, leader and index, in the order in which Raft compares them. None for an empty log.
    pub log_end: Option<[u64; 3]>,
    /// The voters and learners of the last membership in the log.
    pub members: BTreeSet<NodeId>,
    /// The last command, unless the log was cut after it.
    pub last_command: Option<S::Command>,
}

/// Reads a group's directory, and changes neither its log nor its state. Blocks on the disk. The directory must not be
/// open elsewhere.
///
/// # Errors
/// As for [`open`](super::open).
pub fn read_member<S: StateMachine>(dir: &Path, config: &StorageConfig) -> Result<StoredMember<S>, StorageOpenError> {
    read(&open_disk::<S>(dir, config, TableAccess::ReadOnly)?).map_err(|fault| fault.at(dir.to_owned()))
}

fn read<S: StateMachine>(disk: &Disk) -> Result<StoredMember<S>, StorageFault> {
    let written = read_log::<S>(disk)?;
    let state = apply_whole_log::<S>(disk, &written)?;

    let mut last_command = None;
    let first_index = written.purged.map_or(0, |id| id.index + 1);
    disk.rows.scan(Table::Log, &log_chain::row_key(first_index), &mut |key, row| {
        if let EntryPayload::Normal(commands) = log_chain::decode_row::<S>(key, row)?.entry.payload {
            last_command = commands.iter().last().cloned();
        }
        Ok(true)
    })?;

    let log_end = written.last.max(state.applied).map(|id| [id.leader_id.term, id.leader_id.node_id, id.index]);
    let members = state.membership.nodes().map(|(id, _)| NodeId(*id)).collect();
    Ok(StoredMember { state: state.machine, log_end, members, last_command })
}

/// Which of the last entries a majority had is no longer known. All acknowledged entries are among them.
fn apply_whole_log<S: StateMachine>(disk: &Disk, written: &WrittenLog) -> Result<AppliedState<S>, StorageFault> {
    let (mut state, _) = read_state::<S>(disk, written)?;
    if state.applied < written.purged {
        return Err(StorageFault::damaged(format!("the state of its {} ends before its log begins", S::NAME)));
    }

    let next_index = state.applied.map_or(0, |id| id.index + 1);
    disk.rows.scan(Table::Log, &log_chain::row_key(next_index), &mut |key, row| {
        let entry = log_chain::decode_row::<S>(key, row)?.entry;
        state.apply_in_place(&entry)?;
        Ok(true)
    })?;

    // A table opens without being read, and a damaged one must not be preferred to another member's.
    let is_intact = S::table(state.machine.view()).is_none()
        || state.machine.matches_table().map_err(|error| StorageFault::damaged(error.to_string()))?;
    if !is_intact {
        return Err(StorageFault::damaged("the rows of its table do not have their checksum"));
    }
    Ok(state)
}

/// Applies the rest of the log, lets `change` edit the state, and makes `node` the only voter. The new log begins
/// after everything that was agreed before. After an interruption, the whole operation can be repeated.
pub(super) fn reset<S: StateMachine>(
    disk: &Disk,
    node: NodeId,
    change: impl FnOnce(&mut S),
) -> Result<S, StorageFault> {
    let mut written = read_log::<S>(disk)?;
    let state = apply_whole_log::<S>(disk, &written)?;
    let last = written.last.max(state.applied);
    let mut machine = state.machine;
    change(&mut machine);

    let terms = [written.vote.map(|vote| vote.leader_id.term), last.map(|id| id.leader_id.term)];
    let term = terms.into_iter().flatten().max().unwrap_or(0) + 1;
    let id = LogId::new(LeaderId { term, node_id: node.0 }, last.map_or(0, |id| id.index) + 1);
    let membership =
        StoredMembership::new(Some(id), Membership::new_with_defaults(vec![BTreeSet::from([node.0])], None));
    let state = AppliedState { machine, applied: Some(id), membership };
    // A table that this replaces is deleted at the next start.
    SnapshotFile::copy_of(&state, disk)?.1.store(disk)?;

    let vote = Vote::new(term, node.0);
    let mut changes = state.replace_all();
    changes.extend([
        RowChange::DeleteRange(Table::Log, log_chain::row_key(0), log_chain::end_key()),
        RowChange::Put(Table::Meta, PURGED_KEY.to_vec(), encode_stored(ClusterVersion::FIRST, &id.to_message())),
        RowChange::Put(Table::Meta, VOTE_KEY.to_vec(), encode_stored(ClusterVersion::FIRST, &vote.to_message())),
        RowChange::Delete(Table::Meta, COMMITTED_KEY.to_vec()),
    ]);
    disk.rows.write(changes, Durability::Synced)?;
    written.vote = Some(vote);
    written.last = Some(id);
    disk.files.write_watermark(&written.next_watermark(), Durability::Synced)?;
    Ok(state.machine)
}
