//! The repair loop: pulls the blobs that this node should hold, and deletes those that it need not keep.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use onrush_catalog::ArtifactError;
use onrush_types::{ArtifactRef, Backoff};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
};
use tracing::{debug, info, warn};

use crate::{
    BlobReference, StoreContent, collect::IdleBlobs, placement::Placement, receive::access_disk, store::StoreState,
};

/// The backoff after a repair that has not finished its work.
const BACKOFF: Backoff = Backoff { initial: Duration::from_secs(1), max: Duration::from_secs(30) };

/// What one repair did, in blobs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct RepairReport {
    pub(crate) copied: usize,
    pub(crate) failed: usize,
    pub(crate) removed: usize,
    pub(crate) last_error: Option<ArtifactError>,
}

impl RepairReport {
    fn count(mut self, outcome: Result<(), ArtifactError>) -> Self {
        self.copied += usize::from(outcome.is_ok());
        self.failed += usize::from(outcome.is_err());
        self.last_error = outcome.err().or(self.last_error);
        self
    }
}

/// A blob in use that this node has or should hold.
struct LocalReference {
    artifact: ArtifactRef,
    is_holder: bool,
    is_stored: bool,
}

impl StoreState {
    /// Repairs at an interval, and immediately when the holders change, new blobs are in use or a copy is damaged.
    pub(crate) async fn run_repairs(self: &Arc<Self>, mut placements: watch::Receiver<Placement>) -> Infallible {
        let content = self.content.label();
        let mut new_references = self.references.changes();
        let mut backoff = Duration::ZERO;
        loop {
            let before = placements.borrow_and_update().clone();
            self.progress.repair.start();
            let outcome = self.repair().await;
            if let Err(error) | Ok(RepairReport { last_error: Some(error), .. }) = &outcome {
                self.progress.repair.fail(error);
            }
            self.progress.repair.finish();
            match &outcome {
                Ok(report) if *report == RepairReport::default() => {}
                Ok(RepairReport { copied, removed, last_error: None, .. }) => {
                    info!(content, copied, removed, "copies repaired");
                }
                Ok(RepairReport { copied, failed, last_error: Some(error), .. }) => {
                    warn!(content, copied, failed, %error, "repair incomplete, retrying");
                }
                // Usual right after the start.
                Err(error) => debug!(content, %error, "references not listed, retrying"),
            }

            let has_failed = !outcome.is_ok_and(|report| report.failed == 0);
            let needs_retry = has_failed || self.space_pressure.is_high();
            backoff = if needs_retry { BACKOFF.next_delay(backoff) } else { Duration::ZERO };
            let interval = self.config.repair_interval;
            let earliest = Instant::now() + self.config.repair_pause;
            // After a failure, a member that has come back may have the missing blobs.
            let is_relevant =
                |now: &Placement| if has_failed { *now != before } else { !now.has_same_holders(&before) };
            let changed = async { placements.wait_for(is_relevant).await.is_ok() };
            tokio::select! {
                () = sleep(if needs_retry { backoff.min(interval) } else { interval }) => {}
                () = self.repair_request.notified() => {}
                Some(()) = new_references.next() => {}
                true = changed => backoff = Duration::ZERO,
            }
            sleep_until(earliest).await;
        }
    }

    /// # Errors
    /// The list of the blobs in use is incomplete, so no blob without references was deleted.
    pub(crate) async fn repair(self: &Arc<Self>) -> Result<RepairReport, ArtifactError> {
        // Before the references are listed: a blob that gets its first reference meanwhile was stored or used since.
        let mut idle = self.find_idle_blobs();
        (self.links.refresh_catalog)().await?;
        if self.content == StoreContent::Objects && idle.is_empty() && !self.placement().is_storage(self.links.me) {
            // Nothing to pull and nothing to delete, so the workers of a burst do not list all names.
            return Ok(RepairReport::default());
        }

        let mut report = RepairReport::default();
        let mut batches = self.references.list();
        while let Some(batch) = batches.try_next().await? {
            self.progress.repair.allow(Duration::ZERO);
            report = self.repair_batch(batch, &mut idle, report).await?;
        }
        report.removed += self.delete_idle(idle).await;
        Ok(report)
    }

