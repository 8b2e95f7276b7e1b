//! Upload and download of artifacts.

use std::{
    collections::HashSet,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::{StreamExt as _, stream};
use onrush_catalog::{ArtifactError, ByteStream, Function};
use onrush_runtime::PythonPlatform;
use onrush_types::{ArtifactRef, ClusterVersion, Code, Digest, ManagedRuntime};
use tokio::sync::{Mutex, OwnedSemaphorePermit};

use super::acquire_permit;
use crate::{Api, ApiError, Operation, access::caller_identity, parse};

/// Maximum number of artifacts in one query.
const MAX_QUERIED: usize = 256;

/// What the sender announces before the bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct AnnouncedArtifact {
    /// The sha256 of the bytes.
    pub digest: Option<Digest>,
    /// The number of bytes.
    pub size: Option<u64>,
    /// Whether the sender reads no answer before it has sent all bytes, as browsers and most clients of HTTP/1.1. They
    /// are then read even if this node has them already.
    pub sends_all: bool,
}

/// What code must be built for.
pub(crate) struct Platform {
    pub(crate) architecture: &'static str,
    /// The version that serves the requested runtime.
    pub(crate) runtime: Option<ManagedRuntime>,
    pub(crate) python: PythonPlatform,
    pub(crate) node_version: Option<String>,
    pub(crate) max_artifact_bytes: u64,
    pub(crate) level: ClusterVersion,
}

