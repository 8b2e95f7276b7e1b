//! Deletes blobs without references and surplus copies, sooner when space is short, and evicts cached copies.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures::{StreamExt as _, future::ready, stream};
use onrush_types::{ArtifactRef, Digest};
use tokio::time::Instant;
use tracing::warn;

use crate::{
    BackingStore, StoreContent, blob_dir::BlobInfo, placement::Placement, receive::access_disk, store::StoreState,
};

/// How long space counts as short after a refused write.
const PRESSURE_DURATION: Duration = Duration::from_secs(10 * 60);

/// When space is short, an object's content is kept for this time, and a second for each [`MIN_UPLOAD_RATE`] bytes:
/// twice the time in which its upload gets a name or fails.
const MIN_GRACE: Duration = Duration::from_secs(60);
const MIN_UPLOAD_RATE: u64 = 2 << 20;

/// The same for code, which is compiled between its upload and its commit.
const MIN_CODE_GRACE: Duration = Duration::from_secs(5 * 60);

/// An eviction frees up to this much more than is needed, so that not every write has to evict.
const MAX_EVICTION_SURPLUS: u64 = 64 << 20;

/// An eviction gives up after this many blobs that the backing store or a holder lacks.
const MAX_UNBACKED_CANDIDATES: usize = 64;

/// A node that only caches evicts a sixteenth of its blobs together, and at most this many.
const MAX_EVICTION_BATCH: usize = 1_024;

/// Blobs as they were when they were found idle. One that is used later is not deleted.
pub(crate) type IdleBlobs = BTreeMap<Digest, BlobInfo>;

#[derive(Default)]
pub(crate) struct SpacePressure {
    last_refusal: Mutex<Option<Instant>>,
    eviction: tokio::sync::Mutex<()>,
}

impl SpacePressure {
    pub(crate) fn is_high(&self) -> bool {
        let last_refusal = self.last_refusal.lock().unwrap_or_else(PoisonError::into_inner);
        last_refusal.is_some_and(|time| time.elapsed() < PRESSURE_DURATION)
    }
}

impl StoreState {
    /// The blobs that were not used for a while.
    pub(crate) fn find_idle_blobs(&self) -> IdleBlobs {
        // Also while the disk keeps the stores from growing, so that deleting objects and functions frees it.
        let is_disk_low = self.links.view.borrow().get(self.links.me).is_some_and(|me| me.disk_low);
        let is_space_short = self.space_pressure.is_high() || is_disk_low;
        let min_grace = if self.content == StoreContent::Code { MIN_CODE_GRACE } else { MIN_GRACE };
        let is_idle = |blob: &BlobInfo| {
            let short_grace = min_grace + Duration::from_secs(blob.size / MIN_UPLOAD_RATE);
            let unused_for = blob.last_used.elapsed();
            unused_for >= self.config.collect_after || (is_space_short && unused_for >= short_grace)
        };
        let has_cluster = self.links.catalog.borrow().cluster.is_some();
        self.blobs.list().into_iter().filter(|(_, blob)| has_cluster && is_idle(blob)).collect()
    }

    /// Deletes idle copies of blobs in use that the backing store or all holders have.
    ///
    /// Two nodes with different views of the cluster cannot both delete the last copies: asking a node for its copy
    /// counts as a use, after which that node does not delete it.
    pub(crate) async fn delete_surplus(&self, surplus: IdleBlobs) -> usize {
        let placement = &self.placement();
        let check = |(digest, blob): (Digest, BlobInfo)| async move {
            let artifact = ArtifactRef { digest, size: blob.size };
            self.progress.repair.allow(Duration::ZERO);
            let is_surplus = self.is_backed(artifact).await || self.is_on_all_holders(artifact, placement).await;
            is_surplus.then_some((digest, blob))
        };
        let checked = stream::iter(surplus).map(check).buffer_unordered(self.config.max_pulls);
        self.delete_idle(checked.filter_map(ready).collect().await).await
    }

    async fn is_backed(&self, artifact: ArtifactRef) -> bool {
        let Some(backing) = &self.backing else { return false };
        backing.contains(artifact).await == Ok(true)
    }

