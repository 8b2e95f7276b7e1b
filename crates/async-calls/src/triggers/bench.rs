//! For tests: a function with one trigger, `hook`, over fake stores.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{CatalogStore as _, Command, fake::FakeStore};
use onrush_kv::{Consistency, KeyValueStore as _, fake::FakeKeyValueStore};
use onrush_types::{ClusterVersion, EncryptedValue, FunctionName, InvocationId, KeyId, Label, SecretName};
use serde_json::Value;

use super::{EventSink, TriggerStatus};
use crate::{
    CallQueue, Config,
    encoding::Stored as _,
    fake::{FakeClock, commit, deploy, queue_with_clock},
    record::StoredRequest,
    rows::request_key,
};

/// The time at the start, in seconds since the Unix epoch.
pub(super) const NOW: u64 = 1_798_000_000;

pub(super) struct TriggerBench {
    pub(super) keys: Arc<FakeKeyValueStore>,
    pub(super) catalog: Arc<FakeStore>,
    pub(super) queue: Arc<CallQueue>,
    clock: FakeClock,
}

fn label(text: &str) -> Label {
    text.parse().unwrap()
}

impl TriggerBench {
    pub(super) async fn new(trigger: Value) -> Self {
        let catalog = FakeStore::new();
        commit(&catalog, Command::SetLevel { level: ClusterVersion::NEWEST, held: false }).await;
        deploy(&catalog, "mail.default").await;
        let value = EncryptedValue { key: KeyId(1), bytes: vec![7; 50].into() };
        commit(&catalog, Command::SetSecret { name: SecretName::new(label("default"), label("key")), value }).await;

        let keys = Arc::new(FakeKeyValueStore::default());
        let clock = FakeClock::ahead_by(Duration::from_secs(NOW - 1));
        let queue = queue_with_clock(Config::default(), &keys, catalog.watch(), clock.clone());
        let bench = Self { keys, catalog, queue, clock };
        bench.set(Some(trigger)).await;
        bench
    }

    /// The queue of another node.
    pub(super) fn other_node(&self, config: Config) -> Arc<CallQueue> {
        queue_with_clock(config, &self.keys, self.catalog.watch(), self.clock.clone())
    }

    pub(super) async fn set(&self, trigger: Option<Value>) {
        let triggers = trigger.map(|spec| (label("hook"), serde_json::from_value(spec).unwrap())).into_iter().collect();
        let name = FunctionName::new(label("default"), label("mail"));
        commit(&self.catalog, Command::SetTriggers { name, triggers }).await;
    }

    pub(super) fn sink_on(&self, queue: &Arc<CallQueue>) -> EventSink {
        let catalog = self.catalog.watch().borrow().clone();
        EventSink::find_all(queue, &catalog, &label("default"), |_| true).remove(0)
    }

    pub(super) fn sink(&self) -> EventSink {
        self.sink_on(&self.queue)
    }

    pub(super) async fn status(&self) -> TriggerStatus {
        self.queue.triggers(None).await.unwrap().remove(0)
    }

    pub(super) async fn count_calls(&self) -> usize {
        self.queue.list(None, 0).await.unwrap().0.len()
    }

    pub(super) async fn request(&self, id: InvocationId) -> StoredRequest {
        let found = self.keys.get(&self.queue.store, &[request_key(id)], Consistency::Fresh).await.unwrap();
        StoredRequest::decode(&found[0].as_ref().unwrap().value).unwrap()
    }
}
