//! Requests for the content of objects in an S3 service. Content has the name `FOLDER/ab/SHA256`.

use std::{io, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future::ready, stream};
use object_store::{
    Error, GetOptions, ObjectMeta, ObjectStore as _, PutMode, PutMultipartOptions, PutOptions, PutPayload, RetryConfig,
    WriteMultipart,
    aws::{AmazonS3, AmazonS3Builder},
    path::Path,
};
use onrush_catalog::{ArtifactError, ByteStream};
use onrush_system::LogLimit;
use onrush_types::{ArtifactRef, Digest};
use tracing::warn;

use super::{config::S3Config, credentials::CredentialsFile, transport::S3Transport};

/// How often and how long a failed request is repeated. A client waits meanwhile.
const RETRIES: usize = 5;
const RETRY_TIME: Duration = Duration::from_secs(15);

/// The shortest time between two log lines about failed requests.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// What clients learn about a failed request. The service's own error names the endpoint and the bucket.
const FAILED: &str = "the S3 service of [tune.objects.s3] has failed; the node's log has the reason";

/// Larger content is sent in parts of this size. The service accepts up to 10,000 parts.
const PART_BYTES: usize = 8 << 20;

/// Parts of an upload that are sent at the same time.
const CONCURRENT_PARTS: usize = 4;

/// The file that says which cluster the folder belongs to.
const OWNER: &str = "cluster";

/// The content in an S3 service.
pub(super) struct S3Content {
    client: AmazonS3,
    folder: String,
    failure_log: LogLimit,
}

/// Content in the service.
pub(super) struct StoredContent {
    pub(super) digest: Digest,
    pub(super) size: u64,
    /// By the clock of the service. In seconds, because only its lists are more precise.
    pub(super) modified_s: i64,
}

impl StoredContent {
    fn new(digest: Digest, found: &ObjectMeta) -> Self {
        Self { digest, size: found.size, modified_s: found.last_modified.timestamp() }
    }
}

