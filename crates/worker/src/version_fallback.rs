//! Which version runs a call while the requested one is not ready on this node.

use std::sync::Arc;

use onrush_invoke::{Fallback, InvokeError};
use onrush_runtime::Prepared;
use onrush_types::Code;
use tokio::time::{Instant, timeout_at};

use crate::version_cache::{CachedVersion, VersionCache};

/// A version that is ready to run a call.
pub(crate) struct ReadyVersion {
    pub(crate) version: Arc<CachedVersion>,
    pub(crate) prepared: Arc<dyn Prepared>,
}

impl ReadyVersion {
    fn new(version: Arc<CachedVersion>) -> Option<Self> {
        let prepared = Arc::clone(version.prepared()?);
        Some(Self { version, prepared })
    }
}

impl VersionCache {
    /// The requested version once it is ready, or what the call's fallback allows instead. In any case the requested
    /// version is prepared.
    ///
    /// # Errors
    /// The version cannot be prepared here, or another node should run the call.
    pub(crate) async fn select_ready(
        self: &Arc<Self>,
        requested: &Arc<CachedVersion>,
        fallback: Fallback,
    ) -> Result<ReadyVersion, InvokeError> {
        self.start_preparing(requested);
        let earlier_version = || {
            // Calls of the other nodes have left the earlier version behind already.
            let is_allowed = fallback.earlier_version && !(fallback.other_node && self.is_late_with(requested));
            is_allowed.then(|| self.ready_before(requested)).flatten().and_then(ReadyVersion::new)
        };
        // A version that was deployed after this node had started has to be compiled, which takes long.
        if self.is_new(requested)
            && let Some(earlier) = earlier_version()
        {
            return Ok(earlier);
        }
        let requested_version = async || {
            let prepared = self.prepare(requested).await?;
            Ok(ReadyVersion { version: Arc::clone(requested), prepared })
        };
        if fallback == Fallback::default() {
            return requested_version().await;
        }
        // Other versions are mostly compiled already and load quickly.
        let latest = requested.preparing_since().unwrap_or_else(Instant::now) + self.config.switch_wait;
        match timeout_at(latest, requested_version()).await {
            Ok(Err(error)) => earlier_version().ok_or(error),
            Ok(ready) => ready,
            Err(_) => match earlier_version() {
                Some(earlier) => Ok(earlier),
                None if fallback.other_node => Err(not_ready(requested)),
                None => requested_version().await,
            },
        }
    }
}

fn not_ready(version: &CachedVersion) -> InvokeError {
    let definition = &version.definition;
    let message = format!("this node is still preparing version {} of {}", definition.number, definition.function);
    InvokeError::refused(Code::Behind, message)
}
