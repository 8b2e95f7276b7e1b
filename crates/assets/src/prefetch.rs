//! Downloads the archives of each function's two newest versions, so that their first requests do not wait for them.

use std::{collections::HashSet, sync::Arc};

use onrush_types::ArtifactRef;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::Assets;

impl Assets {
    /// Follows the catalog until `stop`. After a failed download, the first request tries again.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) {
        stop.run_until_cancelled(self.prefetch()).await;
    }

    async fn prefetch(&self) {
        let mut catalog = self.catalog.clone();
        let mut known = HashSet::new();
        loop {
            let current = Arc::clone(&catalog.borrow_and_update());
            let versions = current.functions.values().flat_map(|function| function.versions.values().rev().take(2));
            let mut newest = HashSet::<ArtifactRef>::new();
            for version in versions {
                newest.extend(version.spec.assets.iter().chain(&version.spec.asset_parts));
            }
            for archive in newest.difference(&known) {
                if let Err(error) = self.cache.artifacts.open(*archive).await {
                    debug!(%error, digest = %archive.digest, "cannot prefetch static files");
                }
            }
            known = newest;

            if catalog.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
