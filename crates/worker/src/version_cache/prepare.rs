//! Preparing a version: fetch its artifact, decrypt its secrets, let the runtime compile it. It is done once, however
//! many calls wait for it, and after a failure again only when a backoff has passed.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::FutureExt;
use onrush_catalog::{ArtifactError, open_further_artifacts};
use onrush_invoke::{InvokeError, Reached};
use onrush_runtime::{Artifact, PrepareError, Prepared};
use onrush_types::{Backoff, Code};
use tokio::time::{Instant, timeout};

use super::{CachedVersion, VersionCache, cached_version::PrepareState};
use crate::logs::route_secrets::RoutedLog;

impl VersionCache {
    /// Waits until the version is ready, and starts its preparation if necessary. The preparation goes on when the
    /// caller is cancelled.
    pub(crate) async fn prepare(
        self: &Arc<Self>,
        version: &Arc<CachedVersion>,
    ) -> Result<Arc<dyn Prepared>, InvokeError> {
        let mut state = version.state.subscribe();
        self.start_preparing(version);
        let is_done = |state: &PrepareState| matches!(state, PrepareState::Ready | PrepareState::Failed { .. });
        let done = state.wait_for(is_done).await;
        match done.as_deref() {
            Ok(PrepareState::Failed { error, retry_at, .. }) => {
                let backoff_left = retry_at.saturating_duration_since(Instant::now());
                Err(error.clone().retry_after(backoff_left.max(Duration::from_secs(1))))
            }
            Ok(_) | Err(_) => {
                version.prepared().cloned().ok_or_else(|| unavailable("the version is not prepared; this is a bug"))
            }
        }
    }

    /// Prepares a version before its first call, unless that failed before, and then waits until the node is idle:
    /// preparing many versions in a row would take a core from the calls.
    pub(crate) async fn prefetch(self: &Arc<Self>, version: &Arc<CachedVersion>) {
        let kind = version.definition.spec.runtime;
        let has_runtime = self.resources.runtimes.iter().any(|runtime| runtime.kind() == kind);
        if !has_runtime || version.prepared().is_some() || version.has_failed() {
            return;
        }
        if version.definition.spec.process.warm > 0 {
            // Its start may take long, and must not delay the other versions.
            return self.start_preparing(version);
        }
        // A failure is in the log already, and the next call of the version gets it as its error.
        self.prepare(version).await.ok();
        self.wait_until_idle().await;
    }

    /// Starts the preparation, unless it is in progress or done, or has failed and the backoff has not passed.
    pub(crate) fn start_preparing(self: &Arc<Self>, version: &Arc<CachedVersion>) {
        let now = Instant::now();
        let is_started = version.state.send_if_modified(|state| {
            let failures = match state {
                PrepareState::NotStarted => 0,
                PrepareState::Failed { failures, retry_at, .. } if *retry_at <= now => *failures,
                PrepareState::InProgress { .. } | PrepareState::Ready | PrepareState::Failed { .. } => return false,
            };
            *state = PrepareState::InProgress { failures, since: now };
            true
        });
        if is_started {
            let cache = Arc::clone(self);
            let version = Arc::clone(version);
            self.tasks.spawn(async move {
                let work = AssertUnwindSafe(cache.run_preparation(&version)).catch_unwind();
                let outcome = tokio::select! {
                    outcome = work => outcome.unwrap_or_else(|_| Err(unavailable("preparing the version panicked"))),
                    () = cache.stop.cancelled() => Err(unavailable("this node is stopping")),
                };
                cache.resources.metrics.prepare.record(now.elapsed());
                cache.finish_preparation(&version, outcome);
            });
        }
    }