impl S3Content {
    /// Reads the credentials. Sends no request yet.
    pub(super) fn new(config: &S3Config) -> Result<Self, String> {
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&config.bucket)
            .with_region(&config.region)
            .with_credentials(Arc::new(CredentialsFile::open(&config.credentials)?))
            .with_retry(RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIME, ..RetryConfig::default() })
            .with_allow_http(true)
            // Not all services have it.
            .with_disable_bulk_delete(true)
            .with_http_connector(S3Transport::new(config)?);
        if let Some(endpoint) = &config.endpoint {
            builder = builder.with_endpoint(endpoint);
        }
        let client = builder.build().map_err(|error| error.to_string())?;
        Ok(Self {
            client,
            folder: config.folder.trim_matches('/').to_owned(),
            failure_log: LogLimit::new(1, LOG_INTERVAL),
        })
    }

    fn path(&self, digest: Digest) -> Path {
        let name = digest.to_string();
        Path::from(format!("{}/{}/{name}", self.folder, &name[..2]))
    }

    fn owner_path(&self) -> Path {
        Path::from(format!("{}/{OWNER}", self.folder))
    }

    /// The id of the cluster that owns the folder. [`ArtifactError::Rejected`] if the service forbids the read.
    pub(super) async fn read_owner(&self) -> Result<Option<String>, ArtifactError> {
        let read = async { self.client.get_opts(&self.owner_path(), GetOptions::default()).await?.bytes().await };
        match read.await {
            Ok(owner) => Ok(Some(String::from_utf8_lossy(&owner).trim().to_owned())),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error @ Error::PermissionDenied { .. }) => {
                Err(ArtifactError::Rejected(self.report(&error).to_string()))
            }
            Err(error) => Err(self.report(&error)),
        }
    }

    /// Stores the owner, unless the folder has one.
    pub(super) async fn create_owner(&self, cluster: &str) -> Result<(), ArtifactError> {
        let options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
        match self.client.put_opts(&self.owner_path(), PutPayload::from(cluster.to_owned()), options).await {
            Ok(_) | Err(Error::AlreadyExists { .. }) => Ok(()),
            Err(error) => Err(self.report(&error)),
        }
    }

    pub(super) async fn write_owner(&self, cluster: &str) -> Result<(), ArtifactError> {
        let owner = PutPayload::from(cluster.to_owned());
        let written = self.client.put_opts(&self.owner_path(), owner, PutOptions::default()).await;
        written.map(drop).map_err(|error| self.report(&error))
    }

    /// All content in the service.
    pub(super) async fn list(&self) -> Result<Vec<StoredContent>, ArtifactError> {
        let folder = Path::from(self.folder.as_str());
        let stored = self.client.list(Some(&folder)).try_filter_map(|found| {
            let digest = found.location.filename().and_then(|name| name.parse().ok());
            // Another cluster may have a folder inside this one.
            let digest = digest.filter(|digest| self.path(*digest) == found.location);
            ready(Ok(digest.map(|digest| StoredContent::new(digest, &found))))
        });
        stored.try_collect().await.map_err(|error| self.report(&error))
    }

    /// What the service says about content, if it has it.
    pub(super) async fn find(&self, digest: Digest) -> Result<Option<StoredContent>, ArtifactError> {
        let options = GetOptions { head: true, ..GetOptions::default() };
        match self.client.get_opts(&self.path(digest), options).await {
            Ok(found) => Ok(Some(StoredContent::new(digest, &found.meta))),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.report(&error)),
        }
    }

    pub(super) async fn delete(&self, digest: Digest) -> Result<(), ArtifactError> {
        let mut deleted = self.client.delete_stream(stream::iter([Ok(self.path(digest))]).boxed());
        match deleted.next().await {
            None | Some(Ok(_) | Err(Error::NotFound { .. })) => Ok(()),
            Some(Err(error)) => Err(self.report(&error)),
        }
    }

    async fn push_in_parts(&self, path: &Path, bytes: ByteStream) -> Result<(), ArtifactError> {
        let upload = self.client.put_multipart_opts(path, PutMultipartOptions::default()).await;
        let upload = upload.map_err(|error| self.report(&error))?;
        let mut parts = WriteMultipart::new_with_chunk_size(upload, PART_BYTES);
        let sent = self.send_parts(&mut parts, bytes).await;
        if let Err(error) = sent {
            // If this fails too, the service keeps the parts until its own rules delete them.
            let _is_deleted = parts.abort().await.is_ok();
            return Err(error);
        }
        parts.finish().await.map(drop).map_err(|error| self.report(&error))
    }

    pub(super) async fn upload(&self, artifact: ArtifactRef, bytes: ByteStream) -> Result<(), ArtifactError> {
        let path = self.path(artifact.digest);
        if artifact.size > PART_BYTES as u64 {
            return self.push_in_parts(&path, bytes).await;
        }
        let chunks: Vec<Bytes> = bytes.try_collect().await.map_err(read_failed)?;
        let stored = self.client.put_opts(&path, chunks.into_iter().collect(), PutOptions::default()).await;
        stored.map(drop).map_err(|error| self.report(&error))
    }

    pub(super) async fn download(&self, artifact: ArtifactRef, range: Range<u64>) -> Result<ByteStream, ArtifactError> {
        let range = (range != (0..artifact.size)).then(|| range.into());
        match self.client.get_opts(&self.path(artifact.digest), GetOptions { range, ..GetOptions::default() }).await {
            Ok(found) if found.meta.size == artifact.size => {
                let broke_off = |error| {
                    warn!(%error, "download from the S3 service broke off");
                    io::Error::other(FAILED)
                };
                Ok(found.into_stream().map_err(broke_off).boxed())
            }
            Ok(found) => {
                warn!(path = %found.meta.location, size = found.meta.size, "file in the S3 bucket has a wrong size");
                Err(ArtifactError::Missing(artifact.digest))
            }
            Err(Error::NotFound { .. }) => Err(ArtifactError::Missing(artifact.digest)),
            Err(error) => Err(self.report(&error)),
        }
    }

    async fn send_parts(&self, parts: &mut WriteMultipart, mut bytes: ByteStream) -> Result<(), ArtifactError> {
        while let Some(chunk) = bytes.next().await {
            parts.put(chunk.map_err(read_failed)?);
            parts.wait_for_capacity(CONCURRENT_PARTS).await.map_err(|error| self.report(&error))?;
        }
        Ok(())
    }

    /// Logs the reason, and returns the error for clients.
    fn report(&self, error: &Error) -> ArtifactError {
        if self.failure_log.admit().is_some() {
            warn!(%error, "request to the S3 service failed");
        }
        ArtifactError::Unavailable(FAILED.to_owned())
    }
}

fn read_failed(error: io::Error) -> ArtifactError {
    ArtifactError::Internal(format!("the object cannot be read: {error}"))
}
