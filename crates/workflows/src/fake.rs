//! Workflows over fake stores, for the tests of this crate and its dependents.

use std::sync::Arc;

use onrush_async_calls::{
    CallQueue, EndObserver,
    fake::{FakeClock, observed_queue},
};
use onrush_catalog::Catalog;
use onrush_kv::fake::FakeKeyValueStore;
use tokio::sync::watch;

use crate::{Config, StepObserver, StepRules, Workflows, WorkflowsDependencies};

/// Workflows over these stores, and the queue of their calls. No dispatcher runs the calls.
pub fn workflows(
    keys: &Arc<FakeKeyValueStore>,
    catalog: watch::Receiver<Arc<Catalog>>,
) -> (Arc<Workflows>, Arc<CallQueue>) {
    workflows_with(onrush_async_calls::Config::default(), keys, catalog, FakeClock::default())
}

/// Like [`workflows()`], with these call settings and this clock.
pub fn workflows_with(
    calls: onrush_async_calls::Config,
    keys: &Arc<FakeKeyValueStore>,
    catalog: watch::Receiver<Arc<Catalog>>,
    clock: FakeClock,
) -> (Arc<Workflows>, Arc<CallQueue>) {
    let rules = StepRules { config: Config::default(), calls: calls.clone(), catalog: catalog.clone() };
    let observer: Arc<dyn EndObserver> = StepObserver::new(rules.clone(), keys.clone());
    let queue = observed_queue(calls, keys, catalog, vec![observer], clock.clone());
    keys.set_accounting(crate::ACCOUNTING);
    let parts = WorkflowsDependencies { rules, keys: keys.clone(), calls: Arc::clone(&queue), clock: Arc::new(clock) };
    (Workflows::new(parts), queue)
}
