//! The scrub reads all files of this node from the disk once in three weeks, so that a damaged one is replaced while
//! other copies still exist. The repair finds missing files much sooner.
//!
//! A pass consists of slices: files whose digests begin with the same bits. A file in the store's directory has the
//! number of the next slice, so that a pass continues after a restart. It is only a hint, and is not synced.

use std::{
    convert::Infallible,
    fs::{self, File},
    future::pending,
    sync::Arc,
    time::Duration,
};

use futures::TryStreamExt as _;
use onrush_catalog::ArtifactError;
use onrush_types::{Digest, mix_bits};
use rustix::fs::{Advice, fadvise};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, warn};

use crate::{
    receive::{access_disk, disk_failed},
    store::StoreState,
};

const SLICES: u16 = 1 << 10;

/// The minimum time of a slice, so a pass takes at least 21 days.
pub(crate) const SLICE_TIME: Duration = Duration::from_mins(30);

/// A smaller read counts as this many bytes, because it costs a seek.
const MIN_READ_COST: u64 = 64 << 10;

/// The first slice waits this long, so that it does not compete with the start of the node.
const START_DELAY: Duration = Duration::from_secs(10);

pub(crate) fn slice_of(digest: Digest) -> u16 {
    u16::from_be_bytes([digest.0[0], digest.0[1]]) >> (u16::BITS - SLICES.ilog2())
}

impl StoreState {
    pub(crate) async fn run_scrubs(self: &Arc<Self>) -> Infallible {
        if self.config.scrub_rate.0 == 0 {
            pending::<!>().await;
        }
        sleep(START_DELAY).await;

        let mut slice = self.load_position().await.unwrap_or_else(|| self.random_slice());
        loop {
            let next_start = Instant::now() + SLICE_TIME;
            self.progress.scrub.start();
            self.scrub_slice(slice).await;
            slice = (slice + 1) % SLICES;
            self.save_position(slice).await;
            self.progress.scrub.finish();
            sleep_until(next_start).await;
        }
    }

    async fn load_position(&self) -> Option<u16> {
        let path = self.blobs.scrub_position_path();
        let text = access_disk(move || fs::read_to_string(path)).await.ok()?.ok()?;
        text.trim().parse().ok().filter(|slice| *slice < SLICES)
    }

    async fn save_position(&self, slice: u16) {
        let path = self.blobs.scrub_position_path();
        if let Ok(Err(error)) = access_disk(move || fs::write(path, format!("{slice}\n"))).await {
            warn!(%error, "cannot save the position of the scrub");
        }
    }

    /// Differs at each start, so that a node that cannot save its position does not always read the same files.
    fn random_slice(&self) -> u16 {
        let generation = self.links.view.borrow().get(self.links.me).map_or(0, |node| node.generation);
        u16::try_from(mix_bits(generation) % u64::from(SLICES)).unwrap_or(0)
    }

    async fn scrub_slice(self: &Arc<Self>, slice: u16) {
        let mut digests: Vec<_> = self.blobs.list().into_iter().map(|(digest, _)| digest).collect();
        digests.retain(|digest| slice_of(*digest) == slice);

        for digest in digests {
            self.progress.scrub.advance();
            // Before the read, so that it checks the disk; after it, so that it displaces nothing for long.
            self.evict_from_page_cache(digest).await;
            if let Err(error) = self.scrub_blob(digest).await {
                warn!(%digest, %error, "scrub failed to read a stored copy");
                self.pace_scrub(0).await;
            }
            self.evict_from_page_cache(digest).await;
        }
    }

    async fn evict_from_page_cache(&self, digest: Digest) {
        let path = self.blobs.path(digest);
        let evict = move || File::open(path).and_then(|file| Ok(fadvise(file, 0, None, Advice::DontNeed)?));
        if let Ok(Err(error)) = access_disk(evict).await {
            debug!(%digest, %error, "cannot evict a stored copy from the page cache");
        }
    }

    /// Reading checks each block, and handles a damaged file. It does not count as a use.
    async fn scrub_blob(self: &Arc<Self>, digest: Digest) -> Result<(), ArtifactError> {
        let Some(mut blob) = self.open_local(digest, 0..u64::MAX).await? else { return Ok(()) };
        while let Some(chunk) = blob.bytes.try_next().await.map_err(|error| disk_failed(&error))? {
            self.metrics.scrubbed_bytes.increment(chunk.len() as u64);
            self.pace_scrub(chunk.len() as u64).await;
        }
        Ok(())
    }

    async fn pace_scrub(&self, bytes: u64) {
        let pause = Duration::from_secs_f64(bytes.max(MIN_READ_COST) as f64 / self.config.scrub_rate.0.max(1) as f64);
        self.progress.scrub.allow(pause);
        sleep(pause).await;
    }
}
