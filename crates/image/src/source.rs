//! An image in a registry or an archive, whose parts can be copied to the artifact store.

use std::{io, path::Path, pin::Pin, sync::Arc};

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use onrush_types::{ArtifactRef, Digest, ImageRef};
use sha2::{Digest as _, Sha256};

use crate::{
    ImageConfig, ImageError, ImageReference,
    archive::ImageArchive,
    registry::{LoginStore, Repository, download_layer},
};

/// The bytes of a layer or a configuration. The artifact store checks them against their digest.
pub type BlobStream = Pin<Box<dyn Stream<Item = io::Result<Bytes>> + Send>>;

/// An image for the nodes' platform. Its layers have not been read.
pub struct SourceImage {
    /// Its parts.
    pub image: ImageRef,
    /// How it runs.
    pub config: ImageConfig,
    config_bytes: Bytes,
    layers: LayerSource,
}

enum LayerSource {
    Registry(Arc<Repository>),
    Archive(Arc<ImageArchive>),
}

impl SourceImage {
    /// Resolves a name in its registry, with the credentials of this process's user.
    ///
    /// # Errors
    /// The image does not exist for this processor, or the registry refuses or fails.
    pub async fn pull(reference: ImageReference, architecture: &str) -> Result<Self, ImageError> {
        let name = reference.to_string();
        let pulled = async {
            let repository = Repository::connect(reference, LoginStore::new(|name| std::env::var_os(name))).await?;
            let (config, layers) = repository.resolve(architecture).await?;
            Self::new(&name, config, layers, LayerSource::Registry(Arc::new(repository)), architecture)
        };
        // Boxed, because the retries would enlarge the future of every deploy.
        Box::pin(pulled).await.map_err(|error| error.about(&name))
    }

    /// Opens the output of `docker save`, or an OCI layout as a directory or a tar. A tar may be compressed.
    ///
    /// # Errors
    /// The path is not one of these, or has no image for this processor.
    pub async fn open(path: &Path, architecture: &str) -> Result<Self, ImageError> {
        let owned = path.to_owned();
        let architecture = architecture.to_owned();
        let opened = tokio::task::spawn_blocking(move || {
            let mut archive = ImageArchive::open(&owned)?;
            let found = archive.find_image(&architecture)?;
            let file_name = || owned.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let name = found.tag.unwrap_or_else(file_name);
            Self::new(&name, found.config, found.layers, LayerSource::Archive(Arc::new(archive)), &architecture)
        });
        let opened = opened.await.map_err(|error| ImageError::Unavailable(error.to_string()))?;
        opened.map_err(|error| error.about(path.display()))
    }

    fn new(
        name: &str,
        config_bytes: Bytes,
        layers: Vec<ArtifactRef>,
        source: LayerSource,
        architecture: &str,
    ) -> Result<Self, ImageError> {
        let config = ImageConfig::parse(&config_bytes)?;
        config.check_platform(architecture)?;
        let artifact = ArtifactRef { digest: digest_of(&config_bytes), size: config_bytes.len() as u64 };
        let image = ImageRef { reference: name.to_owned(), config: artifact, layers };
        Ok(Self { image, config, config_bytes, layers: source })
    }

    /// Reads the configuration or a layer.
    ///
    /// # Errors
    /// The source does not have it, or fails.
    pub async fn read(&self, artifact: ArtifactRef) -> Result<BlobStream, ImageError> {
        if artifact == self.image.config {
            return Ok(stream::iter([Ok(self.config_bytes.clone())]).boxed());
        }
        let bytes = match &self.layers {
            LayerSource::Archive(archive) => archive.stream_layer(artifact.digest),
            LayerSource::Registry(repository) => Box::pin(download_layer(Arc::clone(repository), artifact)).await,
        };
        bytes.map_err(|error| error.about(&self.image.reference))
    }
}

pub(crate) fn digest_of(bytes: &[u8]) -> Digest {
    Digest(Sha256::digest(bytes).into())
}

pub(crate) fn check_digest(bytes: &[u8], expected: Digest) -> Result<(), ImageError> {
    if digest_of(bytes) == expected {
        return Ok(());
    }
    Err(ImageError::Invalid(format!("it is damaged: its part sha256:{expected} does not have this digest")))
}
