//! The state of one group of stores. Its maps are persistent: a copy costs a few pointers.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use onrush_types::{Label, RequestId, StoreName};

use crate::{Entry, Key, Outcome, Timeline};

/// What an entry costs beside its key and its value, in bytes.
const ENTRY_OVERHEAD: u64 = 64;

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

    /// The space that the entry takes from its namespace's quota.
    pub(crate) fn stored_bytes(&self, entry: &Entry) -> u64 {
        ENTRY_OVERHEAD + (self.key.as_str().len() + entry.value.len()) as u64
    }
}

/// What a store contains.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreUsage {
    /// The store.
    pub name: StoreName,
    /// Number of keys, including expired ones that are not deleted yet.
    pub keys: u64,
    /// Size of keys and values with their overhead.
    pub bytes: u64,
    /// Size of the content that the values name.
    pub content_bytes: u64,
}

/// What the entries of a store or of a namespace need.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Totals {
    keys: u64,
    bytes: u64,
    /// Saturating, since it consists of numbers from proposers.
    content_bytes: u64,
}

impl Totals {
    fn add(&mut self, size: u64, entry: &Entry) {
        self.keys += 1;
        self.bytes += size;
        self.content_bytes = self.content_bytes.saturating_add(entry.content_bytes);
    }

    /// Returns whether nothing is left.
    fn subtract(&mut self, size: u64, entry: &Entry) -> bool {
        self.keys -= 1;
        self.bytes -= size;
        self.content_bytes = self.content_bytes.saturating_sub(entry.content_bytes);
        self.keys == 0
    }
}

/// Adds an entry to the totals with this name. `OrdMap::entry` would clone the name and search twice.
fn add_to_totals<N: Ord + Clone>(all: &mut OrdMap<N, Totals>, name: &N, size: u64, entry: &Entry) {
    if let Some(totals) = all.get_mut(name) {
        totals.add(size, entry);
        return;
    }
    all.entry(name.clone()).or_default().add(size, entry);
}

/// A request whose outcome is remembered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RememberedRequest {
    /// Its id.
    pub request: RequestId,
    /// When it was applied, in milliseconds on a clock that only counts the time between proposals.
    pub at_ms: u64,
}

/// All stores of a group.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KeySpace {
    /// Incremented by each accepted proposal.
    pub revision: u64,
    /// The time of the last proposal, in milliseconds since 1970. Entries that expire by then no longer exist.
    pub time_ms: u64,
    /// None until a leader has stamped a proposal.
    pub timeline: Option<Timeline>,
    /// All entries, ordered by store and key.
    pub entries: OrdMap<EntryKey, Arc<Entry>>,
    /// The totals of each store.
    usage: OrdMap<StoreName, Totals>,
    /// The totals of each namespace.
    namespace_usage: OrdMap<Label, Totals>,
    /// Size of all entries.
    total_bytes: u64,
    /// The entries that expire, by time.
    pub(crate) expirations: OrdSet<(u64, EntryKey)>,
    /// First outcomes by request id.
    pub outcomes: OrdMap<RequestId, Outcome>,
    /// The remembered requests in the order of their arrival; the oldest is dropped first.
    pub request_order: Vector<RememberedRequest>,
}

impl KeySpace {
    /// A state with these entries and remembered requests.
    pub fn restore(
        revision: u64,
        time_ms: u64,
        entries: impl IntoIterator<Item = (EntryKey, Entry)>,
        requests: impl IntoIterator<Item = (RememberedRequest, Outcome)>,
    ) -> Self {
        let mut state = Self { revision, time_ms, ..Self::default() };
        for (mut key, entry) in entries {
            key.store = state.shared_name(&key.store);
            state.insert(key, entry);
        }
        for (request, outcome) in requests {
            state.outcomes.insert(request.request, outcome);
            state.request_order.push_back(request);
        }
        state
    }

    /// An entry that exists at this time.
    pub fn get(&self, key: &EntryKey, now_ms: u64) -> Option<&Arc<Entry>> {
        self.entries.get(key).filter(|entry| !entry.is_expired(now_ms))
    }

    /// The stores of a namespace, or of all.
    pub fn stores(&self, namespace: Option<&Label>) -> impl Iterator<Item = StoreUsage> {
        let is_wanted = move |name: &StoreName| namespace.is_none_or(|namespace| name.namespace == *namespace);
        let usage = self.usage.iter().filter(move |(name, _)| is_wanted(name));
        usage.map(|(name, Totals { keys, bytes, content_bytes })| StoreUsage {
            name: name.clone(),
            keys: *keys,
            bytes: *bytes,
            content_bytes: *content_bytes,
        })
    }

    /// The size of all entries of a namespace, or of all.
    pub fn stored_bytes(&self, namespace: Option<&Label>) -> u64 {
        match namespace {
            Some(namespace) => self.namespace_usage.get(namespace).map_or(0, |totals| totals.bytes),
            None => self.total_bytes,
        }
    }

    /// The size of the content that the entries of a namespace name.
    pub fn content_bytes(&self, namespace: &Label) -> u64 {
        self.namespace_usage.get(namespace).map_or(0, |totals| totals.content_bytes)
    }

    /// The namespaces that have entries.
    pub fn namespaces(&self) -> impl Iterator<Item = &Label> {
        self.namespace_usage.keys()
    }

    /// The copy of a store's name that all its entries share. That saves memory, and makes comparisons of keys quick.
    pub(crate) fn shared_name(&self, store: &StoreName) -> StoreName {
        self.usage.get_key_value(store).map_or(store, |(name, _)| name).clone()
    }

    /// Inserts or replaces an entry. Its key should have the [shared name](Self::shared_name) of its store.
    pub(crate) fn insert(&mut self, key: EntryKey, entry: Entry) {
        let entry = Arc::new(entry);
        if let Some(replaced) = self.entries.insert(key.clone(), Arc::clone(&entry)) {
            self.subtract(&key, &replaced);
        }
        let size = key.stored_bytes(&entry);
        add_to_totals(&mut self.usage, &key.store, size, &entry);
        add_to_totals(&mut self.namespace_usage, &key.store.namespace, size, &entry);
        self.total_bytes += size;
        if let Some(expires_ms) = entry.expires_ms {
            self.expirations.insert((expires_ms, key));
        }
    }

    /// Removes an entry; false if there is none.
    pub(crate) fn remove(&mut self, key: &EntryKey) -> bool {
        let Some(entry) = self.entries.remove(key) else { return false };
        self.subtract(key, &entry);
        true
    }

    /// Forgets the expiry and the size of an entry that is no longer there.
    fn subtract(&mut self, key: &EntryKey, entry: &Entry) {
        if let Some(expires_ms) = entry.expires_ms {
            self.expirations.remove(&(expires_ms, key.clone()));
        }
        let size = key.stored_bytes(entry);
        self.total_bytes -= size;
        if let Some(totals) = self.usage.get_mut(&key.store)
            && totals.subtract(size, entry)
        {
            self.usage.remove(&key.store);
        }
        if let Some(totals) = self.namespace_usage.get_mut(&key.store.namespace)
            && totals.subtract(size, entry)
        {
            self.namespace_usage.remove(&key.store.namespace);
        }
    }
}
