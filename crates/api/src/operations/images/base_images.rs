//! Fetches the base images of managed runtimes. A client first asks for the platform and then deploys, and both need
//! the image. The deploy takes what the question has fetched, because registries limit the rate of pulls.

use std::{
    fs::File,
    io::{self, BufReader},
    path::Path,
    time::Duration,
};

use onrush_image::{ImageConfig, ImageReference, PythonImage, SourceImage, host_architecture};
use onrush_runtime::PythonPlatform;
use onrush_types::{Code, ImageRef, ManagedRuntime};
use tokio::time::Instant;

use crate::{Api, ApiError, state::KnownImage};

/// How long the outcome of a pull waits for its deploy.
const PULL_VALIDITY: Duration = Duration::from_secs(60);

fn is_archive(name: &str) -> bool {
    name.starts_with(['/', '.'])
}

/// False if the setting has named another image since. An image does not say from which archive it was read.
pub(super) fn may_be_from(image: &ImageRef, name: &str) -> bool {
    is_archive(name) || name.parse::<ImageReference>().is_ok_and(|named| named.to_string() == image.reference)
}

impl Api {
    /// The image for a deploy. The next one pulls again.
    pub(super) async fn take_base_image(&self, name: &str) -> Result<ImageRef, ApiError> {
        let mut known = self.archived_images.lock(name).await;
        let image = self.fetch_base_image(name, &mut known).await;
        known.pulled = None;
        image
    }

    /// If the image cannot be fetched, the last result still holds: a deploy then keeps its image, or is refused.
    pub(super) async fn describe_base_image(
        &self,
        name: &str,
        runtime: ManagedRuntime,
    ) -> Result<PythonPlatform, ApiError> {
        let mut known = self.archived_images.lock(name).await;
        let image = self.fetch_base_image(name, &mut known).await.ok();
        let is_new = |image: &ImageRef| known.python.as_ref().is_none_or(|(key, _)| *key != (image.config, runtime));
        if let Some(image) = image.filter(is_new) {
            known.python = Some(((image.config, runtime), self.read_python(&image, runtime).await?));
        }
        Ok(known.python.as_ref().map(|(_, python)| python.clone()).unwrap_or_default())
    }

    /// Docker's images of Node.js state their version in a variable.
    pub(super) async fn read_node_version(&self, name: &str) -> Option<String> {
        let mut known = self.archived_images.lock(name).await;
        let image = self.fetch_base_image(name, &mut known).await.ok()?;
        let config = tokio::fs::read(self.deps.artifacts.open(image.config).await.ok()?).await.ok()?;
        ImageConfig::parse(&config).ok()?.variable("NODE_VERSION").map(str::to_owned)
    }

    async fn fetch_base_image(&self, name: &str, known: &mut KnownImage) -> Result<ImageRef, ApiError> {
        if is_archive(name) {
            return self.read_base_image(name, known).await;
        }
        if let Some((_, outcome)) = known.pulled.as_ref().filter(|(at, _)| at.elapsed() < PULL_VALIDITY) {
            return outcome.clone();
        }
        let pull = async { self.store_image(SourceImage::pull(name.parse()?, host_architecture()).await?).await };
        let outcome = pull.await;
        known.pulled = Some((Instant::now(), outcome.clone()));
        outcome
    }

    async fn read_base_image(&self, name: &str, known: &mut KnownImage) -> Result<ImageRef, ApiError> {
        // The time of a directory says nothing about its content.
        let file = tokio::fs::metadata(name).await.ok().filter(std::fs::Metadata::is_file);
        let stamp = file.and_then(|file| Some((file.len(), file.modified().ok()?)));
        if let Some((_, image)) = known.archived.as_ref().filter(|(known, _)| Some(*known) == stamp)
            && self.has_all_parts(image).await
        {
            return Ok(image.clone());
        }
        let image = self.store_image(SourceImage::open(Path::new(name), host_architecture()).await?).await?;
        known.archived = stamp.map(|stamp| (stamp, image.clone()));
        Ok(image)
    }

    async fn has_all_parts(&self, image: &ImageRef) -> bool {
        for artifact in image.artifacts().collect::<Vec<_>>() {
            if self.deps.artifacts.local_size(artifact.digest).await != Some(artifact.size) {
                return false;
            }
        }
        true
    }

    async fn read_python(&self, image: &ImageRef, runtime: ManagedRuntime) -> Result<PythonPlatform, ApiError> {
        let mut layers = Vec::new();
        for layer in &image.layers {
            layers.push(self.deps.artifacts.open(*layer).await?);
        }
        let read = tokio::task::spawn_blocking(move || {
            let mut python = PythonImage::default();
            for layer in layers {
                python.add_layer(BufReader::new(File::open(layer)?), &runtime.to_string())?;
            }
            io::Result::Ok(python)
        });

        let python = read.await.map_err(io::Error::other).and_then(|python| python).map_err(|error| {
            ApiError::new(Code::Unavailable, format!("cannot read the base image {}: {error}", image.reference))
        })?;
        let version = python.version().unwrap_or_default().to_owned();
        Ok(PythonPlatform { version, c_library: python.c_library().unwrap_or_default() })
    }
}
