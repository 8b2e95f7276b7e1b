//! Uploads and deletions that start functions. Each of them is announced before it begins, and its call is accepted
//! before the client gets an answer. If the node fails in between, the leader of the calls finds the announcement.

use std::{ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::future::{join_all, try_join_all};
use onrush_async_calls::{Announcement, CallQueue, EventSink, EventSource};
use onrush_invoke::Body;
use onrush_kv::{Consistency, Key, KeyRange, StoreError};
use onrush_seams::WallClock;
use onrush_store_api::{NewObject, ObjectInfo, ObjectName, ObjectPage, ObjectStore, Preconditions, UrlKey};
use onrush_types::{Code, CodedError, ObjectChange, ObjectsSpec, StoreName, TriggerSource};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::upload::write_unless_abandoned;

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
    pub fn new(objects: Arc<dyn ObjectStore>, queue: Arc<CallQueue>, clock: Arc<dyn WallClock>) -> Arc<Self> {
        Arc::new(Self { objects, queue, clock, depth: 0 })
    }

    /// Finds the triggers for a change of an object. The catalog must be current, because a missed event is not sent
    /// later.
    async fn find_triggers(&self, name: &ObjectName, change: ObjectChange) -> Result<Vec<EventSink>, StoreError> {
        let catalog = self.queue.current_catalog().await.map_err(|error| StoreError::new(error.code, error.why))?;
        let is_wanted = |source: &TriggerSource| match source {
            TriggerSource::Objects(objects) => {
                objects.store == name.store.name && is_observed(objects, name.key.as_str(), change)
            }
            TriggerSource::Schedule(_) | TriggerSource::Webhook(_) | TriggerSource::Nats(_) => false,
        };
        Ok(EventSink::find_all(&self.queue, &catalog, &name.store.namespace, is_wanted))
    }

    async fn put_observed(
        self,
        triggers: Vec<EventSink>,
        name: ObjectName,
        object: NewObject,
        conditions: Preconditions,
    ) -> Result<ObjectInfo, StoreError> {
        let announced = self.announce(triggers, &name, ObjectChange::Put).await?;
        let stored = self.objects.put_if(&name, object, &conditions).await;
        let outcome = match &stored {
            Ok(object) => ChangeOutcome::Done(Some(object)),
            Err(error) if is_refusal(error) => ChangeOutcome::NotDone,
            Err(_) => ChangeOutcome::Unknown,
        };
        self.finish(&name, ObjectChange::Put, announced, outcome).await;
        stored
    }

    async fn delete_observed(
        self,
        triggers: Vec<EventSink>,
        name: ObjectName,
        conditions: Preconditions,
        abandoned: CancellationToken,
    ) -> Result<bool, StoreError> {
        let announced = self.announce(triggers, &name, ObjectChange::Delete).await?;
        let deleted = write_unless_abandoned(&abandoned, self.objects.delete_if(&name, &conditions)).await;
        let outcome = match &deleted {
            Ok(true) => ChangeOutcome::Done(None),
            Ok(false) => ChangeOutcome::NotDone,
            Err(error) if is_refusal(error) => ChangeOutcome::NotDone,
            Err(_) => ChangeOutcome::Unknown,
        };
        self.finish(&name, ObjectChange::Delete, announced, outcome).await;
        deleted
    }

    async fn announce(
        &self,
        triggers: Vec<EventSink>,
        name: &ObjectName,
        change: ObjectChange,
    ) -> Result<AnnouncedTriggers, StoreError> {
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
            if change == ObjectChange::Delete {
                self.correct_delete_event(&trigger, name).await;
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
            let trigger = trigger.clone().at_depth(depth);
            let is_newer = object.as_ref().map(|object| object.modified_ms >= announcement.announced_ms);
            match (on, is_newer) {
                (ObjectChange::Put, Some(true)) => {
                    trigger.confirm(&announcement, &describe(&name, on, object.as_ref())).await?;
                }
                // The upload may still be running.
                (ObjectChange::Put, Some(false) | None) => {}
                (ObjectChange::Delete, Some(false)) => trigger.withdraw(announcement).await,
                // A newer object hides whether the deletion has happened. It gets its event, and the upload's follows.
                (ObjectChange::Delete, Some(true) | None) => {
                    trigger.confirm(&announcement, &describe(&name, on, None)).await?;
                    self.correct_delete_event(&trigger, &name).await;
                }
            }
        }
        Ok(())
    }

    /// An upload may have come between a deletion and its event. Its event is then repeated, so that it is the last.
    async fn correct_delete_event(&self, trigger: &EventSink, name: &ObjectName) {
        let TriggerSource::Objects(objects) = trigger.source() else { return };
        if !is_observed(objects, name.key.as_str(), ObjectChange::Put) {
            return;
        }
        let repeat = async {
            let Some(object) = self.objects.head(name, Consistency::Fresh).await? else { return Ok(()) };
            trigger.start(&describe(name, ObjectChange::Put, Some(&object))).await
        };
        if let Err(error) = repeat.await {
            warn!(trigger = %trigger.name(), %error, "cannot check whether a deleted object was uploaded again");
        }
    }
}

/// Runs a change in a task of its own, so that its announcement is confirmed or withdrawn even if the caller is
/// dropped. That cancels `abandoned`.
async fn run_to_end<T: Send + 'static>(
    abandoned: CancellationToken,
    change: impl Future<Output = Result<T, StoreError>> + Send + 'static,
) -> Result<T, StoreError> {
    let _waiting = abandoned.drop_guard();
    tokio::spawn(change)
        .await
        .map_err(|_| StoreError::new(Code::OutcomeUnknown, "the node stopped during the write"))?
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
    matches!(error.code(), Code::Conflict | Code::TooLarge | Code::BadRequest | Code::Unavailable | Code::Overloaded)
}

#[async_trait]
impl ObjectStore for ObservedObjects {
    async fn put_if(
        &self,
        name: &ObjectName,
        object: NewObject,
        conditions: &Preconditions,
    ) -> Result<ObjectInfo, StoreError> {
        let triggers = self.find_triggers(name, ObjectChange::Put).await?;
        if triggers.is_empty() {
            return self.objects.put_if(name, object, conditions).await;
        }
        let abandoned = object.abandoned.child_token();
        let object = NewObject { abandoned: abandoned.clone(), ..object };
        run_to_end(abandoned, self.clone().put_observed(triggers, name.clone(), object, conditions.clone())).await
    }

    async fn head(&self, name: &ObjectName, consistency: Consistency) -> Result<Option<ObjectInfo>, StoreError> {
        self.objects.head(name, consistency).await
    }

    async fn read(&self, object: &ObjectInfo, range: Option<Range<u64>>) -> Result<Body, StoreError> {
        self.objects.read(object, range).await
    }

    async fn delete_if(&self, name: &ObjectName, conditions: &Preconditions) -> Result<bool, StoreError> {
        let triggers = self.find_triggers(name, ObjectChange::Delete).await?;
        if triggers.is_empty() {
            return self.objects.delete_if(name, conditions).await;
        }
        let abandoned = CancellationToken::new();
        let delete = self.clone().delete_observed(triggers, name.clone(), conditions.clone(), abandoned.clone());
        run_to_end(abandoned, delete).await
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
mod tests;
