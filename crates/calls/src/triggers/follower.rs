//! Follows the sources of events, on the node that leads the calls.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use onrush_catalog::Catalog;
use onrush_kv::{KeySpace, StoreReplica};
use onrush_types::{FunctionName, Label, Revision};
use tokio::time::sleep;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tracing::warn;

use super::{EventSink, EventSource};
use crate::{CallQueue, rows::CallsView};

/// How often the leader checks the triggers and its lead.
const LEADER_INTERVAL: Duration = Duration::from_secs(1);

/// How often another node checks whether it leads now.
const FOLLOWER_INTERVAL: Duration = Duration::from_millis(200);

/// The pause after a source has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Follows the sources of all triggers.
pub struct EventFollower {
    queue: Arc<CallQueue>,
    replica: Arc<dyn StoreReplica>,
    sources: Vec<Arc<dyn EventSource>>,
}

/// A trigger as it was defined by one revision.
type TriggerVersion = (FunctionName, Label, Revision);

impl EventFollower {
    /// Follows these sources for the triggers of the catalog.
    pub fn new(queue: Arc<CallQueue>, replica: Arc<dyn StoreReplica>, sources: Vec<Arc<dyn EventSource>>) -> Self {
        Self { queue, replica, sources }
    }

    /// Follows sources until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut followed: BTreeMap<TriggerVersion, AbortOnDropHandle<()>> = BTreeMap::new();
        let mut interval = FOLLOWER_INTERVAL;
        while stop.run_until_cancelled(sleep(interval)).await.is_some() {
            interval = if self.replica.leading_state().is_some() { LEADER_INTERVAL } else { FOLLOWER_INTERVAL };
            let catalog = self.queue.parts.catalog.borrow().clone();
            let state = self.replica.leading_state();
            let wanted = state.map(|state| self.find_triggers(&catalog, &state)).unwrap_or_default();
            followed.retain(|trigger, task| wanted.contains_key(trigger) && !task.is_finished());
            for (trigger, (source, events)) in wanted {
                followed
                    .entry(trigger)
                    .or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(follow_on(source, events))));
            }
        }
    }

    /// All triggers that a source provides, with the source.
    fn find_triggers(
        &self,
        catalog: &Catalog,
        state: &KeySpace,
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

async fn follow_on(source: Arc<dyn EventSource>, events: EventSink) {
    loop {
        let why = source.follow(&events).await;
        warn!(trigger = %events.name(), function = %events.function(), %why, "events cannot be followed, trying again");
        sleep(RETRY_PAUSE).await;
    }
}
