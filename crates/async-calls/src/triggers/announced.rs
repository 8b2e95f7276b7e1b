//! Write-ahead announcements of events. A node that causes an event, such as an upload, can fail before it reports the
//! event. The leader then finds the announcement, and checks whether the event has happened.

use std::time::Duration;

use bytes::Bytes;
use onrush_kv::{Change, Condition, Consistency, Key, KeyRange, StoreError, Write};
use onrush_types::{Code, InvocationId, to_millis};
use serde_json::Value;

use super::{EventSink, triggered_call::TriggeredRequest};
use crate::{
    metrics::EventOutcome,
    rows::{announced_key, announced_prefix},
};

/// An announcement expires after this time.
const LONGEST_EVENT: Duration = Duration::from_hours(24);

/// An event that may have happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Announcement {
    key: Key,
    revision: u64,
    /// When it was announced, in milliseconds since the Unix epoch.
    pub announced_ms: u64,
    /// What the source needs to find out whether the event has happened.
    pub details: Bytes,
}

impl EventSink {
    /// Sets the depth of the calls for announced events: how many calls have led to the event.
    #[must_use]
    pub fn at_depth(self, depth: u32) -> Self {
        Self { depth, ..self }
    }

    /// Announces an event that is about to happen.
    ///
    /// # Errors
    /// The announcement was refused or not stored. The caller must not cause the event, because it could be lost.
    pub async fn announce(&self, details: Bytes) -> Result<Announcement, StoreError> {
        let queue = &self.queue;
        let admitted = queue.admit(&self.function.namespace, None).await;
        let admitted = admitted.inspect_err(|full| self.record_error(full.code, &full.why));
        admitted.map_err(|full| StoreError::new(full.code, full.why))?;

        let id = InvocationId::new();
        let key = announced_key(&self.function.namespace, &self.name, id);
        let announced_ms = queue.deps.clock.now_ms();
        let expires_ms = Some(announced_ms.saturating_add(to_millis(LONGEST_EVENT)));
        // The value starts with the time, because listed entries carry no timestamp.
        let value = [&announced_ms.to_be_bytes()[..], &details[..]].concat().into();
        let write = Write::new(key.clone(), Change::Set { value, expires_ms });
        let written = queue.deps.keys.write(&queue.store, vec![write]).await;
        let revision = written.inspect_err(|error| self.record_store_error(error))?.revision;
        Ok(Announcement { key, revision, announced_ms, details })
    }

    /// Starts the function for an announced event, with `document` as the body. Returns false if the event was already
    /// confirmed.
    ///
    /// # Errors
    /// The call could not be stored. The leader retries it later.
    pub async fn confirm(&self, announcement: &Announcement, document: &Value) -> Result<bool, StoreError> {
        let end = Write {
            condition: Condition::Revision(announcement.revision),
            ..Write::new(announcement.key.clone(), Change::Delete)
        };
        match self.accept_document(document, vec![end]).await {
            Ok(()) => Ok(true),
            Err(StoreError::Conflict(conflict)) if conflict.key == announcement.key => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Starts the function without an announcement.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn start(&self, document: &Value) -> Result<(), StoreError> {
        self.accept_document(document, Vec::new()).await
    }

    async fn accept_document(&self, document: &Value, writes: Vec<Write>) -> Result<(), StoreError> {
        let request = TriggeredRequest::event(document);
        let mut call = self.queue.prepare_triggered(&self.function, &self.name, &self.spec, request, None);
        call.call.depth = self.depth;
        self.queue.accept_prepared(&call, writes).await.inspect_err(|error| self.record_store_error(error))?;
        self.record_success(EventOutcome::Accepted);
        Ok(())
    }

    /// A conflict only means that another node was faster.
    fn record_store_error(&self, error: &StoreError) {
        if !matches!(error, StoreError::Conflict(_)) {
            self.record_error(Code::Unavailable, &error.to_string());
        }
    }

    /// Forgets an event that has not happened. If that fails, the announcement expires.
    pub async fn withdraw(&self, announcement: Announcement) {
        let delete = Write::new(announcement.key, Change::Delete);
        if let Err(error) = self.queue.deps.keys.write(&self.queue.store, vec![delete]).await {
            tracing::debug!(%error, "announcement of an event was not deleted and expires later");
        }
    }

    /// One page of the announcements that were neither confirmed nor withdrawn, oldest first.
    ///
    /// # Errors
    /// The store is unavailable.
    pub async fn announcements(&self) -> Result<Vec<Announcement>, StoreError> {
        let prefix = announced_prefix(&self.function.namespace, &self.name);
        let range = KeyRange { prefix, after: None, limit: 0 };
        let page = self.queue.deps.keys.list(&self.queue.store, &range, Consistency::Fresh).await?;
        let read = |(key, entry): (Key, onrush_kv::Entry)| {
            let (time, _) = entry.value.split_first_chunk::<8>()?;
            let announced_ms = u64::from_be_bytes(*time);
            let details = entry.value.slice(8..);
            Some(Announcement { key, revision: entry.revision, announced_ms, details })
        };
        Ok(page.entries.into_iter().filter_map(read).collect())
    }
}