    /// Only the download has a time limit here. The rest waits for a core on a busy node, and the runtimes bound it.
    pub(super) async fn run_preparation(
        self: &Arc<Self>,
        version: &CachedVersion,
    ) -> Result<Arc<dyn Prepared>, InvokeError> {
        let definition = &version.definition;
        let kind = definition.spec.runtime;
        let mut runtimes = self.resources.runtimes.iter().zip(&self.parallel);
        let Some((runtime, parallel)) = runtimes.find(|(runtime, _)| runtime.kind() == kind) else {
            return Err(unavailable(format!("this node does not run {} functions", kind.name())));
        };

        let artifacts = &*self.resources.artifacts;
        let download = async {
            let path = if version.is_built_in() {
                self.open_built_in().await?
            } else {
                artifacts.open(definition.spec.artifact).await?
            };
            Ok::<_, ArtifactError>((path, open_further_artifacts(artifacts, &definition.spec).await?))
        };
        let limit = self.config.prepare_timeout;
        let late = |_| unavailable(format!("the download took longer than {limit:?} ([tune.worker] prepare-timeout)"));
        let (path, files) = timeout(limit, download).await.map_err(late)?.map_err(artifact_error)?;
        runtime.install(&definition.spec).await.map_err(prepare_error)?;

        // Acquired after the download, so that a slow peer does not keep other versions from being compiled.
        let permit = parallel.acquire().await.map_err(|_| unavailable("this node is stopping"))?;
        let catalog = self.resources.secrets.catalog.borrow().clone();
        let secrets = self.resources.secrets.decrypt_for(&catalog, definition).map_err(unavailable)?;
        *version.secrets.lock() = Some(secrets.clone());
        if let Some(prepared) = self.take_upcoming(version) {
            return Ok(prepared);
        }
        let artifact = Artifact {
            function: definition.function.clone(),
            version: definition.number,
            path,
            digest: definition.spec.artifact.digest,
            files,
            spec: Arc::new(definition.spec.clone()),
            secrets,
            log: Arc::new(RoutedLog {
                log: self.resources.logs.guest_log(definition.function.clone(), definition.number),
                function: definition.function.clone(),
                catalog: self.resources.secrets.catalog.clone(),
            }),
        };
        let prepared = runtime.prepare(artifact).await.map_err(prepare_error)?;
        drop(permit);
        // Otherwise the first picture would wait for the compiler.
        for component in self.built_ins_for(definition) {
            self.prepare(&component).await?;
        }

        // While an earlier version serves the calls, none of them has to wait for the first instance.
        if self.ready_before(version).is_some() {
            prepared.start_one().await.map_err(prepare_error)?;
        } else if definition.spec.process.warm > 0 {
            // Meanwhile, other nodes take the calls. After a failure the runtime tries again, and reports it.
            prepared.check_start().await.ok();
        }
        Ok(prepared)
    }

    fn finish_preparation(&self, version: &CachedVersion, outcome: Result<Arc<dyn Prepared>, InvokeError>) {
        let definition = &version.definition;
        match outcome {
            Ok(prepared) => {
                self.resources.metrics.prepared.increment(1);
                // Only one task at a time prepares a version, and none does after a success.
                version.prepared.set(prepared).ok();
                self.record_ready(definition);
                version.state.send_replace(PrepareState::Ready);
            }
            Err(error) => {
                self.resources.metrics.not_prepared.increment(1);
                let earlier_failures = version.failures();
                let failures = earlier_failures + 1;
                let backoff = self.backoff(earlier_failures);
                let retry_at = Instant::now() + backoff;
                tracing::warn!(
                    function = %definition.function,
                    version = %definition.number,
                    failures,
                    ?backoff,
                    %error,
                    "preparing a version failed"
                );
                version.state.send_replace(PrepareState::Failed { failures, error, retry_at });
            }
        }
    }

    fn backoff(&self, earlier_failures: u32) -> Duration {
        Backoff { initial: self.config.prepare_backoff, max: self.config.prepare_backoff_max }.delay(earlier_failures)
    }
}

fn unavailable(message: impl Into<String>) -> InvokeError {
    InvokeError::refused(Code::Unavailable, message).retry_after(Duration::from_secs(1))
}

fn artifact_error(error: ArtifactError) -> InvokeError {
    unavailable(format!("this node cannot get the artifact of the function: {error}"))
}

pub(super) fn prepare_error(error: PrepareError) -> InvokeError {
    match error {
        PrepareError::Unfit(why) => {
            // The function is at fault, on every node alike, but nothing of it has run.
            let mut error = InvokeError::function(Code::FunctionFailed, format!("the function cannot run: {why}"));
            error.reached = Reached::NotSent;
            error
        }
        PrepareError::Failed(why) => unavailable(format!("this node could not prepare the function: {why}")),
    }
}
