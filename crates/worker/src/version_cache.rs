//! The versions of functions that this node knows or has prepared, bounded in number (LRU).

use std::{
    collections::HashMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use onrush_catalog::{ArtifactStore, Catalog, Function, FunctionVersion};
use onrush_runtime::{Runtime, Usage};
use onrush_seams::WallClock;
use onrush_stats::StartFailure;
use onrush_types::{FunctionName, Revision, VersionNumber};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub use self::built_in::{BuiltInFunction, PictureComponent};
pub(crate) use self::cached_version::CachedVersion;
use self::{eviction::EvictedVersions, upcoming::UpcomingVersion};
use crate::{config::Config, logs::LogRing, metrics::WorkerMetrics, secrets::SecretSource};

mod built_in; // the picture component
mod cached_version; // one version, and how far its preparation is
mod eviction; // which versions go, and when their memory is freed
mod prepare; // artifact, secrets, runtime
mod retirement; // replaced versions go soon
mod upcoming; // versions that start before their commit

/// Maximum number of start failures that a node reports.
const MAX_REPORTED_FAILURES: usize = 100;

/// A node that begins to prepare a version so long after its commit was paused or cut off.
const LATE_AFTER: Duration = Duration::from_secs(5);

/// What preparing a version needs.
pub(crate) struct PrepareResources {
    pub(crate) runtimes: Vec<Arc<dyn Runtime>>,
    pub(crate) artifacts: Arc<dyn ArtifactStore>,
    pub(crate) secrets: SecretSource,
    pub(crate) logs: Arc<LogRing>,
    pub(crate) metrics: Arc<WorkerMetrics>,
    pub(crate) clock: Arc<dyn WallClock>,
}

type VersionTable = HashMap<FunctionName, FunctionVersions>;

/// The cached versions of one function.
#[derive(Default)]
struct FunctionVersions {
    versions: Vec<Arc<CachedVersion>>,
    /// The newest version that was ever ready here. Its calls do not go back to an earlier one after it was evicted.
    newest_ready: VersionNumber,
}

pub(crate) struct VersionCache {
    pub(crate) config: Config,
    resources: PrepareResources,
    pub(crate) picture_component: OnceLock<PictureComponent>,
    table: RwLock<VersionTable>,
    /// For each of the runtimes, limits how many versions are prepared at the same time. Separate limits, because
    /// scripts that wait for their engine would hold up programs.
    parallel: Vec<Semaphore>,
    tasks: TaskTracker,
    stop: CancellationToken,
    /// Uses of all versions so far: orders versions by their last use, and shows whether the node is idle.
    uses: AtomicU64,
    /// The catalog's revision when this node started.
    initial_revision: Revision,
    evicted: EvictedVersions,
    upcoming: Mutex<Vec<UpcomingVersion>>,
}

impl FunctionVersions {
    fn newest_called(&self) -> Option<Arc<CachedVersion>> {
        let called = self.versions.iter().filter(|version| version.function_state.get().is_some());
        called.max_by_key(|version| version.definition.number).cloned()
    }

    fn take_usage(&self) -> Usage {
        let mut sum = Usage::default();
        for usage in self.versions.iter().filter_map(|version| Some(version.prepared()?.take_usage())) {
            sum.computing += usage.computing;
            sum.memory_bytes += usage.memory_bytes;
            if let Some(processes) = usage.processes {
                let total = sum.processes.get_or_insert_default();
                total.runnable += processes.runnable;
                total.call_cost = total.call_cost.max(processes.call_cost);
            }
        }
        sum
    }
}

impl VersionCache {
    pub(crate) fn new(config: Config, resources: PrepareResources) -> Arc<Self> {
        let initial_revision = resources.secrets.catalog.borrow().revision;
        Arc::new(Self {
            parallel: resources.runtimes.iter().map(|_| Semaphore::new(config.prepare_parallel.max(1))).collect(),
            config,
            resources,
            picture_component: OnceLock::new(),
            table: RwLock::default(),
            tasks: TaskTracker::new(),
            stop: CancellationToken::new(),
            uses: AtomicU64::new(0),
            initial_revision,
            evicted: EvictedVersions::default(),
            upcoming: Mutex::default(),
        })
    }

    /// Whether the version was deployed after this node had started.
    pub(crate) fn is_new(&self, version: &CachedVersion) -> bool {
        version.definition.revision > self.initial_revision
    }

    /// Whether the other nodes have a head start in preparing the version, which this node tries for the first time.
    pub(crate) fn is_late_with(&self, version: &CachedVersion) -> bool {
        let age = Duration::from_millis(self.resources.clock.now_ms().saturating_sub(version.definition.created_ms));
        version.failures() == 0 && version.preparing_since().is_some_and(|since| age > LATE_AFTER + since.elapsed())
    }

    fn mark_used(&self, version: &CachedVersion) {
        version.last_used.store(self.uses.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    pub(crate) fn get(&self, function: &FunctionName, number: VersionNumber) -> Option<Arc<CachedVersion>> {
        let table = self.table.read();
        let version = table.get(function)?.versions.iter().find(|version| version.definition.number == number)?;
        self.mark_used(version);
        Some(Arc::clone(version))
    }

    pub(crate) fn get_or_insert(
        &self,
        catalog: &Catalog,
        function: &Function,
        definition: &Arc<FunctionVersion>,
    ) -> Arc<CachedVersion> {
        if let Some(version) = self.get(&definition.function, definition.number) {
            return version;
        }
        let new = CachedVersion::new(Arc::clone(definition), catalog.secrets_changed(definition));
        new.update_cap(function);
        self.insert(new)
    }

    /// Returns the version that another call has inserted meanwhile, if there is one.
    fn insert(&self, new: Arc<CachedVersion>) -> Arc<CachedVersion> {
        let mut table = self.table.write();
        let versions = &mut table.entry(new.definition.function.clone()).or_default().versions;
        let known = versions.iter().find(|version| version.definition.number == new.definition.number);
        let version = known.cloned().unwrap_or_else(|| {
            self.mark_used(&new);
            versions.push(Arc::clone(&new));
            new
        });
        let max_versions = self.config.prepared_versions.max(1);
        let evicted = eviction::evict(&mut table, max_versions);
        drop(table);
        self.evicted.add(evicted, max_versions);
        version
    }

    /// The number of cached versions, ready or not.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.table.read().values().map(|function| function.versions.len()).sum()
    }

    /// The newest version before `requested` that is ready and may run its calls. `None` once `requested` was ready.
    pub(crate) fn ready_before(&self, requested: &CachedVersion) -> Option<Arc<CachedVersion>> {
        let table = self.table.read();
        let function = table.get(&requested.definition.function)?;
        let number = requested.definition.number;
        if number <= function.newest_ready {
            return None;
        }
        // Calls of an idempotent version may be repeated, so only an idempotent version may run them.
        let must_be_idempotent = requested.definition.spec.idempotent;
        let earlier = function.versions.iter().filter(|version| {
            version.definition.number < number
                && !version.is_built_in()
                && version.prepared().is_some()
                && (version.definition.spec.idempotent || !must_be_idempotent)
        });
        let newest = earlier.max_by_key(|version| version.definition.number)?;
        self.mark_used(newest);
        Some(Arc::clone(newest))
    }

    /// For each function, the newest version that has had a call.
    pub(crate) fn called_versions(&self) -> Vec<Arc<CachedVersion>> {
        self.table.read().values().filter_map(FunctionVersions::newest_called).collect()
    }

    /// What all versions of each function have used since the last time, and its newest version that was called.
    pub(crate) fn take_usage(&self) -> Vec<(FunctionName, Usage, Option<Arc<CachedVersion>>)> {
        let table = self.table.read();
        table.iter().map(|(name, function)| (name.clone(), function.take_usage(), function.newest_called())).collect()
    }

    /// The failures of the most recently deployed versions.
    pub(crate) fn start_failures(&self) -> Vec<StartFailure> {
        let table = self.table.read();
        let versions = table.values().flat_map(|function| &function.versions);
        let mut failed: Vec<_> =
            versions.filter_map(|version| Some((&version.definition, version.start_failure()?))).collect();
        failed.sort_by_key(|(definition, _)| std::cmp::Reverse(definition.revision));
        let failures = failed.into_iter().take(MAX_REPORTED_FAILURES).map(|(definition, why)| StartFailure {
            function: definition.function.clone(),
            version: definition.number,
            why,
        });
        failures.collect()
    }

    fn record_ready(&self, definition: &FunctionVersion) {
        if let Some(function) = self.table.write().get_mut(&definition.function) {
            function.newest_ready = function.newest_ready.max(definition.number);
        }
    }

    /// Removes versions that the catalog has no longer, and those whose secrets have changed, so that the next call
    /// gets new instances. Calls that run keep what they use. Returns whether the cap of a function has changed.
    pub(crate) fn apply_catalog(&self, catalog: &Catalog) -> bool {
        let mut cap_changed = false;
        self.table.write().retain(|name, cached| {
            let Some(function) = catalog.functions.get(name) else {
                cached.versions.retain(|version| version.is_built_in());
                return !cached.versions.is_empty();
            };
            cached.versions.retain(|version| {
                function.versions.contains_key(&version.definition.number) && self.has_current_secrets(version, catalog)
            });
            for version in &cached.versions {
                cap_changed |= version.update_cap(function);
            }
            !cached.versions.is_empty()
        });
        cap_changed
    }

    /// A secret that is set to the value that it had changes nothing.
    fn has_current_secrets(&self, version: &CachedVersion, catalog: &Catalog) -> bool {
        let changed = catalog.secrets_changed(&version.definition);
        std::mem::replace(&mut *version.secrets_changed.lock(), changed) == changed
            || self
                .resources
                .secrets
                .decrypt_for(catalog, &version.definition)
                .is_ok_and(|now| Some(now) == *version.secrets.lock())
    }

    /// Cancels the preparations in progress and waits for their tasks.
    pub(crate) async fn shut_down(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}
