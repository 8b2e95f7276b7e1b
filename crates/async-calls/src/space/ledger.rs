//! The usage of each namespace, in the leader's memory. States share their unchanged rows, so an update costs only as
//! much as the rows that have changed.

use std::{collections::BTreeMap, sync::Arc};

use imbl::ordmap::DiffItem;
use onrush_kv::{Entry, Key, KeySpace};
use onrush_types::Label;
use tokio::task::coop::consume_budget;

use super::{
    charge::{RowCharge, RowKind, direct_charge, old_key_charge},
    share::Usage,
};
use crate::{CallQueue, rows::CallsView};

/// Maximum number of results and dead letters that one round evicts per namespace.
const MAX_EVICTED: usize = 4_000;

/// A result or dead letter. Sorts in eviction order: results before dead letters, then oldest first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Evictable {
    pub(super) is_dead_letter: bool,
    /// Orders by age without relying on clocks.
    pub(super) revision: u64,
    pub(super) key: Key,
}

/// The rows of one namespace.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) usage: Usage,
    /// Maps each evictable row to the bytes that its eviction frees.
    evictable: BTreeMap<Evictable, u64>,
}

/// The accounts of all namespaces in one state.
#[derive(Default)]
pub(super) struct Ledger {
    state: Arc<KeySpace>,
    pub(super) accounts: BTreeMap<Label, Account>,
    /// Charges that depend on another row, which may be deleted first.
    indirect: BTreeMap<Key, RowCharge>,
}

impl Ledger {
    /// Accounts for all changes up to this state. The first update reads all rows, and yields to other tasks meanwhile.
    pub(super) async fn update(&mut self, state: &Arc<KeySpace>, queue: &CallQueue) {
        let previous = std::mem::replace(&mut self.state, Arc::clone(state));
        let view = CallsView { state, store: &queue.store, now_ms: 0 };
        for change in previous.entries.diff(&state.entries) {
            match change {
                DiffItem::Add(key, entry) => self.add(view, queue, &key.key, entry),
                DiffItem::Remove(key, entry) => self.remove(&key.key, entry),
                DiffItem::Update { old: (key, old), new: (_, new) } => {
                    self.remove(&key.key, old);
                    self.add(view, queue, &key.key, new);
                }
            }
            consume_budget().await;
        }
        self.accounts.retain(|_, account| account.usage.total > 0);
    }

    fn add(&mut self, view: CallsView<'_>, queue: &CallQueue, key: &Key, entry: &Entry) {
        let charge = direct_charge(key, entry).or_else(|| {
            let of_feature = || queue.row_accountings().find_map(|feature| feature.charge(view.state, key, entry));
            let charge = old_key_charge(view, key, entry).or_else(of_feature)?;
            self.indirect.insert(key.clone(), charge.clone());
            Some(charge)
        });
        let Some(RowCharge { namespace, bytes, kind }) = charge else { return };

        let account = self.accounts.entry(namespace).or_default();
        account.usage.total += bytes;
        account.usage.keys += if kind == RowKind::Key { bytes } else { 0 };
        if let Some((evictable, frees)) = as_evictable(key, entry, kind) {
            account.usage.evictable += frees;
            account.evictable.insert(evictable, frees);
        }
    }

    fn remove(&mut self, key: &Key, entry: &Entry) {
        let charge = direct_charge(key, entry).or_else(|| self.indirect.remove(key));
        let Some(RowCharge { namespace, bytes, kind }) = charge else { return };
        let Some(account) = self.accounts.get_mut(&namespace) else { return };

        account.usage.total -= bytes;
        account.usage.keys -= if kind == RowKind::Key { bytes } else { 0 };
        if let Some((evictable, frees)) = as_evictable(key, entry, kind) {
            account.usage.evictable -= frees;
            account.evictable.remove(&evictable);
        }
    }
}

impl Account {
    /// The rows to evict so that the namespace fits into its share.
    pub(super) fn excess(&self, share: u64) -> Vec<&Evictable> {
        let allowance = self.usage.allowance(share);
        let mut target = allowance;
        let mut remaining = self.usage.total;
        let mut excess = Vec::new();

        for (evictable, frees) in self.evictable.iter().take(MAX_EVICTED) {
            if remaining <= target {
                break;
            }
            if evictable.is_dead_letter {
                // Leaves headroom for results. Otherwise each new result would be evicted before its client reads it.
                target = allowance - allowance / 16;
            }
            remaining = remaining.saturating_sub(*frees);
            excess.push(evictable);
        }
        excess
    }
}

fn as_evictable(key: &Key, entry: &Entry, kind: RowKind) -> Option<(Evictable, u64)> {
    let (is_dead_letter, frees) = match kind {
        RowKind::Result { frees } => (false, frees),
        RowKind::DeadLetter { frees } => (true, frees),
        RowKind::Pinned | RowKind::Key => return None,
    };
    Some((Evictable { is_dead_letter, revision: entry.revision, key: key.clone() }, frees))
}
