//! The stores of a group as the state machine of its Raft group, and as rows on disk: one for each entry and each
//! remembered request, and one for all single values.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use imbl::ordmap::DiffItem;
use onrush_kv::{Change, EntryKey, KeySpace, Outcome, Proposal, Write};
use onrush_proto::{
    catalog::{decode_stored, encode_stored},
    internal,
    stores::{
        KeySpaceHead, decode_key_space, encode_key_space, entry_row, read_entry_row, read_request_row, request_row,
    },
};
use onrush_raft::{FormatError, RowBatch, StateMachine, StateRows, storage::StorageFault};
use onrush_types::ClusterVersion;
use prost::Message;

/// The first version with key-value stores, and the format of their records.
pub(crate) const VERSION: ClusterVersion = ClusterVersion(7);

/// The most that a write adds to its key and its value when it is encoded.
const FIELDS_BYTES: usize = 64;

const HEAD: u8 = b'h';
const ENTRY: u8 = b'e';
const REQUEST: u8 = b'q';

/// The stores of a group. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct KeySpaceState {
    keys: Arc<KeySpace>,
    /// The numbers of the remembered requests' rows, in the order of their arrival.
    requests: Range<u64>,
}

impl KeySpaceState {
    pub(crate) fn new(keys: KeySpace) -> Self {
        let requests = 0..keys.request_order.len() as u64;
        Self { keys: Arc::new(keys), requests }
    }

    /// Requests are appended at the end and dropped at the front, so the row numbers show which ones are new.
    fn write_requests(&self, previous: &Self, rows: &mut RowBatch) {
        for number in previous.requests.start..self.requests.start.min(previous.requests.end) {
            rows.delete(request_key(number));
        }
        for number in previous.requests.end.max(self.requests.start)..self.requests.end {
            let index = usize::try_from(number - self.requests.start).ok();
            let request = index.and_then(|index| self.keys.request_order.get(index));
            let Some((request, outcome)) =
                request.and_then(|request| Some((request, self.keys.outcomes.get(&request.request)?)))
            else {
                continue;
            };
            rows.put(request_key(number), encode_stored(VERSION, &request_row(*request, outcome)));
        }
    }
}

impl StateMachine for KeySpaceState {
    type Command = Proposal;
    type Outcome = Outcome;
    type View = KeySpace;

    const NAME: &'static str = "stores";
    const NEWEST_VERSION: ClusterVersion = ClusterVersion::NEWEST;

    fn apply(&mut self, proposal: &Proposal) -> Outcome {
        let keys = Arc::make_mut(&mut self.keys);
        let remembered = keys.request_order.len();
        let added = usize::from(!keys.outcomes.contains_key(&proposal.request));
        let outcome = keys.apply(proposal);
        let dropped = (remembered + added).saturating_sub(keys.request_order.len());
        self.requests.end += added as u64;
        self.requests.start += dropped as u64;
        outcome
    }

    fn view(&self) -> &Arc<KeySpace> {
        &self.keys
    }

    fn version(_keys: &KeySpace) -> ClusterVersion {
        VERSION
    }

    fn load(rows: &StateRows<'_>) -> Result<Self, StorageFault> {
        let mut head = KeySpaceHead::default();
        let mut entries = Vec::new();
        let mut remembered = Vec::new();
        let mut requests: Option<Range<u64>> = None;
        rows.scan(|key, row| {
            match key.first().copied() {
                Some(HEAD) => head = decode_row("KeySpaceHead", row)?,
                Some(ENTRY) => {
                    let row: internal::EntryRow = decode_row("EntryRow", row)?;
                    entries.push(read_entry_row(row).map_err(to_raft_error)?);
                }
                Some(REQUEST) => {
                    let number = read_request_number(key)?;
                    let first = requests.as_ref().map_or(number, |range| range.start);
                    requests = Some(first..number + 1);
                    let row: internal::StoreRequestRow = decode_row("StoreRequestRow", row)?;
                    remembered.push(read_request_row(row).map_err(to_raft_error)?);
                }
                Some(_) | None => return Err(unknown_key(key)),
            }
            Ok(())
        })?;
        let requests = requests.unwrap_or_default();
        if requests.end - requests.start != remembered.len() as u64 {
            return Err(StorageFault::damaged("some remembered requests of the stores are missing"));
        }
        let keys = KeySpace::restore(head.revision, head.time_ms, entries, remembered);
        Ok(Self { keys: Arc::new(keys), requests })
    }

    fn write_changes(&self, previous: &Self, rows: &mut RowBatch) {
        let old = &previous.keys;
        let new = &self.keys;
        if (old.revision, old.time_ms) != (new.revision, new.time_ms) {
            let head = KeySpaceHead { revision: new.revision, time_ms: new.time_ms };
            rows.put(vec![HEAD], encode_stored(VERSION, &head));
        }
        for difference in old.entries.diff(&new.entries) {
            match difference {
                DiffItem::Add(key, entry) | DiffItem::Update { new: (key, entry), .. } => {
                    rows.put(entry_key(key), encode_stored(VERSION, &entry_row(key, entry)));
                }
                DiffItem::Remove(key, _) => rows.delete(entry_key(key)),
            }
        }
        self.write_requests(previous, rows);
    }

