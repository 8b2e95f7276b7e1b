//! The worker's background work: it follows the catalog and the cluster view, prepares new versions, and watches
//! memory.

use std::{sync::Arc, time::Duration};

use onrush_catalog::Catalog;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

use super::Worker;
use crate::{
    load_meter::SAMPLE_INTERVAL,
    memory_pressure::monitor_memory,
    prefetch::{list_live_versions, newest_functions},
    process_clock::ProcessClock,
};

/// After a pause of this node that is so long, the others may have taken it for dead, and used its shares.
const LONG_PAUSE: Duration = Duration::from_secs(2);

/// Why the worker's background work ended early.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RunError {
    /// The sender of the catalog was dropped.
    #[error("the worker gets no more updates of the catalog; this is a bug in Onrush")]
    CatalogClosed,
    /// The sender of the cluster view was dropped.
    #[error("the worker gets no more updates of the cluster view; this is a bug in Onrush")]
    ViewClosed,
}

impl Worker {
    /// Prepares new versions before their first call, removes deleted ones, stores log lines and watches memory, until
    /// `stop`.
    ///
    /// # Errors
    /// [`RunError`] if the catalog or the cluster view ends first.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), RunError> {
        let outcome = tokio::select! {
            () = stop.cancelled() => Ok(()),
            error = self.follow_catalog() => Err(error),
            error = self.follow_view() => Err(error),
            () = monitor_memory(self.memory_share, self.memory_interval, &self.admission) => Ok(()),
            () = self.versions.free_evicted() => Ok(()),
            () = self.follow_load() => Ok(()),
            () = self.logs.keep_writing() => Ok(()),
        };
        self.versions.shut_down().await;
        self.logs.flush().await;
        outcome
    }

    /// Samples the load, retires replaced versions, and admits more calls of programs that have stopped computing.
    /// Never returns.
    async fn follow_load(&self) {
        let mut sampled_at = Instant::now();
        let mut clock = ProcessClock::read();
        loop {
            sleep(SAMPLE_INTERVAL).await;
            let elapsed = std::mem::replace(&mut sampled_at, Instant::now()).elapsed();
            let sample = self.load_meter.sample_all(&self.versions, clock.advance(), elapsed);
            if let Some(calls) = self.logs.calls.get() {
                calls.record_processor_time(&sample, self.logs.clock.now_ms());
            }
            let catalog = self.catalog.borrow().clone();
            self.versions.retire_replaced(&catalog);
            self.versions.end_uncommitted();

            for version in self.versions.called_versions() {
                let Some((function, prepared)) = version.function_state.get().zip(version.prepared()) else { continue };
                if elapsed > SAMPLE_INTERVAL + LONG_PAUSE {
                    function.claim.shrink(0);
                }
                let cap = self.concurrency_cap(&version, prepared.capacity());
                function.kinds().for_each(|kind| self.admission.raise_cap(kind, cap));
            }
        }
    }

    async fn follow_catalog(&self) -> RunError {
        let mut updates = self.catalog.clone();
        let mut catalog = updates.borrow_and_update().clone();
        loop {
            self.refresh_nodes();
            if self.versions.apply_catalog(&catalog) {
                // After the caps have changed: a share that is computed from an old cap until now becomes invalid.
                self.serving_nodes.invalidate_shares();
            }
            let prefetch = async {
                self.prefetch_versions(&catalog).await;
                std::future::pending::<()>().await;
            };
            let next_catalog = async {
                loop {
                    updates.changed().await.ok()?;
                    let newest = updates.borrow_and_update().clone();
                    // Most changes concern neither, and applying one visits every function.
                    let is_same_for_versions =
                        newest.functions.ptr_eq(&catalog.functions) && newest.secrets.ptr_eq(&catalog.secrets);
                    if !is_same_for_versions {
                        return Some(newest);
                    }
                    self.refresh_nodes();
                }
            };
            let newest = tokio::select! {
                newest = next_catalog => newest,
                () = prefetch => None,
            };
            let Some(newest) = newest else { return RunError::CatalogClosed };
            catalog = newest;
        }
    }

    async fn prefetch_versions(&self, catalog: &Catalog) {
        for function in newest_functions(catalog, self.prefetch_limit) {
            for definition in list_live_versions(catalog, &function) {
                let version = self.versions.get_or_insert(catalog, &function, definition);
                self.versions.prefetch(&version).await;
            }
        }
    }

    async fn follow_view(&self) -> RunError {
        let mut updates = self.view.clone();
        while updates.changed().await.is_ok() {
            self.refresh_nodes();
        }
        RunError::ViewClosed
    }

    /// Waits until this worker, if it has just started, knows its share of each function's `concurrency`.
    pub async fn wait_for_cap_shares(&self) {
        let catalog = self.catalog.borrow().clone();
        if !catalog.functions.values().any(|function| function.cap_of(Some(&function.latest)).is_some()) {
            return;
        }
        let mut view = self.view.clone();
        let discovery = async {
            self.refresh_nodes();
            while self.serving_nodes.is_isolated() && view.changed().await.is_ok() {
                self.refresh_nodes();
            }
        };
        let _has_found_others = timeout_at(self.serving_nodes.discovery_ends_at, discovery).await.is_ok();
    }

    pub(super) fn refresh_nodes(&self) {
        self.serving_nodes.update(&self.view.borrow(), &self.catalog.borrow());
    }
}
