//! What the entries of a group need, by store and by namespace. Kept in memory, so that no count reads an entry.

use std::sync::LazyLock;

use imbl::OrdMap;
use onrush_types::{ACME_NAMESPACE, Label, StoreName, USAGE_STORE};

use crate::{Entry, Key};

/// What an entry costs beside its key and its value, in bytes.
const ENTRY_OVERHEAD: u64 = 64;

/// The space that an entry takes from a quota.
pub fn stored_bytes(key: &Key, value: &[u8]) -> u64 {
    ENTRY_OVERHEAD + (key.as_str().len() + value.len()) as u64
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

pub(crate) static USAGE: LazyLock<StoreName> = LazyLock::new(usage_store);

/// The store with the usage of functions, which no client can name.
pub fn usage_store() -> StoreName {
    let label = |text: &str| text.parse().expect("a valid label");
    StoreName::new(label(ACME_NAMESPACE), label(USAGE_STORE))
}

/// What some entries need. Sums saturate, since they include numbers from proposers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Sizes {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
    pub(crate) content_bytes: u64,
}

impl Sizes {
    pub(crate) fn of(key: &Key, entry: &Entry) -> Self {
        Self { keys: 1, bytes: stored_bytes(key, &entry.value), content_bytes: entry.content_bytes }
    }

    fn update(&mut self, change: Self, operation: fn(u64, u64) -> u64) {
        self.keys = operation(self.keys, change.keys);
        self.bytes = operation(self.bytes, change.bytes);
        self.content_bytes = operation(self.content_bytes, change.content_bytes);
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Totals {
    pub(crate) stores: OrdMap<StoreName, Sizes>,
    pub(crate) namespaces: OrdMap<Label, Sizes>,
    pub(crate) all: Sizes,
}

impl Totals {
    pub(crate) fn stored_bytes(&self, namespace: Option<&Label>) -> u64 {
        match namespace {
            Some(namespace) => self.namespaces.get(namespace).map_or(0, |sizes| sizes.bytes),
            None => self.all.bytes,
        }
    }

    /// Without the usage rows, which count only against their own quota.
    pub(crate) fn quota_bytes(&self, namespace: Option<&Label>) -> u64 {
        let usage =
            self.stores.get(&*USAGE).filter(|_| namespace.is_none_or(|namespace| *namespace == USAGE.namespace));
        self.stored_bytes(namespace).saturating_sub(usage.map_or(0, |sizes| sizes.bytes))
    }

    pub(crate) fn content_bytes(&self, namespace: &Label) -> u64 {
        self.namespaces.get(namespace).map_or(0, |sizes| sizes.content_bytes)
    }

    pub(crate) fn add(&mut self, store: &StoreName, sizes: Sizes) {
        add_to(&mut self.stores, store, sizes);
        add_to(&mut self.namespaces, &store.namespace, sizes);
        self.all.update(sizes, u64::saturating_add);
    }

    pub(crate) fn subtract(&mut self, store: &StoreName, sizes: Sizes) {
        subtract_from(&mut self.stores, store, sizes);
        subtract_from(&mut self.namespaces, &store.namespace, sizes);
        self.all.update(sizes, u64::saturating_sub);
    }
}

/// `OrdMap::entry` would clone the name and search twice.
fn add_to<N: Ord + Clone>(all: &mut OrdMap<N, Sizes>, name: &N, sizes: Sizes) {
    match all.get_mut(name) {
        Some(total) => total.update(sizes, u64::saturating_add),
        None => drop(all.insert(name.clone(), sizes)),
    }
}

fn subtract_from<N: Ord + Clone>(all: &mut OrdMap<N, Sizes>, name: &N, sizes: Sizes) {
    let Some(total) = all.get_mut(name) else { return };
    total.update(sizes, u64::saturating_sub);
    if total.keys == 0 {
        all.remove(name);
    }
}