    async fn is_on_all_holders(&self, artifact: ArtifactRef, placement: &Placement) -> bool {
        let mut holders: Vec<_> = placement.holders(artifact.digest).collect();
        let alive = holders.iter().filter(|holder| holder.is_alive).count();
        if !placement.is_storage(self.links.me) && alive >= placement.quorum.max(2) {
            // A cache must not fill its disk while a holder is down.
            holders.retain(|holder| holder.is_alive);
        }
        if holders.is_empty() || holders.iter().any(|holder| !holder.is_alive || holder.id == self.links.me) {
            return false;
        }
        for holder in holders {
            if self.links.peers.size_on(holder.id, artifact.digest).await != Ok(Some(artifact.size)) {
                return false;
            }
        }
        true
    }

    /// Returns how many blobs were deleted.
    pub(crate) async fn delete_idle(&self, idle: IdleBlobs) -> usize {
        if idle.is_empty() {
            return 0;
        }
        let blobs = Arc::clone(&self.blobs);
        let progress = self.progress.repair.clone();
        let remove = move |(digest, blob): &(Digest, BlobInfo)| {
            progress.allow(Duration::ZERO);
            blobs.remove_unused(*digest, blob.last_used).unwrap_or_else(|error| {
                warn!(%digest, %error, "failed to delete an unused blob");
                progress.fail(format_args!("an unused file cannot be deleted: {error}"));
                false
            })
        };
        access_disk(move || idle.into_iter().filter(remove).count()).await.unwrap_or(0)
    }

    /// Called when a write of this many bytes has found no space. Returns whether there is space now. If not, repairs
    /// delete unused content sooner for a while.
    pub(crate) async fn free_space(&self, bytes: u64) -> bool {
        let has_space = match &self.backing {
            Some(backing) => self.evict(&**backing, bytes).await,
            None => self.evict_cached(bytes).await,
        };
        if has_space {
            return true;
        }
        if !self.space_pressure.is_high() {
            self.repair_request.notify_one();
        }
        *self.space_pressure.last_refusal.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        false
    }

    /// Deletes the least recently used copies of blobs that the backing store has.
    async fn evict(&self, backing: &dyn BackingStore, bytes: u64) -> bool {
        let _eviction = self.space_pressure.eviction.lock().await;
        if self.has_space(bytes).await {
            return true;
        }
        let wanted = bytes.saturating_add((self.blobs.usage().bytes / 16).min(MAX_EVICTION_SURPLUS));
        let mut candidates = self.blobs.list();
        candidates.sort_by_key(|(_, blob)| blob.last_used);

        let mut unbacked = 0;
        for (digest, blob) in candidates {
            if unbacked == MAX_UNBACKED_CANDIDATES || self.has_space(wanted).await {
                break;
            }
            match backing.contains(ArtifactRef { digest, size: blob.size }).await {
                Ok(true) => {
                    self.delete_idle(IdleBlobs::from([(digest, blob)])).await;
                }
                Ok(false) => {
                    // So that the next eviction begins with other blobs.
                    self.blobs.touch(digest);
                    unbacked += 1;
                }
                Err(_) => break,
            }
        }
        self.has_space(bytes).await
    }

    /// On a node that only caches, deletes the least recently used copies of objects that their holders have.
    async fn evict_cached(&self, bytes: u64) -> bool {
        if self.content != StoreContent::Objects || self.placement().is_storage(self.links.me) {
            return false;
        }
        let _eviction = self.space_pressure.eviction.lock().await;
        if self.has_space(bytes).await {
            return true;
        }
        let mut candidates = self.blobs.list();
        candidates.sort_by_key(|(_, blob)| blob.last_used);

        let mut kept = 0;
        for batch in candidates.chunks((candidates.len() / 16).clamp(1, MAX_EVICTION_BATCH)) {
            let surplus: IdleBlobs = batch.iter().cloned().collect();
            kept += batch.len() - self.delete_surplus(surplus).await;
            if self.has_space(bytes).await {
                return true;
            }
            if kept >= MAX_UNBACKED_CANDIDATES {
                break;
            }
        }
        false
    }

    pub(crate) async fn has_space(&self, bytes: u64) -> bool {
        let blobs = Arc::clone(&self.blobs);
        access_disk(move || blobs.check_space(bytes).is_ok()).await.unwrap_or(false)
    }
}
