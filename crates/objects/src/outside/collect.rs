//! Deletes content in the S3 service that no object has. It must be unused and unchanged in two rounds that are
//! `collect-after` apart, so no clock of a node is compared with that of the service.

use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};

use futures::TryStreamExt as _;
use onrush_blobs::{BlobReferences as _, StoreContext};
use onrush_catalog::ArtifactError;
use onrush_progress::Progress;
use onrush_types::{Backoff, Digest};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::S3Folder;
use crate::content_references::ContentReferences;

/// The backoff after a round that has failed.
const BACKOFF: Backoff = Backoff { initial: Duration::from_secs(5), max: Duration::from_secs(5 * 60) };

/// How long deletions rely on a check of the folder's owner.
const OWNER_MAX_AGE: Duration = Duration::from_secs(1);

/// How long the list of a large bucket may take.
const LIST_TIME: Duration = Duration::from_hours(1);

pub(crate) struct S3Collector {
    pub(crate) folder: Arc<S3Folder>,
    pub(crate) references: Arc<ContentReferences>,
    pub(crate) node: StoreContext,
    /// How long content without an object is kept, and the time between two rounds.
    pub(crate) collect_after: Duration,
    pub(crate) progress: Progress,
}

/// The content that the last round has found unused.
#[derive(Default)]
pub(crate) struct UnusedContent(BTreeMap<Digest, UnusedSince>);

#[derive(Clone, Copy)]
struct UnusedSince {
    found: Instant,
    /// A new upload of the same content changes it.
    modified_s: i64,
}

impl S3Collector {
    /// The first round also checks the bucket and its owner, so that wrong settings are logged at the start.
    pub(crate) async fn run(&self) -> Infallible {
        let mut unused = UnusedContent::default();
        let mut backoff = Duration::ZERO;
        loop {
            self.progress.start();
            if let Err(error) = self.collect(&mut unused).await {
                self.progress.fail(&error);
                backoff = BACKOFF.next_delay(backoff).min(self.collect_after);
                warn!(%error, retry_in = ?backoff, "failed to compare the S3 bucket with the objects");
                sleep(backoff).await;
            } else {
                self.progress.finish();
                backoff = Duration::ZERO;
                sleep(self.collect_after).await;
            }
        }
    }

    pub(crate) async fn collect(&self, unused: &mut UnusedContent) -> Result<(), ArtifactError> {
        let mut catalog = self.node.catalog.clone();
        // Fails if the catalog has stopped, which the check of the owner reports.
        let _is_formed = catalog.wait_for(|catalog| catalog.cluster.is_some()).await.is_ok();
        let may_write = self.folder.may_write(Duration::ZERO).await?;
        self.progress.allow(LIST_TIME);
        // Before the objects are listed: each upload sends its content first.
        let stored = self.folder.list().await?;
        let is_first_node = self.node.view.borrow().alive().all(|node| node.id >= self.node.me);
        if !may_write || !is_first_node || !(self.references.has_metadata)() {
            unused.0.clear();
            return Ok(());
        }

        let mut candidates: BTreeMap<_, _> =
            stored.iter().map(|content| (content.digest, content.modified_s)).collect();
        let started = Instant::now();
        let mut batches = self.references.list();
        while let Some(batch) = batches.try_next().await? {
            self.progress.allow(Duration::ZERO);
            for blob in batch {
                candidates.remove(&blob.artifact.digest);
            }
        }

        let found = Instant::now();
        let track = |(digest, modified_s)| {
            let earlier = unused.0.get(&digest).filter(|since| since.modified_s == modified_s);
            (digest, earlier.copied().unwrap_or(UnusedSince { found, modified_s }))
        };
        unused.0 = candidates.into_iter().map(track).collect();
        self.delete_expired(unused, started).await
    }

    async fn delete_expired(&self, unused: &UnusedContent, listed: Instant) -> Result<(), ArtifactError> {
        let mut deleted = 0_usize;
        for (digest, since) in unused.0.iter().filter(|(_, since)| since.found + self.collect_after <= listed) {
            if !self.folder.may_write(OWNER_MAX_AGE).await? {
                break;
            }
            // The same content may have been uploaded again.
            if self.folder.service.find(*digest).await?.is_some_and(|found| found.modified_s == since.modified_s) {
                self.folder.delete(*digest).await?;
                self.progress.advance();
                deleted += 1;
            }
        }
        if deleted > 0 {
            info!(deleted, "unused content deleted in the S3 service");
        }
        Ok(())
    }
}