    fn encode_snapshot(&self) -> Vec<u8> {
        encode_key_space(VERSION, &self.keys)
    }

    fn decode_snapshot(bytes: &[u8]) -> Result<Self, FormatError> {
        decode_key_space(bytes).map(Self::new).map_err(to_raft_error)
    }

    fn required_version(_proposal: &Proposal) -> ClusterVersion {
        VERSION
    }

    fn encode_command(proposal: &Proposal) -> Vec<u8> {
        internal::StoreProposal::from(proposal).encode_to_vec()
    }

    fn decode_command(bytes: Bytes) -> Result<Proposal, FormatError> {
        decode::<internal::StoreProposal>("StoreProposal", bytes)?.try_into().map_err(to_raft_error)
    }

    /// A little more than the exact number, for which everything would have to be copied.
    fn encoded_len(proposal: &Proposal) -> usize {
        let size = |write: &Write| {
            let value = match &write.change {
                Change::Set { value, .. } | Change::SetReference { value, .. } => value.len(),
                Change::Add { .. } | Change::Delete => 0,
            };
            write.key.as_str().len() + value + FIELDS_BYTES
        };
        proposal.writes.iter().map(size).sum::<usize>() + 4 * FIELDS_BYTES
    }

    fn encode_outcome(outcome: &Outcome) -> Vec<u8> {
        internal::StoreOutcome::from(outcome).encode_to_vec()
    }

    fn decode_outcome(bytes: Bytes) -> Result<Outcome, FormatError> {
        decode::<internal::StoreOutcome>("StoreOutcome", bytes)?.try_into().map_err(to_raft_error)
    }
}

fn decode<M: Message + Default>(what: &'static str, bytes: Bytes) -> Result<M, FormatError> {
    M::decode(bytes).map_err(|error| FormatError::Malformed { what, why: error.to_string() })
}

fn decode_row<M: Message + Default>(what: &'static str, row: &[u8]) -> Result<M, StorageFault> {
    Ok(decode_stored(what, row).map_err(to_raft_error)?)
}

fn to_raft_error(error: onrush_proto::FormatError) -> FormatError {
    match error {
        onrush_proto::FormatError::Malformed { what, why } => FormatError::Malformed { what, why },
        onrush_proto::FormatError::Field { what, field } => FormatError::Field { what, field },
        onrush_proto::FormatError::Newer { what, found, known } => FormatError::Newer { what, found, known },
    }
}

fn unknown_key(key: &[u8]) -> StorageFault {
    StorageFault::damaged(format!("the stores have a row with the key {key:02x?}"))
}

/// Labels do not contain NUL, so each entry has a key of its own.
fn entry_key(key: &EntryKey) -> Vec<u8> {
    let EntryKey { store, key } = key;
    [&[ENTRY], store.namespace.as_str().as_bytes(), &[0], store.name.as_str().as_bytes(), &[0], key.as_str().as_bytes()]
        .concat()
}

fn request_key(number: u64) -> Vec<u8> {
    [&[REQUEST], &number.to_be_bytes()[..]].concat()
}

fn read_request_number(key: &[u8]) -> Result<u64, StorageFault> {
    let number = key.get(1..).and_then(|rest| Some(u64::from_be_bytes(rest.try_into().ok()?)));
    number.ok_or_else(|| unknown_key(key))
}

#[cfg(test)]
mod tests {
    use onrush_kv::{Condition, Key, MAX_KEY_BYTES, fake::proposal};
    use onrush_raft::storage::StorageConfig;
    use proptest::prelude::*;

    use super::*;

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
        state.apply(&proposal(1, vec![write("a", Some("1")), write("b", Some("2"))]));
        assert_eq!(KeySpaceState::decode_snapshot(&state.encode_snapshot()), Ok(state));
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
            let proposal = proposal(u64::MAX, writes);
            let exact = KeySpaceState::encode_command(&proposal).len();
            let estimate = KeySpaceState::encoded_len(&proposal);
            assert!(estimate >= exact && estimate < exact + 1_000, "{estimate} instead of {exact}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

        /// What is written change by change reads back as the whole state, also after requests were forgotten.
        #[test]
        fn the_rows_on_disk_are_the_state(
            steps in proptest::collection::vec((0..30_000_u64, "[a-c]", proptest::option::of("[x-z]{0,3}")), 1..20)
        ) {
            let dir = tempfile::tempdir().unwrap();
            let mut at_ms = 0;
            let mut expected = KeySpaceState::default();
            for (delay, key, value) in &steps {
                at_ms += delay;
                let change = |state: &mut KeySpaceState| {
                    state.apply(&proposal(at_ms, vec![write(key, value.as_deref())]));
                };
                expected = onrush_raft::storage::reset_to_single_voter(
                    dir.path(),
                    &StorageConfig::default(),
                    onrush_types::NodeId(1),
                    change,
                ).unwrap();
            }
            let read = |state: &mut KeySpaceState| assert_eq!(state.keys, expected.keys);
            onrush_raft::storage::reset_to_single_voter(
                dir.path(),
                &StorageConfig::default(),
                onrush_types::NodeId(1),
                read,
            ).unwrap();
        }
    }
}
