//! An outside service that stores blobs durably, such as S3. Copies of its blobs on the nodes are only a cache.

use std::ops::Range;

use async_trait::async_trait;
use onrush_catalog::{ArtifactError, ByteStream};
use onrush_types::ArtifactRef;

/// A service outside of the cluster. Blobs that it lacks are replicated among the nodes, as without such a service.
#[async_trait]
pub trait BackingStore: Send + Sync + 'static {
    /// The blobs that the service does not keep for this cluster. May rely on earlier responses of the service.
    ///
    /// # Errors
    /// The service has failed.
    async fn find_missing(&self, blobs: Vec<ArtifactRef>) -> Result<Vec<ArtifactRef>, ArtifactError>;

    /// Asks the service whether it keeps a blob, so that a cached copy may be deleted.
    ///
    /// # Errors
    /// The service has failed.
    async fn contains(&self, artifact: ArtifactRef) -> Result<bool, ArtifactError>;

    /// Whether this cluster may send blobs to the service.
    ///
    /// # Errors
    /// The service has failed.
    async fn is_writable(&self) -> Result<bool, ArtifactError>;

    /// Stores a blob.
    ///
    /// # Errors
    /// The service has failed, or is not writable.
    async fn upload(&self, artifact: ArtifactRef, bytes: ByteStream) -> Result<(), ArtifactError>;

    /// Reads a range of a blob, which must lie within its size. The bytes are not verified.
    ///
    /// # Errors
    /// [`ArtifactError::Missing`] if the service lacks the blob.
    async fn download(&self, artifact: ArtifactRef, range: Range<u64>) -> Result<ByteStream, ArtifactError>;
}
