//! Asks which artifacts the cluster lacks, and sends them.

use std::{collections::HashSet, io::Read as _, iter, sync::Arc};

use futures::{StreamExt as _, future::ready, stream};
use onrush_project::artifact::LocalArtifact;
use onrush_proto::v1::{self, FindMissingRequest, UploadHead, UploadRequest, upload_request::Part};
use onrush_types::{ArtifactRef, Code};
use parking_lot::Mutex;

use crate::{client::ApiClient, error::CliError};

/// Bytes per message of an upload.
const CHUNK_BYTES: usize = 256 << 10;

/// The most artifacts that a node accepts in one query.
const MAX_QUERIED: usize = 256;

/// Each missing artifact once.
pub(super) async fn find_missing(client: &ApiClient, artifacts: &[ArtifactRef]) -> Result<Vec<ArtifactRef>, CliError> {
    let to_wire = |artifact: &ArtifactRef| v1::Artifact { digest: artifact.digest.to_string(), size: artifact.size };
    let mut missing = HashSet::new();
    for queried in artifacts.chunks(MAX_QUERIED) {
        let request = FindMissingRequest { artifacts: queried.iter().map(to_wire).collect() };
        let response = client.functions().find_missing(request).await?.into_inner();
        missing.extend(response.artifacts.into_iter().map(|artifact| artifact.digest));
    }
    Ok(artifacts.iter().copied().filter(|artifact| missing.remove(&artifact.digest.to_string())).collect())
}

/// Sends an artifact without its parts, with one message in memory at a time.
pub(super) async fn upload_local(
    client: &ApiClient,
    artifact: &LocalArtifact,
    on_sent: impl Fn(u64) + Send + 'static,
) -> Result<(), CliError> {
    let mut content = artifact.open()?;
    let chunks = iter::from_fn(move || {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        match (&mut content).take(CHUNK_BYTES as u64).read_to_end(&mut chunk) {
            Ok(0) => None,
            Ok(_) => Some(Ok(chunk.into())),
            Err(error) => Some(Err(error)),
        }
    });
    upload_stream(client, artifact.id, stream::iter(chunks).boxed(), on_sent).await
}

pub(super) async fn upload_stream(
    client: &ApiClient,
    artifact: ArtifactRef,
    bytes: onrush_image::BlobStream,
    on_sent: impl Fn(u64) + Send + 'static,
) -> Result<(), CliError> {
    // A request of gRPC can only end, not fail.
    let read_error = Arc::new(Mutex::new(None));
    let failed = Arc::clone(&read_error);
    let chunks = bytes.scan((), move |(), chunk| ready(chunk.map_err(|error| *failed.lock() = Some(error)).ok()));
    let parts = chunks.flat_map(move |chunk| {
        on_sent(chunk.len() as u64);
        stream::iter(chunk.chunks(CHUNK_BYTES).map(|part| Part::Data(chunk.slice_ref(part))).collect::<Vec<_>>())
    });
    let head = Part::Head(UploadHead { digest: artifact.digest.to_string(), size: artifact.size });
    let messages = stream::iter([head]).chain(parts).map(|part| UploadRequest { part: Some(part) });

    let uploaded = client.functions().upload(messages.boxed()).await;
    let read_error = read_error.lock().take();
    match read_error {
        Some(error) => {
            Err(CliError::new(Code::Unavailable, format!("cannot read it: {error}; deploy again to continue")))
        }
        None => Ok(uploaded.map(drop)?),
    }
}