    /// Removes the blobs of the batch from `idle`.
    async fn repair_batch(
        self: &Arc<Self>,
        batch: Vec<BlobReference>,
        idle: &mut IdleBlobs,
        mut report: RepairReport,
    ) -> Result<RepairReport, ArtifactError> {
        let mut surplus: IdleBlobs = batch.iter().filter_map(|blob| idle.remove_entry(&blob.artifact.digest)).collect();
        let state = Arc::clone(self);
        let mut local = access_disk(move || state.select_local(batch)).await?;

        if let Some(backing) = &self.backing {
            self.progress.repair.allow(self.config.pull_timeout);
            let unbacked = backing.find_missing(local.iter().map(|blob| blob.artifact).collect()).await?;
            let unbacked: BTreeSet<_> = unbacked.into_iter().map(|artifact| artifact.digest).collect();
            local.retain(|blob| unbacked.contains(&blob.artifact.digest));
            if !local.is_empty() && backing.is_writable().await? {
                let stored: Vec<_> = local.drain(..).filter(|blob| blob.is_stored).map(|blob| blob.artifact).collect();
                let uploads = stream::iter(stored).map(|artifact| self.repair_backing_store(artifact));
                report = self.count_copies(uploads, report).await;
            }
        }

        let mut missing = Vec::new();
        for LocalReference { artifact, is_stored, .. } in local.into_iter().filter(|blob| blob.is_holder) {
            self.blobs.touch(artifact.digest);
            surplus.remove(&artifact.digest);
            missing.extend((!is_stored).then_some(artifact));
        }
        report = self.count_copies(stream::iter(missing).map(|artifact| self.repair_copy(artifact)), report).await;
        if self.content == StoreContent::Objects {
            report.removed += self.delete_surplus(surplus).await;
        }
        Ok(report)
    }

    async fn count_copies(
        &self,
        copies: impl futures::Stream<Item: Future<Output = Result<(), ArtifactError>>>,
        report: RepairReport,
    ) -> RepairReport {
        let progress = &self.progress.repair;
        // A copy may first wait for the slot of another.
        let copies = copies.inspect(|_| progress.allow(self.config.pull_timeout.saturating_mul(2)));
        let outcomes = copies.buffer_unordered(self.config.max_pulls).inspect_ok(|()| progress.advance());
        outcomes.fold(report, |report, outcome| async move { report.count(outcome) }).await
    }

    /// Blocks: it looks up files, and ranks all members for each blob.
    fn select_local(&self, batch: Vec<BlobReference>) -> Vec<LocalReference> {
        let placement = self.placement();
        let mut seen = BTreeSet::new();
        let distinct = batch.into_iter().filter(|blob| seen.insert(blob.artifact.digest));
        let classified = distinct.map(|BlobReference { artifact, is_newest }| LocalReference {
            artifact,
            is_holder: (self.config.prefetch && is_newest) || placement.is_holder(self.links.me, artifact.digest),
            is_stored: self.blobs.has_file(artifact),
        });
        classified.filter(|blob| blob.is_holder || blob.is_stored).collect()
    }

    /// Pulls a blob whose file was found missing.
    pub(crate) async fn repair_copy(self: &Arc<Self>, artifact: ArtifactRef) -> Result<(), ArtifactError> {
        let _permit = self.repair_slots.acquire().await;
        let blobs = Arc::clone(&self.blobs);
        // The repair and the queue may both have found the blob missing.
        if access_disk(move || blobs.has_file(artifact)).await == Ok(true) {
            return Ok(());
        }
        self.record_repair(artifact, self.ensure_copy(artifact, Duration::ZERO).await)
    }

    async fn repair_backing_store(self: &Arc<Self>, artifact: ArtifactRef) -> Result<(), ArtifactError> {
        let _permit = self.repair_slots.acquire().await;
        let sent = timeout(self.config.pull_timeout, self.send_to_backing_store(artifact)).await;
        self.record_repair(artifact, sent.unwrap_or_else(|late| Err(ArtifactError::Unavailable(late.to_string()))))
    }

    fn record_repair(&self, artifact: ArtifactRef, outcome: Result<(), ArtifactError>) -> Result<(), ArtifactError> {
        match &outcome {
            Ok(()) => self.metrics.repairs.increment(1),
            Err(error) => {
                self.metrics.failed_repairs.increment(1);
                debug!(digest = %artifact.digest, %error, "failed to create a missing copy");
            }
        }
        outcome
    }
}