impl Api {
    /// An artifact on this node, for callers that may deploy one of the functions that use it. Others get the same
    /// error as for a missing artifact, because digests are not secret.
    pub async fn download(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ApiError> {
        self.allow_somewhere(Operation::TransferCode)?;
        let catalog = self.catalog(false).await?;
        let uses_it = |function: &Function| {
            function.versions.values().any(|version| version.spec.artifacts().any(|it| it.digest == digest))
                && self.may(Some(&function.name.namespace), Operation::TransferCode)
        };
        // An artifact that no function uses is for callers that may deploy in all namespaces.
        if !self.may(None, Operation::TransferCode) && !catalog.functions.values().any(|function| uses_it(function)) {
            return Err(self.not_on_this_node(digest));
        }
        self.read_artifact(digest).await
    }

    /// An artifact on this node. Without a permission check.
    pub async fn read_artifact(&self, digest: Digest) -> Result<(ArtifactRef, ByteStream), ApiError> {
        self.deps.artifacts.read(digest).await.map_err(|error| match error {
            ArtifactError::Missing(_) => self.not_on_this_node(digest),
            other => other.into(),
        })
    }

    fn not_on_this_node(&self, digest: Digest) -> ApiError {
        let why = format!("artifact {digest} is not on node {}; upload it to this node first", self.deps.node);
        ApiError::new(Code::NotFound, why)
    }

    /// The artifacts that the caller has to upload. Those of functions that it may deploy are in the cluster; whether
    /// others are, it learns only if it may deploy everywhere.
    pub(crate) async fn find_missing(&self, artifacts: Vec<ArtifactRef>) -> Result<Vec<ArtifactRef>, ApiError> {
        self.allow_somewhere(Operation::TransferCode)?;
        if artifacts.len() > MAX_QUERIED {
            return Err(ApiError::bad_request(format!("artifacts: at most {MAX_QUERIED}, not {}", artifacts.len())));
        }
        let catalog = self.catalog(false).await?;
        let functions = catalog.functions.values();
        let permitted = functions.filter(|function| self.may(Some(&function.name.namespace), Operation::TransferCode));
        let versions = permitted.flat_map(|function| function.versions.values());
        let used: HashSet<_> = versions.flat_map(|version| version.spec.artifacts()).collect();
        let sees_all = self.may(None, Operation::TransferCode);

        let mut missing = Vec::new();
        for artifact in artifacts {
            // A deploy needs a copy on this node anyway. If no node has an intact one, the upload repairs that.
            let is_present = if used.contains(&artifact) {
                self.deps.artifacts.open(artifact).await.is_ok()
            } else {
                sees_all && self.deps.artifacts.local_size(artifact.digest).await == Some(artifact.size)
            };
            missing.extend((!is_present).then_some(artifact));
        }
        Ok(missing)
    }

    /// What a client must know to build code for this node. `runtime` may be empty.
    pub(crate) async fn describe_platform(&self, runtime: &str) -> Result<Platform, ApiError> {
        self.allow_somewhere(Operation::TransferCode)?;
        let mut platform = Platform {
            architecture: onrush_image::host_architecture(),
            runtime: None,
            python: PythonPlatform::default(),
            node_version: None,
            max_artifact_bytes: self.config.max_artifact,
            level: self.catalog(false).await?.level(),
        };
        if let Some(wanted) = parse::runtime(runtime)?.managed() {
            platform.runtime = Some(self.resolve_runtime(wanted).await?);
            platform.python = self.describe_python(wanted).await?;
            platform.node_version = self.find_node_version(wanted).await?;
        }
        Ok(platform)
    }

    /// A permit for one more concurrent upload.
    pub fn acquire_upload_permit(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        acquire_permit(&self.uploads, "uploads")
    }

    /// Stores bytes on this node's disk. A deploy replicates them.
    pub(crate) async fn upload(
        &self,
        announced: AnnouncedArtifact,
        bytes: ByteStream,
    ) -> Result<ArtifactRef, ApiError> {
        self.allow_somewhere(Operation::TransferCode)?;
        let _permit = self.acquire_upload_permit()?;
        self.store_artifact(announced, bytes).await
    }

    /// Stores bytes for a caller that has an upload permit. Without a permission check.
    pub async fn store_artifact(
        &self,
        announced: AnnouncedArtifact,
        bytes: ByteStream,
    ) -> Result<ArtifactRef, ApiError> {
        let limit = self.config.max_artifact;
        let too_large = || {
            let most = bytesize::ByteSize(limit);
            ApiError::new(
                Code::TooLarge,
                format!("the artifact is larger than {most}, the limit of this node ([tune.artifacts] max-artifact)"),
            )
        };
        if announced.size.is_some_and(|size| size > limit) {
            return Err(too_large());
        }
        // If it expects nothing, the store hashes all bytes, which proves that the caller has them.
        let expected = match announced.digest.zip(announced.size) {
            Some((digest, size)) if self.may_skip_upload(digest).await? => Some(ArtifactRef { digest, size }),
            Some(_) | None => None,
        };
        let is_too_large = Arc::new(AtomicBool::new(false));
        let bounded = bounded(bytes, limit, self.config.upload_idle, Arc::clone(&is_too_large));
        let bytes = Arc::new(Mutex::new(bounded.fuse()));
        let artifact = match self.deps.artifacts.put(borrow_stream(&bytes), expected).await {
            Err(_) if is_too_large.load(Ordering::Relaxed) => return Err(too_large()),
            other => other?,
        };
        if announced.sends_all {
            // The store reads nothing of an artifact that it has already.
            let mut rest = borrow_stream(&bytes);
            while let Some(Ok(_)) = rest.next().await {}
        }
        match announced.digest {
            Some(digest) if digest != artifact.digest => {
                let found = artifact.digest;
                let why = format!("the bytes do not match the announced digest: expected sha256 {digest}, got {found}");
                Err(ApiError::bad_request(why))
            }
            Some(_) | None => {
                self.upload_receipts.record(artifact.digest, caller_identity());
                Ok(artifact)
            }
        }
    }
}

/// A stream that reads from `bytes`. What it leaves can be read later.
fn borrow_stream(bytes: &Arc<Mutex<stream::Fuse<ByteStream>>>) -> ByteStream {
    Box::pin(stream::unfold(Arc::clone(bytes), |bytes| async move {
        let chunk = bytes.lock().await.next().await?;
        Some((chunk, bytes))
    }))
}

/// The stream, which fails if it exceeds `limit` bytes or stalls for `idle`.
fn bounded(bytes: ByteStream, limit: u64, idle: std::time::Duration, is_too_large: Arc<AtomicBool>) -> ByteStream {
    let start = Some((bytes, 0_u64));
    Box::pin(stream::unfold(start, move |state| {
        let is_too_large = Arc::clone(&is_too_large);
        async move {
            let (mut bytes, mut seen) = state?;
            let chunk = match tokio::time::timeout(idle, bytes.next()).await {
                Ok(chunk) => chunk?,
                Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, format!("the upload stalled for {idle:?}"))),
            };
            let chunk = chunk.and_then(|chunk| {
                seen += chunk.len() as u64;
                if seen > limit {
                    is_too_large.store(true, Ordering::Relaxed);
                    return Err(io::Error::new(io::ErrorKind::FileTooLarge, "the artifact is too large"));
                }
                Ok(chunk)
            });
            let next = chunk.is_ok().then_some((bytes, seen));
            Some((chunk, next))
        }
    }))
}
