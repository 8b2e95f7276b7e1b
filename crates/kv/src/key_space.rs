//! The state of one group of stores: its entries in a [`Table`], and their totals. A copy costs a few pointers.

use imbl::{OrdMap, Vector};
use onrush_table::{ReadError, RowBytes, Table, catch_read_error};
use onrush_types::{Label, RequestId, StoreName};

use crate::{
    Account, Accounting, Entry, Key, KeyReader, Outcome, StoreUsage, Timeline,
    rows::{self, EntryRow},
    totals::{Sizes, Totals},
};

/// A key with its store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryKey {
    /// The store.
    pub store: StoreName,
    /// The key.
    pub key: Key,
}

impl EntryKey {
    /// A key of this store.
    pub fn new(store: &StoreName, key: &Key) -> Self {
        Self { store: store.clone(), key: key.clone() }
    }
}

/// A request whose outcome is remembered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RememberedRequest {
    /// Its id.
    pub request: RequestId,
    /// When it was applied, in milliseconds on a clock that only counts the time between proposals.
    pub at_ms: u64,
}

/// All stores of a group. [`read`](Self::read) gives access to the entries.
#[derive(Debug, Clone, Default)]
pub struct KeySpace {
    /// Incremented by each accepted proposal.
    pub revision: u64,
    /// The time of the last proposal, in milliseconds since 1970. Entries that expire by then no longer exist.
    pub time_ms: u64,
    /// None until a leader has stamped a proposal.
    pub timeline: Option<Timeline>,
    /// The size of the smallest voter's disk. 0 while the group is in memory, as it is before cluster version 9.
    pub disk_bytes: u64,
    /// The entries and their indexes. Its owner may move rows to the disk, and must not change them.
    pub table: Table,
    /// First outcomes by request id.
    pub outcomes: OrdMap<RequestId, Outcome>,
    /// The remembered requests in the order of their arrival; the oldest is dropped first.
    pub request_order: Vector<RememberedRequest>,
    pub(crate) totals: Totals,
    pub(crate) checksum: u64,
    /// The sum of the steps of the time since the group is on disk. Rows have the group's own time, without them.
    pub(crate) stepped_ms: i64,
    /// No entry expires before this, on the group's own clock. Saves a look at the index for most proposals.
    pub(crate) no_expiry_before_ms: u64,
    pub(crate) accounting: Option<Accounting>,
    pub(crate) accounts: OrdMap<Label, Account>,
}

/// Reads all entries. A state that cannot be read equals none.
impl PartialEq for KeySpace {
    fn eq(&self, other: &Self) -> bool {
        (self.revision, self.time_ms, self.timeline) == (other.revision, other.time_ms, other.timeline)
            && (&self.outcomes, &self.request_order) == (&other.outcomes, &other.request_order)
            && (self.disk_bytes, self.checksum, &self.totals) == (other.disk_bytes, other.checksum, &other.totals)
            && self.read(|own| own.entries().eq(KeyReader(other).entries())) == Ok(true)
    }
}

impl KeySpace {
    /// A state in memory with these entries and remembered requests.
    pub fn restore(
        revision: u64,
        time_ms: u64,
        entries: impl IntoIterator<Item = (EntryKey, Entry)>,
        requests: impl IntoIterator<Item = (RememberedRequest, Outcome)>,
    ) -> Self {
        let mut state = Self { revision, time_ms, ..Self::default() };
        for (EntryKey { store, key }, entry) in entries {
            state.insert_row(&store, &key, &state.to_row(&key, entry));
        }
        for (request, outcome) in requests {
            state.outcomes.insert(request.request, outcome);
            state.request_order.push_back(request);
        }
        state
    }

    /// Whether the entries are stored as a table, and not as a snapshot of the memory.
    pub const fn is_on_disk(&self) -> bool {
        self.disk_bytes > 0
    }

    /// The stores of a namespace, or of all.
    pub fn stores(&self, namespace: Option<&Label>) -> impl Iterator<Item = StoreUsage> {
        let is_wanted = move |name: &StoreName| namespace.is_none_or(|namespace| name.namespace == *namespace);
        let usage = self.totals.stores.iter().filter(move |(name, _)| is_wanted(name));
        usage.map(|(name, Sizes { keys, bytes, content_bytes })| StoreUsage {
            name: name.clone(),
            keys: *keys,
            bytes: *bytes,
            content_bytes: *content_bytes,
        })
    }

