//! The stores of a group as the state machine of its Raft group. On disk they are a table, or before cluster version
//! 9 a snapshot, and the log behind that.

use std::sync::Arc;

use bytes::Bytes;
use onrush_kv::{Accounting, Change, KeySpace, Outcome, Proposal, ReadError, Write};
use onrush_proto::{
    internal,
    stores::{decode_key_space, encode_key_space},
};
use onrush_raft::{FormatError, RowFormat, StateMachine};
use onrush_table::Table;
use onrush_types::{ClusterVersion, Feature};
use prost::Message;

/// The format of records without stamps and tables, such as the parts of a backup.
pub(crate) const VERSION: ClusterVersion = ClusterVersion(7);

/// The most that a write adds to its key and its value when it is encoded.
const FIELDS_BYTES: usize = 64;

/// The stores of a group. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct KeySpaceState {
    keys: Arc<KeySpace>,
}

impl KeySpaceState {
    pub(crate) fn new(keys: KeySpace) -> Self {
        Self { keys: Arc::new(keys) }
    }

    pub(crate) fn set_accounting(&mut self, accounting: Accounting) -> Result<(), ReadError> {
        Arc::make_mut(&mut self.keys).set_accounting(accounting)
    }
}

impl StateMachine for KeySpaceState {
    type Command = Proposal;
    type Outcome = Outcome;
    type View = KeySpace;

    const NAME: &'static str = "stores";
    const NEWEST_VERSION: ClusterVersion = ClusterVersion::NEWEST;
    const ROWS: Option<RowFormat<Self>> = None;

    fn apply(&mut self, proposal: &Proposal) -> Result<Outcome, ReadError> {
        Arc::make_mut(&mut self.keys).apply(proposal)
    }

    fn view(&self) -> &Arc<KeySpace> {
        &self.keys
    }

    fn version(keys: &KeySpace) -> ClusterVersion {
        version_with(keys.timeline.is_some(), keys.is_on_disk())
    }

    fn table(keys: &KeySpace) -> Option<&Table> {
        keys.is_on_disk().then_some(&keys.table)
    }

    fn set_table(&mut self, table: Table) {
        Arc::make_mut(&mut self.keys).table = table;
    }

    fn matches_table(&self) -> Result<bool, ReadError> {
        self.keys.read(|reader| reader.matches_checksum())
    }

    fn estimated_bytes(keys: &KeySpace) -> u64 {
        keys.stored_bytes(None)
    }

    fn encode_snapshot(&self) -> Vec<u8> {
        encode_key_space(Self::version(&self.keys), &self.keys)
    }

    fn decode_snapshot(bytes: &[u8]) -> Result<Self, FormatError> {
        decode_key_space(bytes).map(Self::new)
    }

    fn required_version(proposal: &Proposal) -> ClusterVersion {
        if proposal.writes.iter().any(Write::is_check) {
            return Feature::KeyChecks.since();
        }
        version_with(proposal.stamp.is_some(), proposal.disk_bytes > 0)
    }

    fn encode_command(proposal: &Proposal) -> Vec<u8> {
        internal::StoreProposal::from(proposal).encode_to_vec()
    }

    fn decode_command(bytes: Bytes) -> Result<Proposal, FormatError> {
        decode::<internal::StoreProposal>("StoreProposal", bytes)?.try_into()
    }

    /// A little more than the exact number, for which everything would have to be copied. Includes a stamp.
    fn encoded_len(proposal: &Proposal) -> usize {
        let size = |write: &Write| {
            let value = match &write.change {
                Change::Set { value, .. } | Change::SetReference { value, .. } => value.len(),
                Change::Add { .. } | Change::Delete | Change::Check { .. } => 0,
            };
            write.key.as_str().len() + value + FIELDS_BYTES
        };
        proposal.writes.iter().map(size).sum::<usize>() + 5 * FIELDS_BYTES
    }

    fn encode_outcome(outcome: &Outcome) -> Vec<u8> {
        internal::StoreOutcome::from(outcome).encode_to_vec()
    }

    fn decode_outcome(bytes: Bytes) -> Result<Outcome, FormatError> {
        decode::<internal::StoreOutcome>("StoreOutcome", bytes)?.try_into()
    }
}

/// The format of a record.
const fn version_with(has_stamps: bool, has_table: bool) -> ClusterVersion {
    match (has_stamps, has_table) {
        (_, true) => ClusterVersion(9),
        (true, false) => ClusterVersion(8),
        (false, false) => VERSION,
    }
}

fn decode<M: Message + Default>(what: &'static str, bytes: Bytes) -> Result<M, FormatError> {
    M::decode(bytes).map_err(|error| FormatError::Malformed { what, why: error.to_string() })
}

#[cfg(test)]
mod table_tests;

