//! Keeps each namespace within its share: deletes its oldest results and dead letters, and publishes its pressure.

use std::{collections::BTreeMap, sync::Arc};

use onrush_kv::{Change, KeySpace, Write};
use onrush_types::{Feature, Label};

use super::{
    Pressure, RowAccounting,
    admission::read_pressure,
    ledger::{Evictable, Ledger},
    log::SpaceLog,
    share::StoreSpace,
};
use crate::{
    CallQueue, metrics,
    rows::{CallsView, PRESSURES, pressure_key},
    upkeep::EarlyDeletion,
};

/// The leader's accounting state.
#[derive(Default)]
pub(crate) struct SpaceKeeper {
    /// `None` while the store is so small that no namespace can reach a limit.
    ledger: Option<Ledger>,
    log: SpaceLog,
}

/// A planned deletion of a result or dead letter.
struct Eviction<'a> {
    namespace: &'a Label,
    is_dead_letter: bool,
    /// `None` for a call.
    feature: Option<&'a dyn RowAccounting>,
}

impl SpaceKeeper {
    /// Enforces the shares in this state of the store. The next round retries failed writes.
    pub(crate) async fn enforce(&mut self, queue: &Arc<CallQueue>, state: &Arc<KeySpace>) {
        let stored = state.stored_bytes(None);
        let space = StoreSpace::new(&queue.config, stored);
        // Hysteresis, because rebuilding the ledger reads all rows.
        let threshold = space.tracking_threshold() / if self.ledger.is_some() { 2 } else { 1 };
        let mut ledger = self.ledger.take().filter(|_| stored >= threshold).unwrap_or_default();
        if stored >= threshold {
            ledger.update(state, queue).await;
        }

        let view = CallsView { state, store: &queue.store, now_ms: 0 };
        let usages: Vec<_> = ledger.accounts.values().map(|account| account.usage).collect();
        let share = space.share(&usages);
        *queue.fullest_share.lock() = usages.iter().map(|usage| usage.pinned_ratio(share)).fold(0.0, f64::max);
        let pressures = if queue.supports(Feature::FairCalls) {
            self.pressure_writes(view, &ledger, space, share)
        } else {
            Vec::new()
        };
        tokio::join!(queue.write_changes(pressures), self.evict(queue, view, &ledger, share));

        self.log.flush();
        self.ledger = (stored >= threshold).then_some(ledger);
    }

    /// The writes that bring the stored pressures up to date.
    fn pressure_writes(
        &mut self,
        view: CallsView<'_>,
        ledger: &Ledger,
        space: StoreSpace,
        share: u64,
    ) -> Vec<Vec<Write>> {
        let mut stored: BTreeMap<_, _> =
            view.entries(PRESSURES).filter_map(|(key, row)| read_pressure(key, row)).collect();

        let mut changed = Vec::new();
        for (namespace, account) in &ledger.accounts {
            let previous = stored.remove(namespace).unwrap_or_default();
            let pressure = space.pressure(account.usage, share, previous);
            if pressure > previous {
                self.log.events_of(namespace).pressure = pressure;
            }
            changed.extend((pressure != previous).then(|| pressure_write(namespace, pressure)));
        }

        changed.extend(stored.keys().map(|namespace| pressure_write(namespace, Pressure::None)));
        changed
    }

    async fn evict(&mut self, queue: &Arc<CallQueue>, view: CallsView<'_>, ledger: &Ledger, share: u64) {
        let mut evictions = Vec::new();
        let mut deletions = Vec::new();
        for (namespace, account) in &ledger.accounts {
            for evictable in account.excess(share) {
                let Some((deletion, feature)) = plan_deletion(queue, view, evictable) else { continue };
                evictions.push(Eviction { namespace, is_dead_letter: evictable.is_dead_letter, feature });
                deletions.push(deletion);
            }
        }

        let are_deleted = queue.delete_early(deletions).await;
        for (eviction, _) in evictions.into_iter().zip(are_deleted).filter(|(_, is_deleted)| *is_deleted) {
            let events = self.log.events_of(eviction.namespace);
            *(if eviction.is_dead_letter { &mut events.dead_letters } else { &mut events.results }) += 1;
            eviction.feature.map_or_else(metrics::count_evicted, RowAccounting::count_eviction);
        }
    }
}

impl CallQueue {
    /// The part of its share that the fullest namespace needs for unfinished calls and idempotency keys. 0 unless this
    /// node leads the calls, and while all namespaces are far from their limits.
    pub fn fullest_share(&self) -> f64 {
        *self.fullest_share.lock()
    }
}

/// The deletion of a row, with the feature that it belongs to.
fn plan_deletion<'a>(
    queue: &'a CallQueue,
    view: CallsView<'_>,
    evictable: &Evictable,
) -> Option<(EarlyDeletion, Option<&'a dyn RowAccounting>)> {
    if let Some(deletion) = EarlyDeletion::of_call(view, &evictable.key) {
        return Some((deletion, None));
    }
    queue.row_accountings().find_map(|feature| {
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
