//! The scrub reads all files of this node at a limited rate, so that a damaged or missing one is replaced while other
//! copies still exist.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use futures::TryStreamExt as _;
use onrush_catalog::ArtifactError;
use onrush_types::{Digest, mix_bits};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::warn;

use crate::{receive::disk_failed, store::StoreState};

/// A smaller read counts as this many bytes, because it costs a seek.
const MIN_READ_COST: u64 = 64 << 10;

/// The first pass waits this long, or one repair interval, so that it does not compete with the start of the node.
const START_DELAY: Duration = Duration::from_secs(10);

impl StoreState {
    /// Starts at most one pass in each repair interval.
    pub(crate) async fn run_scrubs(self: &Arc<Self>) -> Infallible {
        if self.config.scrub_rate.0 == 0 {
            return pending().await;
        }
        sleep(START_DELAY.min(self.config.repair_interval)).await;
        loop {
            let next_pass = Instant::now() + self.config.repair_interval;
            self.scrub().await;
            sleep_until(next_pass).await;
        }
    }

    pub(crate) async fn scrub(self: &Arc<Self>) {
        let mut digests: Vec<_> = self.blobs.list().into_iter().map(|(digest, _)| digest).collect();
        // Each start of the node begins elsewhere, so that restarts do not keep the last files from being read.
        let generation = self.links.view.borrow().get(self.links.me).map_or(0, |node| node.generation);
        let first = mix_bits(generation).checked_rem(digests.len() as u64).unwrap_or(0);
        digests.rotate_left(usize::try_from(first).unwrap_or(0));

        for digest in digests {
            if let Err(error) = self.scrub_blob(digest).await {
                warn!(%digest, %error, "scrub failed to read a stored copy");
                self.pace_scrub(0).await;
            }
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
        sleep(Duration::from_secs_f64(bytes.max(MIN_READ_COST) as f64 / self.config.scrub_rate.0.max(1) as f64)).await;
    }
}
