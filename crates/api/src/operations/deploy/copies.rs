//! The code of a new version is on a majority of the voters when it is committed. Until then nothing refers to it, so
//! nodes collect it when it is idle, and a drain does not hand it over.

use std::{collections::HashSet, sync::Arc, time::Duration};

use onrush_catalog::{ArtifactError, ArtifactStore};
use onrush_types::{ArtifactRef, FunctionSpec};
use tokio::{task::JoinSet, time::sleep};
use tracing::debug;

use super::{DeployRequest, Progress};
use crate::{Api, ApiError};

/// Copying an artifact may take `secure-timeout` for each this many bytes.
const BYTES_PER_SECURE_TIMEOUT: u64 = 64 << 20;

/// Less than the five minutes for which a node with little space keeps idle code.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2 * 60);

/// Keeps code from being collected while migrations and commands run, until it is dropped.
pub(in crate::operations) struct UncommittedCode {
    store: Arc<dyn ArtifactStore>,
    artifacts: Vec<ArtifactRef>,
    timeout: Duration,
    _renewal: JoinSet<()>,
}

impl Api {
    /// Copies all artifacts of a version to a majority of the voters.
    pub(in crate::operations) async fn secure_code(
        &self,
        deploy: &DeployRequest,
        progress: &Progress,
    ) -> Result<(), ApiError> {
        progress.report("copying", "to a majority of the voters");
        let catalog = self.catalog(false).await?;
        let live = catalog.functions.get(&deploy.name).map(|function| &function.latest.spec);
        let live_parts: HashSet<_> =
            live.iter().flat_map(|live| live.code_parts.iter().chain(&live.asset_parts)).collect();
        // To confirm the parts that have not changed, each voter would hash all of them.
        let (reused, mut artifacts): (Vec<_>, Vec<_>) = deploy.spec.artifacts().partition(|it| live_parts.contains(it));
        artifacts.extend(self.deps.artifacts.find_insecure(reused).await);
        Ok(secure_all(&*self.deps.artifacts, &artifacts, self.config.secure_timeout).await?)
    }

    /// For versions that have passed [`Self::secure_code`].
    pub(in crate::operations) fn keep_code<'a>(
        &self,
        specs: impl IntoIterator<Item = &'a FunctionSpec>,
    ) -> UncommittedCode {
        let artifacts: HashSet<_> = specs.into_iter().flat_map(FunctionSpec::artifacts).collect();
        let artifacts = Vec::from_iter(artifacts);
        let store = Arc::clone(&self.deps.artifacts);
        let timeout = self.config.secure_timeout;
        let mut renewal = JoinSet::new();
        renewal.spawn(renew(Arc::clone(&store), artifacts.clone(), timeout));
        UncommittedCode { store, artifacts, timeout, _renewal: renewal }
    }
}

impl UncommittedCode {
    /// Replaces the copies that were lost meanwhile. The last step before the commit.
    pub(in crate::operations) async fn confirm(self) -> Result<(), ApiError> {
        let insecure = self.store.find_insecure(self.artifacts).await;
        Ok(secure_all(&*self.store, &insecure, self.timeout).await?)
    }
}

async fn renew(store: Arc<dyn ArtifactStore>, artifacts: Vec<ArtifactRef>, timeout: Duration) {
    loop {
        sleep(RENEWAL_INTERVAL).await;
        if let Err(error) = secure_all(&*store, &artifacts, timeout).await {
            debug!(%error, "cannot renew the copies of code that waits for its commit");
        }
    }
}

async fn secure_all(
    store: &dyn ArtifactStore,
    artifacts: &[ArtifactRef],
    timeout: Duration,
) -> Result<(), ArtifactError> {
    for artifact in artifacts {
        let units = u32::try_from(artifact.size.div_ceil(BYTES_PER_SECURE_TIMEOUT)).unwrap_or(u32::MAX);
        store.secure(*artifact, timeout.saturating_mul(units)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use onrush_types::RuntimeKind;

    use super::*;
    use crate::testing::bench;

    #[tokio::test(start_paused = true)]
    async fn code_is_renewed_until_its_commit() {
        let bench = bench();
        let spec = FunctionSpec::new(RuntimeKind::Wasm, bench.artifacts.add(b"component"));
        let code = bench.api.keep_code([&spec]);
        sleep(RENEWAL_INTERVAL * 5 / 2).await;
        code.confirm().await.unwrap();
        sleep(RENEWAL_INTERVAL * 2).await;
        assert_eq!(*bench.artifacts.secured.lock().unwrap(), [spec.artifact.digest; 2]);
    }
}
