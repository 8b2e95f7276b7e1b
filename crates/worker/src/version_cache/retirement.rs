//! When a version that a newer one has replaced gives up its processes, its memory and its files.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use onrush_catalog::Catalog;
use tokio::time::Instant;

use super::{CachedVersion, FunctionVersions, VersionCache};

/// How long a replaced version outlasts its last call. Gateways with an older catalog may still send some.
const MIN_IDLE_TIME: Duration = Duration::from_secs(5);

/// The same for a version that still gets calls by its number, long after it was replaced.
const MAX_IDLE_TIME: Duration = Duration::from_mins(5);

/// What was observed of a version since it was replaced.
pub(super) struct Retirement {
    replaced_at: Instant,
    called_at: Instant,
    /// The number of the use that was observed at `called_at`.
    last_used: u64,
    busy_at: Instant,
}

impl VersionCache {
    /// Tells each version whether it is replaced, and removes the replaced ones that are idle. A version is replaced
    /// once a newer one is ready on this node, unless an alias or a route names it.
    pub(crate) fn retire_replaced(&self, catalog: &Catalog) {
        let table = self.table.read();
        let earlier = table.values().flat_map(FunctionVersions::earlier_versions);
        let idle: Vec<_> = earlier.filter(|version| update_retirement(version, catalog)).cloned().collect();
        drop(table);
        for version in &idle {
            if let Some(function) = self.table.write().get_mut(&version.definition.function) {
                function.versions.retain(|other| !Arc::ptr_eq(other, version));
            }
        }
        self.evicted.add(idle, self.config.prepared_versions);
    }
}

impl FunctionVersions {
    fn earlier_versions(&self) -> impl Iterator<Item = &Arc<CachedVersion>> {
        self.versions.iter().filter(|version| version.definition.number < self.newest_ready)
    }
}

/// Returns whether the version has been idle for long enough to be removed.
fn update_retirement(version: &Arc<CachedVersion>, catalog: &Catalog) -> bool {
    let Some(prepared) = version.prepared() else { return false };
    let is_replaced = !catalog.names_version(&version.definition.function, version.definition.number);
    prepared.set_replaced(is_replaced);
    let mut retirement = version.retirement.lock();
    if !is_replaced {
        *retirement = None;
        return false;
    }

    let now = Instant::now();
    let last_used = version.last_used.load(Ordering::Relaxed);
    let seen = retirement.get_or_insert(Retirement { replaced_at: now, called_at: now, last_used, busy_at: now });
    if last_used != seen.last_used {
        (seen.called_at, seen.last_used, seen.busy_at) = (now, last_used, now);
    }
    // Calls that wait for a permit, and a start for an alias, refer to the version.
    if Arc::strong_count(version) > 1 || prepared.has_calls() {
        seen.busy_at = now;
    }
    // The longer new calls have kept coming, the likelier is another one.
    now - seen.busy_at >= (seen.called_at - seen.replaced_at).clamp(MIN_IDLE_TIME, MAX_IDLE_TIME)
}
