//! Remembers the base images that this node has fetched or read.

use std::{
    collections::HashMap,
    sync::{Arc, PoisonError},
    time::SystemTime,
};

use onrush_runtime::PythonPlatform;
use onrush_types::{ArtifactRef, ImageRef, ManagedRuntime};
use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time::Instant,
};

use crate::ApiError;

/// What this node knows about each configured base image, by name.
#[derive(Default)]
pub(crate) struct ArchivedImages(std::sync::Mutex<HashMap<String, Arc<Mutex<KnownImage>>>>);

#[derive(Default)]
pub(crate) struct KnownImage {
    /// Reading an archive hashes all of it.
    pub(crate) archived: Option<(FileStamp, ImageRef)>,
    /// A pull that no deploy has taken yet.
    pub(crate) pulled: Option<(Instant, Result<ImageRef, ApiError>)>,
    /// For the image with this configuration. Finding it reads all layers.
    pub(crate) python: Option<((ArtifactRef, ManagedRuntime), PythonPlatform)>,
}

/// The size and the modification time of a file.
pub(crate) type FileStamp = (u64, SystemTime);

impl ArchivedImages {
    pub(crate) async fn lock(&self, name: &str) -> OwnedMutexGuard<KnownImage> {
        let known = Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(name.into()).or_default());
        known.lock_owned().await
    }
}
