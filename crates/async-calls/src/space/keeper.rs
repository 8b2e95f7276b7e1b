//! Keeps each namespace within its share: deletes its oldest results, and publishes its pressure.

use std::{collections::BTreeMap, sync::Arc};

use onrush_kv::{Account, Change, Evictable, KeyReader, KeySpace, ReadError, Write};
use onrush_types::Label;

use super::{
    Pressure, RowEviction,
    admission::read_pressure,
    log::SpaceLog,
    share::{StoreSpace, Usage},
};
use crate::{
    CallQueue, metrics,
    rows::{CallsView, PRESSURES, pressure_key},
    upkeep::EarlyDeletion,
};

/// Maximum number of results that one round evicts per namespace.
const MAX_EVICTED: usize = 4_000;

/// With this many results, a namespace has space to free, whatever else it holds.
const MAX_COUNTED: usize = 256;

/// What the leader keeps between rounds.
#[derive(Default)]
pub(crate) struct SpaceKeeper {
    log: SpaceLog,
}

/// A planned deletion of a result.
struct Eviction<'a> {
    namespace: Label,
    /// `None` for a call.
    feature: Option<&'a dyn RowEviction>,
}

impl SpaceKeeper {
    /// Enforces the shares in this state of the store. The next round retries failed writes.
    pub(crate) async fn enforce(&mut self, queue: &Arc<CallQueue>, state: &KeySpace) -> Result<(), ReadError> {
        let (space, share) = queue.divide_space(state);
        let (pressures, evictions) = state.read_in_place(|state| {
            let view = CallsView { state, store: &queue.store, now_ms: 0 };
            (self.pressure_writes(view, space, share), plan_evictions(queue, view, share))
        })?;
        tokio::join!(queue.write_changes(pressures), self.evict(queue, evictions));

        self.log.flush();
        Ok(())
    }

    /// The writes that bring the stored pressures up to date.
    fn pressure_writes(&mut self, view: CallsView<'_>, space: StoreSpace, share: u64) -> Vec<Vec<Write>> {
        let mut stored: BTreeMap<_, _> =
            view.entries(PRESSURES).filter_map(|(key, row)| read_pressure(&key, &row)).collect();

        let mut changed = Vec::new();
        for (namespace, account) in view.state.accounts() {
            let previous = stored.remove(namespace).unwrap_or_default();
            let pressure = space.pressure(find_usage(view.state, namespace, account, share), share, previous);
            if pressure > previous {
                self.log.events_of(namespace).pressure = pressure;
            }
            changed.extend((pressure != previous).then(|| pressure_write(namespace, pressure)));
        }

        changed.extend(stored.keys().map(|namespace| pressure_write(namespace, Pressure::None)));
        changed
    }

    async fn evict(&mut self, queue: &Arc<CallQueue>, planned: Vec<(Eviction<'_>, EarlyDeletion)>) {
        let (evictions, deletions): (Vec<_>, Vec<_>) = planned.into_iter().unzip();
        let are_deleted = queue.delete_early(deletions).await;
        for (eviction, _) in evictions.into_iter().zip(are_deleted).filter(|(_, is_deleted)| *is_deleted) {
            self.log.events_of(&eviction.namespace).results += 1;
            eviction.feature.map_or_else(metrics::count_evicted, RowEviction::count_eviction);
        }
    }
}

impl CallQueue {
    /// The part of its share that each namespace needs for all but results, in any replica.
    ///
    /// # Errors
    /// A read of the replica's table has failed.
    pub fn used_shares(&self, state: &KeySpace) -> Result<Vec<(Label, f64)>, ReadError> {
        let (_, share) = self.divide_space(state);
        state.read_in_place(|reader| {
            let used_share = |namespace, account| find_usage(reader, namespace, account, share).pinned_ratio(share);
            state.accounts().map(|(namespace, account)| (namespace.clone(), used_share(namespace, account))).collect()
        })
    }

    /// The space of the store, and the share of a namespace.
    fn divide_space(&self, state: &KeySpace) -> (StoreSpace, u64) {
        let space = StoreSpace::new(&self.config, state.stored_bytes(None), state.disk_bytes);
        let usages: Vec<_> = state.accounts().map(|(_, account)| Usage::from(account)).collect();
        (space, space.share(&usages))
    }
}

/// Builds before cluster version 10 have charged dead letters as evictable, and a row keeps its charge. They follow
/// the results in the index.
fn find_usage(state: KeyReader<'_>, namespace: &Label, account: Account, share: u64) -> Usage {
    let usage = Usage::from(account);
    if usage.evictable == 0 || usage.total < usage.allowance(share) / 8 * 7 {
        return usage;
    }
    let mut results = 0;
    for row in state.evictable(namespace).take(MAX_COUNTED) {
        if row.is_dead_letter {
            return Usage { evictable: results, ..usage };
        }
        results += row.frees;
    }
    usage
}

fn plan_evictions<'a>(queue: &'a CallQueue, view: CallsView<'_>, share: u64) -> Vec<(Eviction<'a>, EarlyDeletion)> {
    let mut planned = Vec::new();
    for (namespace, account) in view.state.accounts() {
        let usage = Usage::from(account);
        if usage.evictable == 0 || usage.total <= usage.allowance(share) {
            continue;
        }
        for evictable in find_excess(usage, share, view.state.evictable(namespace)) {
            let Some((deletion, feature)) = plan_deletion(queue, view, &evictable) else { continue };
            planned.push((Eviction { namespace: namespace.clone(), feature }, deletion));
        }
    }
    planned
}

/// The results to evict so that a namespace fits into its share.
fn find_excess(usage: Usage, share: u64, rows: impl Iterator<Item = Evictable>) -> Vec<Evictable> {
    let mut remaining = usage.total;
    let mut excess = Vec::new();
    for evictable in rows.take(MAX_EVICTED) {
        if remaining <= usage.allowance(share) || evictable.is_dead_letter {
            break;
        }
        remaining = remaining.saturating_sub(evictable.frees);
        excess.push(evictable);
    }
    excess
}

/// The deletion of a row, with the feature that it belongs to.
fn plan_deletion<'a>(
    queue: &'a CallQueue,
    view: CallsView<'_>,
    evictable: &Evictable,
) -> Option<(EarlyDeletion, Option<&'a dyn RowEviction>)> {
    if let Some(deletion) = EarlyDeletion::of_call(view, &evictable.key) {
        return Some((deletion, None));
    }
    queue.row_evictions().find_map(|feature| {
        let writes = feature.eviction_writes(view.state, &evictable.key);
        (!writes.is_empty()).then(|| (EarlyDeletion::of_rows(writes), Some(feature)))
    })
}

fn pressure_write(namespace: &Label, pressure: Pressure) -> Vec<Write> {
    let change = match pressure {
        Pressure::None => Change::Delete,
        pressure => Change::Set { value: pressure.name().into(), expires_ms: None },
    };
    vec![Write::new(pressure_key(namespace), change)]
}
