//! Backups, and the release of the work that a restored cluster holds.

use std::sync::Arc;

use onrush_async_calls::HeldWork;

use crate::{
    Api, ApiError, BackupOptions, BackupStream, Operation,
    audit::{self, AuditedChange},
};

/// How many calls or runs one request counts or releases at most.
const MAX_HELD: u64 = 10_000;

impl Api {
    /// A backup, whose first byte is sent after its line in the audit log.
    pub(crate) async fn backup(&self, options: BackupOptions) -> Result<BackupStream, ApiError> {
        self.allow(None, Operation::BackUp)?;
        let chunks = Arc::clone(&self.deps.state_backup).start(options).await?;
        self.record_before().await?;
        Ok(chunks)
    }

    /// Counts the calls, runs and triggers from a backup that wait for their release.
    pub(crate) async fn count_held(&self) -> Result<HeldWork, ApiError> {
        self.allow(None, Operation::CountHeld)?;
        Ok(self.deps.workflows.count_held(MAX_HELD).await?)
    }

    /// Lets the calls, runs and triggers from a backup start.
    pub(crate) async fn release_held(self: &Arc<Self>) -> Result<HeldWork, ApiError> {
        audit::about(AuditedChange::new("calls release", "*/*", None));
        self.allow(None, Operation::ReleaseHeld)?;
        let workflows = Arc::clone(&self.deps.workflows);
        self.owned(async move { Ok(workflows.release_held(MAX_HELD).await?) }).await
    }
}
