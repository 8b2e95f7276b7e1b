//! What the API needs of its node for a backup.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use onrush_kv::StoreError;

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