#[cfg(test)]
mod tests {
    use onrush_kv::{Condition, Key, LeaderStamp, MAX_KEY_BYTES, fake::proposal};
    use onrush_raft::storage::{
        Storage, StorageConfig, StorageOpenError,
        memory_disk::{self, MemoryDisk},
    };

    use super::*;

    const STAMP: LeaderStamp =
        LeaderStamp { clock: u64::MAX, monotonic_ms: u64::MAX, now_ms: u64::MAX, is_confirmed: true };

    fn write(key: &str, value: Option<&str>) -> Write {
        let change = match value {
            Some(value) => Change::Set { value: value.to_owned().into(), expires_ms: None },
            None => Change::Delete,
        };
        Write::new(key.parse().unwrap(), change)
    }

    #[test]
    fn a_snapshot_reads_back() {
        let mut state = KeySpaceState::default();
        state.apply(&proposal(1, vec![write("a", Some("1")), write("b", Some("2"))])).unwrap();
        assert_eq!(KeySpaceState::decode_snapshot(&state.encode_snapshot()), Ok(state));
    }

    #[test]
    fn only_stamps_need_version_8_and_only_tables_version_9() {
        let mut state = KeySpaceState::default();
        for (stamp, disk_bytes, version) in [(None, 0, 7), (Some(STAMP), 0, 8), (Some(STAMP), 1, 9)] {
            let proposal = Proposal { stamp, disk_bytes, ..proposal(1, vec![write("a", Some("1"))]) };
            state.apply(&proposal).unwrap();
            assert_eq!(KeySpaceState::required_version(&proposal), ClusterVersion(version));
            assert_eq!(state.encode_snapshot()[0], version);
        }
    }

    #[test]
    fn the_estimated_size_of_a_proposal_is_enough() {
        let reference =
            Change::SetReference { value: vec![7; 300].into(), expires_ms: Some(u64::MAX), content_bytes: u64::MAX };
        let changes = [reference, Change::Add { amount: i64::MIN, expires_ms: Some(u64::MAX) }, Change::Delete];
        let key: Key = "k".repeat(MAX_KEY_BYTES).parse().unwrap();
        let write = |change| Write { condition: Condition::Revision(u64::MAX), ..Write::new(key.clone(), change) };
        let writes: Vec<_> = changes.map(write).into();
        for writes in [Vec::new(), writes] {
            let label = || "n".repeat(63).parse().unwrap();
            let store = onrush_types::StoreName::new(label(), label());
            let proposal = Proposal { stamp: Some(STAMP), store, ..proposal(u64::MAX, writes) };
            let exact = KeySpaceState::encode_command(&proposal).len();
            let estimate = KeySpaceState::encoded_len(&proposal);
            assert!(estimate >= exact && estimate < exact + 1_000, "{estimate} instead of {exact}");
        }
    }

    fn open(disk: &MemoryDisk) -> Result<Storage<KeySpaceState>, StorageOpenError> {
        memory_disk::open(disk, &StorageConfig::default())
    }

    /// A disk with a key in its snapshot, one in the log behind that, and no log before.
    fn disk_with_snapshot() -> (MemoryDisk, Arc<KeySpace>) {
        let disk = MemoryDisk::new();
        let mut storage = open(&disk).unwrap();
        storage.commit(1, vec![proposal(1, vec![write("a", Some("1"))])]);
        disk.put_snapshot(storage.encode_snapshot());
        storage.purge_applied();
        storage.commit(1, vec![proposal(2, vec![write("b", Some("2"))])]);
        let keys = Arc::clone(&storage.view.borrow());
        (disk, keys)
    }

    #[test]
    fn the_state_on_disk_is_the_snapshot_and_the_log_behind_it() {
        let (disk, keys) = disk_with_snapshot();
        disk.cut_power();
        let mut storage = open(&disk).unwrap();
        assert_eq!(storage.view.borrow().key_count(), 1);
        storage.apply_log();
        assert_eq!(*storage.view.borrow(), keys);
    }

    #[test]
    fn a_damaged_snapshot_is_refused_once_the_log_lacks_its_entries() {
        let (disk, _) = disk_with_snapshot();
        disk.put_snapshot(Bytes::from_static(b"damaged"));
        let error = open(&disk).unwrap_err().to_string();
        assert!(error.contains("the snapshot of its stores") && error.contains("onrush node remove"), "{error}");

        let disk = MemoryDisk::new();
        open(&disk).unwrap().commit(1, vec![proposal(1, vec![write("a", Some("1"))])]);
        disk.put_snapshot(Bytes::from_static(b"damaged"));
        let mut storage = open(&disk).unwrap();
        storage.apply_log();
        assert_eq!(storage.view.borrow().key_count(), 1, "from the complete log");
    }
}
