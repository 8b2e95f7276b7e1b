//! Backups, and the release of the work that a restored cluster holds.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use onrush_async_calls::HeldWork;
use onrush_kv::StoreError;

use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
};

/// How many calls or runs one request counts or releases at most.
const MAX_HELD: u64 = 10_000;

/// Files of a backup in chunks, each with the name of its file. The chunks of a file are consecutive.
pub type BackupStream = BoxStream<'static, Result<(String, Bytes), StoreError>>;

/// What a client wants in its backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BackupOptions {
    /// The content of all objects. By default it is included unless it is in an S3 service.
    pub with_objects: Option<bool>,
    /// Objects and code that cannot be read are listed, and do not fail the backup.
    pub skips_unreadable: bool,
}

/// Reads everything that a new cluster needs to take over.
#[async_trait]
pub trait BackupSource: Send + Sync {
    /// Starts a backup that has every write that was acknowledged before.
    ///
    /// # Errors
    /// The catalog or a group of stores has no quorum.
    async fn start(self: Arc<Self>, options: BackupOptions) -> Result<BackupStream, StoreError>;
}

impl Api {
    /// A backup, whose first byte is sent after its line in the audit log.
    pub(crate) async fn backup(&self, options: BackupOptions) -> Result<BackupStream, ApiError> {
        self.allow(None, Operation::BackUp)?;
        let chunks = Arc::clone(&self.parts.state_backup).start(options).await?;
        self.record_before().await?;
        Ok(chunks)
    }

    /// Counts the calls, runs and triggers from a backup that wait for their release.
    pub(crate) async fn count_held(&self) -> Result<HeldWork, ApiError> {
        self.allow(None, Operation::CountHeld)?;
        Ok(self.parts.workflows.count_held(MAX_HELD).await?)
    }

    /// Lets the calls, runs and triggers from a backup start.
    pub(crate) async fn release_held(self: &Arc<Self>) -> Result<HeldWork, ApiError> {
        audit::about(AuditedChange::new("calls release", "*/*", None));
        self.allow(None, Operation::ReleaseHeld)?;
        let workflows = Arc::clone(&self.parts.workflows);
        self.owned(async move { Ok(workflows.release_held(MAX_HELD).await?) }).await
    }
}
