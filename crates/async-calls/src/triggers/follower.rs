//! Follows event sources on the leader of the calls. On every node, also writes that node's trigger health reports.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join3;
use onrush_catalog::Catalog;
use onrush_kv::{KeyReader, StoreReplica};
use onrush_types::{FunctionName, Label, Revision};
use tokio::time::sleep;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{EventSink, EventSource, health::survey_health};
use crate::{CallQueue, metrics, rows::CallsView};

/// How often the leader checks for changed triggers and for lost leadership.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);

/// How often a follower checks whether it has become the leader.
const FOLLOWER_INTERVAL: Duration = Duration::from_millis(200);

/// Backoff after a source has failed.
const SOURCE_BACKOFF: Duration = Duration::from_secs(5);

/// How often a node checks whether it has reports to write.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// How often the leader counts the failing triggers, and deletes the states of removed ones.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);

/// Follows the sources of all triggers.
pub struct EventFollower {
    queue: Arc<CallQueue>,
    replica: Arc<dyn StoreReplica>,
    sources: Vec<Arc<dyn EventSource>>,
}

/// A trigger as it was defined by one revision.
type TriggerVersion = (FunctionName, Label, Revision);

impl EventFollower {
    /// Each trigger is followed by the first of `sources` that provides it.
    pub fn new(queue: Arc<CallQueue>, replica: Arc<dyn StoreReplica>, sources: Vec<Arc<dyn EventSource>>) -> Self {
        Self { queue, replica, sources }
    }

    /// Follows sources until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(join3(self.follow_sources(), self.write_reports(), self.survey_triggers())).await;
    }

    async fn write_reports(&self) {
        loop {
            sleep(REPORT_INTERVAL).await;
            self.queue.write_health().await;
        }
    }

    async fn survey_triggers(&self) {
        loop {
            let catalog = self.queue.deps.catalog.borrow().clone();
            let now_ms = self.queue.deps.clock.now_ms();
            let store = &self.queue.store;
            let survey = self.read_as_leader(|state| survey_health(CallsView { state, store, now_ms }, &catalog));
            metrics::set_failing_triggers(&survey.failing);
            self.queue.write_changes(survey.outdated).await;
            sleep(SURVEY_INTERVAL).await;
        }
    }

    async fn follow_sources(&self) {
        self.replica.wait_until_hosted().await;

        let mut followed: BTreeMap<TriggerVersion, AbortOnDropHandle<()>> = BTreeMap::new();
        let mut interval = FOLLOWER_INTERVAL;
        loop {
            sleep(interval).await;
            interval = if self.replica.leading_state().is_some() { LEADER_INTERVAL } else { FOLLOWER_INTERVAL };

            let catalog = self.queue.deps.catalog.borrow().clone();
            let wanted = self.read_as_leader(|state| self.find_triggers(&catalog, state));

            followed.retain(|trigger, task| wanted.contains_key(trigger) && !task.is_finished());
            for (trigger, (source, events)) in wanted {
                followed
                    .entry(trigger)
                    .or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(follow_with_retries(source, events))));
            }
        }
    }

    /// A node that does not lead finds nothing. Neither does one whose read fails, since that stops its replica.
    fn read_as_leader<T: Default>(&self, read: impl FnOnce(KeyReader<'_>) -> T) -> T {
        self.replica.leading_state().and_then(|state| state.read(read).ok()).unwrap_or_default()
    }

    /// All triggers that a source provides, with the source.
    fn find_triggers(
        &self,
        catalog: &Catalog,
        state: KeyReader<'_>,
    ) -> BTreeMap<TriggerVersion, (Arc<dyn EventSource>, EventSink)> {
        let view = CallsView { state, store: &self.queue.store, now_ms: 0 };
        let mut found = BTreeMap::new();
        for function in catalog.functions.values() {
            for (name, trigger) in &function.triggers {
                let source = self.sources.iter().find(|source| source.provides(&trigger.spec.source));
                let Some(source) = source.filter(|_| !view.is_trigger_held(&function.name.namespace, name)) else {
                    continue;
                };
                let version = (function.name.clone(), name.clone(), trigger.changed);
                found.insert(version, (Arc::clone(source), EventSink::new(&self.queue, function, name, trigger)));
            }
        }
        found
    }
}

async fn follow_with_retries(source: Arc<dyn EventSource>, events: EventSink) {
    loop {
        events.report_failure(&source.follow(&events).await.why);
        sleep(SOURCE_BACKOFF).await;
    }
}