    /// The number of entries, including expired ones that are not deleted yet.
    pub const fn key_count(&self) -> u64 {
        self.totals.all.keys
    }

    /// A hash of all entries. Replicas that have applied the same log have the same one.
    pub const fn checksum(&self) -> u64 {
        self.checksum
    }

    /// The size of all entries of a namespace, or of all.
    pub fn stored_bytes(&self, namespace: Option<&Label>) -> u64 {
        self.totals.stored_bytes(namespace)
    }

    /// The part of [`Self::stored_bytes`] that counts against the quotas of tenants.
    pub fn quota_bytes(&self, namespace: Option<&Label>) -> u64 {
        self.totals.quota_bytes(namespace)
    }

    /// The size of the content that the entries of a namespace name.
    pub fn content_bytes(&self, namespace: &Label) -> u64 {
        self.totals.content_bytes(namespace)
    }

    /// The namespaces that have entries.
    pub fn namespaces(&self) -> impl Iterator<Item = &Label> {
        self.totals.namespaces.keys()
    }

    /// Inserts or replaces an entry, without a condition or a quota.
    ///
    /// # Errors
    /// A read has failed. The state is changed in part, and must be dropped.
    pub fn insert(&mut self, store: &StoreName, key: &Key, entry: Entry) -> Result<(), ReadError> {
        catch_read_error(|| self.insert_row(store, key, &self.to_row(key, entry))).map(drop)
    }

    /// Removes an entry, if it exists.
    ///
    /// # Errors
    /// A read has failed. The state is changed in part, and must be dropped.
    pub fn remove(&mut self, store: &StoreName, key: &Key) -> Result<(), ReadError> {
        catch_read_error(|| self.remove_row(store, key)).map(drop)
    }

    pub(crate) fn to_row(&self, key: &Key, mut entry: Entry) -> EntryRow {
        entry.expires_ms = entry.expires_ms.map(|expires_ms| self.to_own_time(expires_ms));
        let charge = self.accounting.and_then(|accounting| (accounting.direct)(key, &entry.value));
        EntryRow { entry, charge }
    }

    /// Returns the row that was there.
    pub(crate) fn remove_row(&mut self, store: &StoreName, key: &Key) -> Option<EntryRow> {
        let row_key = rows::entry_key(store, key);
        let removed = self.table.remove(&row_key)?;
        Some(self.subtract(store, key, &row_key, removed))
    }

    /// Returns the row that was there.
    pub(crate) fn insert_row(&mut self, store: &StoreName, key: &Key, row: &EntryRow) -> Option<EntryRow> {
        let row_key = rows::entry_key(store, key);
        let replaced = self.table.insert(row_key.clone(), row.encode());
        let replaced = replaced.map(|replaced| self.subtract(store, key, &row_key, replaced));

        let EntryRow { entry, charge } = row;
        self.totals.add(store, Sizes::of(key, entry));
        self.checksum = self.checksum.wrapping_add(rows::checksum(&row_key, entry));
        if let Some(expires_ms) = entry.expires_ms {
            self.table.insert_absent(rows::expiry_key(expires_ms, &row_key), RowBytes::default());
            self.no_expiry_before_ms = self.no_expiry_before_ms.min(expires_ms);
        }
        if let Some(charge) = charge {
            self.add_charge(&row_key, entry, charge);
        }
        replaced
    }

    /// Removes a row that is no longer there from the totals and the indexes, and returns it decoded.
    fn subtract(&mut self, store: &StoreName, key: &Key, row_key: &[u8], row: RowBytes) -> EntryRow {
        let EntryRow { entry, charge } = self.decode_row(row);
        self.totals.subtract(store, Sizes::of(key, &entry));
        self.checksum = self.checksum.wrapping_sub(rows::checksum(row_key, &entry));
        if let Some(expires_ms) = entry.expires_ms {
            self.table.remove_present(&rows::expiry_key(expires_ms, row_key));
        }
        if let Some(charge) = &charge {
            self.remove_charge(row_key, &entry, charge);
        }
        EntryRow { entry, charge }
    }

    pub(crate) fn decode_row(&self, row: RowBytes) -> EntryRow {
        self.check_decoded(EntryRow::decode(row))
    }

    /// A row that does not decode counts as a failed read.
    pub(crate) fn check_decoded<T>(&self, decoded: Option<T>) -> T {
        decoded.unwrap_or_else(|| self.table.fail("a row is malformed"))
    }
}

#[cfg(test)]
mod tests;
