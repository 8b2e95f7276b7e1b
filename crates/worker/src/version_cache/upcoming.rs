//! Versions that start before their commit, because a release is about to move calls to them from another function.

use std::{sync::Arc, time::Duration};

use onrush_catalog::FunctionVersion;
use onrush_invoke::InvokeError;
use onrush_runtime::Prepared;
use onrush_types::{FunctionName, FunctionSpec, Revision, VersionNumber};
use tokio::time::Instant;

use super::{CachedVersion, VersionCache, prepare::prepare_error};

/// How long a started version waits for its commit, which waits for the slowest worker.
const MAX_COMMIT_WAIT: Duration = Duration::from_secs(60);

/// A version that has a process, but is not in the catalog. No call can reach it.
pub(super) struct UpcomingVersion {
    version: Arc<CachedVersion>,
    prepared: Arc<dyn Prepared>,
    started_at: Instant,
}

impl VersionCache {
    pub(crate) async fn start_upcoming(
        self: &Arc<Self>,
        function: FunctionName,
        number: VersionNumber,
        spec: FunctionSpec,
    ) -> Result<(), InvokeError> {
        let definition = FunctionVersion { function, number, revision: Revision::default(), created_ms: 0, spec };
        let version = CachedVersion::new(Arc::new(definition), Revision::default());
        let prepared = self.run_preparation(&version).await?;
        prepared.start_one().await.map_err(prepare_error)?;
        self.upcoming.lock().push(UpcomingVersion { version, prepared, started_at: Instant::now() });
        Ok(())
    }

    /// What was started for this version, unless its secrets have changed since.
    pub(super) fn take_upcoming(&self, wanted: &CachedVersion) -> Option<Arc<dyn Prepared>> {
        let is_wanted = |UpcomingVersion { version, .. }: &mut UpcomingVersion| {
            let (one, other) = (&version.definition, &wanted.definition);
            (&one.function, one.number, &one.spec) == (&other.function, other.number, &other.spec)
                && *version.secrets.lock() == *wanted.secrets.lock()
        };
        self.upcoming.lock().extract_if(.., is_wanted).next().map(|upcoming| upcoming.prepared)
    }

    /// Ends the versions whose release was refused.
    pub(crate) fn end_uncommitted(&self) {
        self.upcoming.lock().retain(|upcoming| upcoming.started_at.elapsed() < MAX_COMMIT_WAIT);
    }
}
