//! A replicated counter: a small state machine for tests, and an example of the trait.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use onrush_types::ClusterVersion;

use crate::{FormatError, ReadError, RowBatch, RowFormat, StateMachine, StateRows, storage::StorageFault};

/// Adds to the counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addition {
    /// Identifies the request, so that a repeated one is counted once.
    pub request: u64,
    /// The number to add.
    pub amount: u64,
}

/// The state that readers see.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CounterView {
    /// The sum of all additions.
    pub total: u64,
    /// The total after each addition, by request.
    pub outcomes: BTreeMap<u64, u64>,
}

/// The state machine. An outcome is the total after the addition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Counter(Arc<CounterView>);

/// The version byte of a snapshot.
const SNAPSHOT_VERSION: u8 = ClusterVersion::FIRST.0;

impl Counter {
    /// One row for each request. The total is that of the largest outcome, since additions are never negative.
    fn load(rows: &StateRows<'_>) -> Result<Self, StorageFault> {
        let mut state = CounterView::default();
        rows.scan(|key, row| {
            let request = key.strip_prefix(b"r").and_then(read_number);
            let (Some(request), Some(total)) = (request, read_number(row)) else {
                return Err(StorageFault::damaged(format!("the counter has a row with the key {key:02x?}")));
            };
            state.outcomes.insert(request, total);
            state.total = state.total.max(total);
            Ok(())
        })?;
        Ok(Self(Arc::new(state)))
    }

    fn write_changes(&self, previous: &Self, rows: &mut RowBatch) {
        let is_new = |request: &&u64| !previous.0.outcomes.contains_key(request);
        for request in self.0.outcomes.keys().filter(is_new) {
            let key = [&b"r"[..], &request.to_be_bytes()].concat();
            rows.put(key, self.0.outcomes[request].to_be_bytes().to_vec());
        }
    }
}

impl StateMachine for Counter {
    type Command = Addition;
    type Outcome = u64;
    type View = CounterView;

    const NAME: &'static str = "counter";
    const NEWEST_VERSION: ClusterVersion = ClusterVersion::NEWEST;
    const ROWS: Option<RowFormat<Self>> = Some(RowFormat { load: Self::load, write_changes: Self::write_changes });

    fn apply(&mut self, addition: &Addition) -> Result<u64, ReadError> {
        if let Some(first) = self.0.outcomes.get(&addition.request) {
            return Ok(*first);
        }
        let state = Arc::make_mut(&mut self.0);
        state.total = state.total.saturating_add(addition.amount);
        state.outcomes.insert(addition.request, state.total);
        Ok(state.total)
    }

    fn view(&self) -> &Arc<CounterView> {
        &self.0
    }

    fn version(_view: &CounterView) -> ClusterVersion {
        ClusterVersion::FIRST
    }

    fn encode_snapshot(&self) -> Vec<u8> {
        let numbers = self.0.outcomes.iter().flat_map(|(request, total)| [*request, *total]);
        std::iter::once(SNAPSHOT_VERSION).chain(numbers.flat_map(u64::to_be_bytes)).collect()
    }

    fn decode_snapshot(bytes: &[u8]) -> Result<Self, FormatError> {
        let invalid = || FormatError::Field { what: "Counter", field: "outcomes" };
        let (version, numbers) = bytes.split_first().ok_or_else(invalid)?;
        if *version > Self::NEWEST_VERSION.0 {
            let found = u32::from(*version);
            return Err(FormatError::Newer { what: "Counter", found, known: u32::from(Self::NEWEST_VERSION.0) });
        }
        let outcome = |pair: &[u8]| Some((read_number(pair.get(..8)?)?, read_number(pair.get(8..)?)?));
        let outcomes = numbers.chunks(16).map(outcome).collect::<Option<BTreeMap<_, _>>>().ok_or_else(invalid)?;
        let total = outcomes.values().copied().max().unwrap_or_default();
        Ok(Self(Arc::new(CounterView { total, outcomes })))
    }

    fn required_version(_addition: &Addition) -> ClusterVersion {
        ClusterVersion::FIRST
    }

    fn encode_command(addition: &Addition) -> Vec<u8> {
        [addition.request.to_be_bytes(), addition.amount.to_be_bytes()].concat()
    }

    fn decode_command(bytes: Bytes) -> Result<Addition, FormatError> {
        let read = || Some((read_number(bytes.get(..8)?)?, read_number(bytes.get(8..)?)?));
        let (request, amount) = read().ok_or(FormatError::Field { what: "Addition", field: "amount" })?;
        Ok(Addition { request, amount })
    }

    fn encode_outcome(total: &u64) -> Vec<u8> {
        total.to_be_bytes().to_vec()
    }

    fn decode_outcome(bytes: Bytes) -> Result<u64, FormatError> {
        read_number(&bytes).ok_or(FormatError::Field { what: "Addition", field: "total" })
    }
}

fn read_number(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}
