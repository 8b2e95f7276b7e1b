//! Charges entries to other namespaces than their store's: the calls of all namespaces are in one store.
//!
//! Each entry keeps its charge, so the totals need no walk, and stay right when a later build charges differently. No
//! outcome depends on a charge.

use bytes::Bytes;
use onrush_table::{ReadError, catch_read_error};
use onrush_types::{Label, StoreName};

use crate::{
    Entry, EntryKey, Key, KeyReader, KeySpace,
    rows::{self, EntryRow},
};

/// What an entry counts against a namespace's share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Charge {
    /// The namespace that is charged.
    pub namespace: Label,
    /// The size of the entry, plus the size of dependent entries that have no charge of their own.
    pub bytes: u64,
    /// Decides whether and in which order the entry is evicted.
    pub kind: ChargeKind,
}

/// What may happen to an entry when its namespace is out of space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChargeKind {
    /// Never evicted on its own.
    Pinned,
    /// An idempotency key, which is kept until it expires.
    Key,
    /// Evicted, the oldest first.
    Result {
        /// The bytes of all entries that are deleted with it.
        frees: u64,
    },
    /// A dead letter, as builds before cluster version 10 have charged it. It counts as evictable, but is kept.
    DeadLetter {
        /// The bytes of all entries that are deleted with it.
        frees: u64,
    },
}

impl ChargeKind {
    /// `None` unless the entry may be evicted.
    pub(crate) const fn frees(self) -> Option<u64> {
        match self {
            Self::Result { frees } | Self::DeadLetter { frees } => Some(frees),
            Self::Pinned | Self::Key => None,
        }
    }
}

/// The rules by which the user of a group charges its entries. They are pure, and run on every replica.
#[derive(Debug, Clone, Copy)]
pub struct Accounting {
    /// The charge of an entry that names its namespace.
    pub direct: fn(&Key, &Bytes) -> Option<Charge>,
    /// The charge of an entry that depends on others, after all writes of its proposal. `None` for all other entries.
    pub dependent: fn(KeyReader<'_>, &Key) -> Option<Charge>,
}

/// The charges of one namespace, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Account {
    /// All entries.
    pub total: u64,
    /// Idempotency keys.
    pub keys: u64,
    /// Results and dead letters.
    pub evictable: u64,
}

impl Account {
    fn update(&mut self, charge: &Charge, operation: fn(u64, u64) -> u64) {
        self.total = operation(self.total, charge.bytes);
        self.keys = operation(self.keys, if charge.kind == ChargeKind::Key { charge.bytes } else { 0 });
        self.evictable = operation(self.evictable, charge.kind.frees().unwrap_or_default());
    }
}

/// A result or dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evictable {
    /// The key of its entry.
    pub key: Key,
    /// False for a result.
    pub is_dead_letter: bool,
    /// The bytes that its eviction frees.
    pub frees: u64,
}

impl<'a> KeyReader<'a> {
    /// The entries whose charge is not the one that the rules give now, with that charge. Reads all entries.
    pub fn outdated_charges(self) -> impl Iterator<Item = (EntryKey, Option<Charge>)> + use<'a> {
        self.0.entry_rows().filter_map(move |(key, row)| {
            let Accounting { direct, dependent } = self.accounting?;
            let charge = direct(&key.key, &row.entry.value).or_else(|| dependent(self, &key.key));
            (charge != row.charge).then_some((key, charge))
        })
    }

    /// The results of a namespace and then its dead letters, each with the oldest first.
    pub fn evictable(self, namespace: &Label) -> impl Iterator<Item = Evictable> + use<'a> {
        let index = self.0.table.scan(rows::evictable_of(namespace));
        index.map(move |(key, value)| self.check_decoded(rows::read_evictable(&key, &value)))
    }
}

impl KeySpace {
    /// Charges entries by these rules from now on. A state in memory stores no charges, so all its entries are charged.
    ///
    /// # Errors
    /// A read has failed. The state is changed in part, and must be dropped.
    pub fn set_accounting(&mut self, accounting: Accounting) -> Result<(), ReadError> {
        self.accounting = Some(accounting);
        if self.is_on_disk() {
            return Ok(());
        }
        self.clone().read(|before| {
            before.outdated_charges().for_each(|(key, charge)| self.replace_charge(&key.store, &key.key, charge));
        })
    }

    /// Replaces the charge of an entry, if it exists.
    ///
    /// # Errors
    /// A read has failed. The state is changed in part, and must be dropped.
    pub fn set_charge(&mut self, store: &StoreName, key: &Key, charge: Option<Charge>) -> Result<(), ReadError> {
        catch_read_error(|| self.replace_charge(store, key, charge))
    }

    pub(crate) fn replace_charge(&mut self, store: &StoreName, key: &Key, charge: Option<Charge>) {
        if let Some(row) = self.get_row(store, key) {
            self.insert_row(store, key, &EntryRow { charge, ..row });
        }
    }

    /// The namespaces with charges.
    pub fn accounts(&self) -> impl Iterator<Item = (&Label, Account)> {
        self.accounts.iter().map(|(namespace, account)| (namespace, *account))
    }

    pub(crate) fn add_charge(&mut self, row_key: &[u8], entry: &Entry, charge: &Charge) {
        match self.accounts.get_mut(&charge.namespace) {
            Some(account) => account,
            None => self.accounts.entry(charge.namespace.clone()).or_default(),
        }
        .update(charge, u64::saturating_add);

        if let Some(frees) = charge.kind.frees() {
            self.table.insert_absent(rows::evictable_key(charge, entry.revision, row_key), frees.to_be_bytes().into());
        }
    }

    pub(crate) fn remove_charge(&mut self, row_key: &[u8], entry: &Entry, charge: &Charge) {
        if let Some(account) = self.accounts.get_mut(&charge.namespace) {
            account.update(charge, u64::saturating_sub);
            if account.total == 0 {
                self.accounts.remove(&charge.namespace);
            }
        }

        if charge.kind.frees().is_some() {
            self.table.remove_present(&rows::evictable_key(charge, entry.revision, row_key));
        }
    }
}
