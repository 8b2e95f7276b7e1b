//! Uploads and deletions that start functions. Each of them is announced before it begins, and its call is accepted
//! before the client gets an answer. If the node fails in between, the leader of the calls finds the announcement.

use std::{ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::future::{join_all, try_join_all};
use onrush_async_calls::{Announcement, CallQueue, EventSink, EventSource};
use onrush_catalog::Catalog;
use onrush_invoke::Body;
use onrush_kv::{Consistency, Key, KeyRange, StoreError};
use onrush_seams::WallClock;
use onrush_store_api::{NewObject, ObjectInfo, ObjectName, ObjectPage, ObjectStore, Preconditions, UrlKey};
use onrush_types::{Code, CodedError, ObjectChange, ObjectsSpec, StoreName, TriggerSource};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::{sync::watch, time::sleep};
use tracing::warn;

/// How often the leader looks for announcements that were left behind.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(10);

/// How old they are then. Before that, the node that made them is probably still at work.
const LEFT_BEHIND_MS: u64 = 30_000;

/// Where the bindings of scripts keep the parts of multipart uploads (`crates/js/library/runtime/env/r2-list.js`).
const UPLOADS_FOLDER: &str = ".multipart/";

/// An object store whose changes start the functions that have triggers for them.
#[derive(Clone)]
pub struct ObservedObjects {
    objects: Arc<dyn ObjectStore>,
    queue: Arc<CallQueue>,
    catalog: watch::Receiver<Arc<Catalog>>,
    clock: Arc<dyn WallClock>,
    /// How many calls have led to the changes.
    depth: u32,
}

/// What is announced about a change.
#[derive(Debug, Serialize, Deserialize)]
struct AnnouncedChange {
    on: ObjectChange,
    key: String,
    /// Older builds neither write nor read it.
    #[serde(default)]
    depth: u32,
}

/// What is known about a change after it was tried.
enum ChangeOutcome<'a> {
    /// It has happened; with the object, unless that was deleted.
    Done(Option<&'a ObjectInfo>),
    NotDone,
    Unknown,
}

type AnnouncedTriggers = Vec<(EventSink, Announcement)>;

/// The parts of multipart uploads start only a trigger whose prefix names their folder.
fn is_observed(trigger: &ObjectsSpec, key: &str, change: ObjectChange) -> bool {
    trigger.matches(key, change) && (!key.starts_with(UPLOADS_FOLDER) || trigger.prefix.starts_with(UPLOADS_FOLDER))
}

impl ObservedObjects {
    /// Observes the changes that are made through the returned value.
    pub fn new(
        objects: Arc<dyn ObjectStore>,
        queue: Arc<CallQueue>,
        catalog: watch::Receiver<Arc<Catalog>>,
        clock: Arc<dyn WallClock>,
    ) -> Arc<Self> {
        Arc::new(Self { objects, queue, catalog, clock, depth: 0 })
    }

    /// The triggers for a change of an object.
    fn find_triggers(&self, name: &ObjectName, change: ObjectChange) -> Vec<EventSink> {
        let is_wanted = |source: &TriggerSource| match source {
            TriggerSource::Objects(objects) => {
                objects.store == name.store.name && is_observed(objects, name.key.as_str(), change)
            }
            TriggerSource::Schedule(_) | TriggerSource::Webhook(_) | TriggerSource::Nats(_) => false,
        };
        EventSink::find_all(&self.queue, &self.catalog.borrow(), &name.store.namespace, is_wanted)
    }

    async fn announce(&self, name: &ObjectName, change: ObjectChange) -> Result<AnnouncedTriggers, StoreError> {
        let triggers = self.find_triggers(name, change);
        if triggers.is_empty() {
            return Ok(Vec::new());
        }
        let details = AnnouncedChange { on: change, key: name.key.as_str().to_owned(), depth: self.depth };
        let details =
            serde_json::to_vec(&details).map_err(|error| StoreError::new(Code::Internal, error.to_string()))?;
        let announce = |trigger: EventSink| {
            let details = details.clone().into();
            async move { Ok::<_, StoreError>((trigger.clone().at_depth(self.depth), trigger.announce(details).await?)) }
        };
        try_join_all(triggers.into_iter().map(announce)).await
    }

    /// Starts the functions if the change has happened.
    async fn finish(
        &self,
        name: &ObjectName,
        change: ObjectChange,
        announced: AnnouncedTriggers,
        outcome: ChangeOutcome<'_>,
    ) {
        let document = match outcome {
            ChangeOutcome::Done(object) => describe(name, change, object),
            ChangeOutcome::NotDone => {
                join_all(announced.into_iter().map(|(trigger, one)| async move { trigger.withdraw(one).await })).await;
                return;
            }
            // The leader finds it out later.
            ChangeOutcome::Unknown => return,
        };
        let document = &document;
        join_all(announced.into_iter().map(|(trigger, announcement)| async move {
            let started = match trigger.confirm(&announcement, document).await {
                // The leader has taken an earlier change for this one.
                Ok(false) => trigger.start(document).await,
                Ok(true) => Ok(()),
                Err(error) => Err(error),
            };
            if let Err(error) = started {
                warn!(trigger = %trigger.name(), %error, "event of an object was not accepted yet, it will be later");
            }
        }))
        .await;
    }

    /// Starts the function for changes whose node has failed.
    async fn recover(&self, trigger: &EventSink) -> Result<(), StoreError> {
        let TriggerSource::Objects(objects) = trigger.source() else { return Ok(()) };
        let store = StoreName::new(trigger.function().namespace.clone(), objects.store.clone());
        let now_ms = self.clock.now_ms();
        for announcement in trigger.announcements().await? {
            let change = serde_json::from_slice::<AnnouncedChange>(&announcement.details);
            let Ok(AnnouncedChange { on, key, depth }) = change else { continue };
            let Ok(key) = key.parse::<Key>() else { continue };
            if now_ms.saturating_sub(announcement.announced_ms) < LEFT_BEHIND_MS {
                continue;
            }
            let name = ObjectName { store: store.clone(), key };
            let object = self.objects.head(&name, Consistency::Fresh).await?;
            let has_happened = match &object {
                Some(object) => object.modified_ms >= announcement.announced_ms,
                None => on == ObjectChange::Delete,
            };
            if has_happened {
                let object = object.filter(|_| on == ObjectChange::Put);
                trigger.clone().at_depth(depth).confirm(&announcement, &describe(&name, on, object.as_ref())).await?;
            }
        }
        Ok(())
    }
}

/// What the function learns.
fn describe(name: &ObjectName, change: ObjectChange, object: Option<&ObjectInfo>) -> Value {
    let ObjectName { store, key } = name;
    let mut document = json!({
        "on": change.name(),
        "store": store.name,
        "namespace": store.namespace,
        "key": key.as_str(),
    });
    if let Some(ObjectInfo { digest, size, content_type, modified_ms, .. }) = object {
        document["size"] = (*size).into();
        document["type"] = content_type.as_str().into();
        document["digest"] = digest.to_string().into();
        document["modified_ms"] = (*modified_ms).into();
    }
    document
}

/// Whether a change that has failed with this error has certainly not happened.
fn is_refusal(error: &StoreError) -> bool {
    matches!(error.code(), Code::Conflict | Code::TooLarge | Code::BadRequest)
}

#[async_trait]
impl ObjectStore for ObservedObjects {
    async fn put_if(
        &self,
        name: &ObjectName,
        object: NewObject,
        conditions: &Preconditions,
    ) -> Result<ObjectInfo, StoreError> {
        let announced = self.announce(name, ObjectChange::Put).await?;
        let stored = self.objects.put_if(name, object, conditions).await;
        if !announced.is_empty() {
            let outcome = match &stored {
                Ok(object) => ChangeOutcome::Done(Some(object)),
                Err(error) if is_refusal(error) => ChangeOutcome::NotDone,
                Err(_) => ChangeOutcome::Unknown,
            };
            self.finish(name, ObjectChange::Put, announced, outcome).await;
        }
        stored
    }

    async fn head(&self, name: &ObjectName, consistency: Consistency) -> Result<Option<ObjectInfo>, StoreError> {
        self.objects.head(name, consistency).await
    }

    async fn read(&self, object: &ObjectInfo, range: Option<Range<u64>>) -> Result<Body, StoreError> {
        self.objects.read(object, range).await
    }

    async fn delete_if(&self, name: &ObjectName, conditions: &Preconditions) -> Result<bool, StoreError> {
        let announced = self.announce(name, ObjectChange::Delete).await?;
        let deleted = self.objects.delete_if(name, conditions).await;
        if !announced.is_empty() {
            let outcome = match &deleted {
                Ok(true) => ChangeOutcome::Done(None),
                Ok(false) => ChangeOutcome::NotDone,
                Err(error) if is_refusal(error) => ChangeOutcome::NotDone,
                Err(_) => ChangeOutcome::Unknown,
            };
            self.finish(name, ObjectChange::Delete, announced, outcome).await;
        }
        deleted
    }

    async fn list(
        &self,
        store: &StoreName,
        range: &KeyRange,
        consistency: Consistency,
    ) -> Result<ObjectPage, StoreError> {
        self.objects.list(store, range, consistency).await
    }

    fn at_depth(&self, depth: u32) -> Option<Arc<dyn ObjectStore>> {
        Some(Arc::new(Self { depth, ..self.clone() }))
    }

    fn url_keys(&self, store: &StoreName) -> Vec<UrlKey> {
        self.objects.url_keys(store)
    }
}

#[async_trait]
impl EventSource for ObservedObjects {
    fn provides(&self, source: &TriggerSource) -> bool {
        matches!(source, TriggerSource::Objects(_))
    }

    async fn follow(&self, events: &EventSink) -> CodedError {
        loop {
            sleep(RECOVERY_INTERVAL).await;
            if let Err(error) = self.recover(events).await {
                return CodedError { code: error.code(), why: error.to_string() };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_async_calls::{
        Config,
        fake::{FakeClock, queue},
        record::CallRecord,
    };
    use onrush_catalog::{CatalogStore as _, Command, Proposal, fake::FakeStore};
    use onrush_kv::fake::FakeKeyValueStore;
    use onrush_store_api::{conformance::check_object_store, fake::FakeObjectStore};
    use onrush_types::{ArtifactRef, Digest, FunctionName, FunctionSpec, InvocationId, Label, RequestId, RuntimeKind};

    use super::*;

    struct Bench {
        objects: Arc<FakeObjectStore>,
        observed: Arc<ObservedObjects>,
        queue: Arc<CallQueue>,
        keys: Arc<FakeKeyValueStore>,
    }

    fn label(text: &str) -> Label {
        text.parse().unwrap()
    }

    /// A function that is started by changes below `in/` of the store `photos.shop`.
    async fn bench() -> Bench {
        let catalog = FakeStore::new();
        let name = FunctionName::new(label("shop"), label("thumbnail"));
        let spec = FunctionSpec::new(RuntimeKind::Wasm, ArtifactRef { digest: Digest([7; 32]), size: 1 });
        let trigger = json!({ "objects": { "store": "photos", "prefix": "in/" } });
        let triggers = [(label("thumbnail"), serde_json::from_value(trigger).unwrap())].into();
        for command in
            [Command::PutFunction { name: name.clone(), spec, expected: None }, Command::SetTriggers { name, triggers }]
        {
            let proposal = Proposal { request: RequestId::new(), at_ms: 0, command };
            catalog.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
        }
        let keys = Arc::new(FakeKeyValueStore::default());
        let queue = queue(Config::default(), &keys, catalog.watch());
        let objects = Arc::new(FakeObjectStore::default());
        let clock = Arc::new(FakeClock::default());
        let observed = ObservedObjects::new(objects.clone(), Arc::clone(&queue), catalog.watch(), clock);
        Bench { objects, observed, queue, keys }
    }

    fn name(key: &str) -> ObjectName {
        ObjectName { store: StoreName::new(label("shop"), label("photos")), key: key.parse().unwrap() }
    }

    fn photo() -> NewObject {
        NewObject::new("image/png", Body::from("x"))
    }

    async fn calls(bench: &Bench) -> Vec<(InvocationId, CallRecord)> {
        bench.queue.list(None, 0).await.unwrap().0
    }

    #[tokio::test(start_paused = true)]
    async fn changes_below_the_prefix_start_the_function_once() {
        let bench = bench().await;
        bench.observed.put(&name("out/a"), photo()).await.unwrap();
        assert!(calls(&bench).await.is_empty());
        bench.observed.put(&name("in/a"), photo()).await.unwrap();
        assert!(bench.observed.put_if(&name("in/a"), photo(), &Preconditions::absent()).await.is_err());
        assert!(bench.observed.delete_if(&name("in/a"), &Preconditions::absent()).await.is_err());
        assert_eq!(calls(&bench).await.len(), 1, "a refused upload is not an event");
        assert_eq!(bench.observed.delete(&name("in/a")).await, Ok(true));
        assert_eq!(bench.observed.delete(&name("in/a")).await, Ok(false));
        let calls = calls(&bench).await;
        assert_eq!(calls.len(), 2);
        assert!(calls.iter().all(|(_, call)| call.function.to_string() == "thumbnail.shop"));
        let trigger = bench.observed.find_triggers(&name("in/a"), ObjectChange::Put).remove(0);
        assert!(trigger.announcements().await.unwrap().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn an_event_whose_node_has_failed_is_found_later() {
        let bench = bench().await;
        bench.observed.put(&name("other"), photo()).await.unwrap();
        for key in ["in/deleted", "in/kept"] {
            bench.objects.put(&name(key), photo()).await.unwrap();
            assert_eq!(bench.observed.announce(&name(key), ObjectChange::Delete).await.unwrap().len(), 1);
        }
        // The node ends here, before it has told anyone.
        bench.objects.delete(&name("in/deleted")).await.unwrap();
        let trigger = bench.observed.find_triggers(&name("in/a"), ObjectChange::Put).remove(0);
        let follow = bench.observed.follow(&trigger);
        assert!(tokio::time::timeout(Duration::from_secs(25), follow).await.is_err());
        assert!(calls(&bench).await.is_empty(), "the node could still be at work");
        assert!(tokio::time::timeout(Duration::from_secs(60), bench.observed.follow(&trigger)).await.is_err());
        assert_eq!(calls(&bench).await.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn events_have_the_depth_of_their_change_even_if_they_are_found_later() {
        let bench = bench().await;
        let chained = bench.observed.at_depth(3).unwrap();
        chained.put(&name("in/a"), photo()).await.unwrap();
        chained.delete(&name("in/a")).await.unwrap();
        let failing = ObservedObjects { depth: 3, ..ObservedObjects::clone(&bench.observed) };
        failing.announce(&name("in/b"), ObjectChange::Delete).await.unwrap();
        let trigger = bench.observed.find_triggers(&name("in/a"), ObjectChange::Put).remove(0);
        assert!(tokio::time::timeout(Duration::from_secs(60), bench.observed.follow(&trigger)).await.is_err());
        assert_eq!(calls(&bench).await.iter().map(|(_, call)| call.depth).collect::<Vec<_>>(), [3, 3, 3]);
    }

    #[tokio::test]
    async fn an_event_that_cannot_be_stored_refuses_the_upload() {
        let bench = bench().await;
        bench.keys.set_down(true);
        assert!(bench.observed.put(&name("in/a"), photo()).await.is_err());
        assert_eq!(bench.objects.head(&name("in/a"), Consistency::Fresh).await, Ok(None));
        bench.observed.put(&name("out/a"), photo()).await.unwrap();
    }

    #[test]
    fn the_parts_of_multipart_uploads_start_only_triggers_that_ask_for_them() {
        let observes = |prefix: &str, key| {
            let trigger = ObjectsSpec { store: "files".parse().unwrap(), prefix: prefix.to_owned(), on: Vec::new() };
            is_observed(&trigger, key, ObjectChange::Put)
        };
        assert!(observes("", "a") && observes("", "a/.multipart/1") && observes(".multipart/", ".multipart/id/1"));
        assert!(!observes("", ".multipart/id/1") && !observes(".", ".multipart/id/upload"));
    }

    #[tokio::test]
    async fn observed_objects_conform() {
        check_object_store(&*bench().await.observed).await;
    }
}
