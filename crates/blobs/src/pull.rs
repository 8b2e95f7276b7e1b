//! Pulls missing blobs from other nodes or the backing store. Concurrent requests for a blob share one transfer.

use std::{collections::VecDeque, sync::Arc};

use onrush_catalog::{ArtifactError, ByteStream};
use onrush_system::{Flight, Flights};
use onrush_types::{ArtifactRef, Digest, NodeId};
use tokio::{sync::watch, time::timeout};
use tracing::{debug, info};

use crate::{StoreContent, blob_writer::ReceivedPart, receive::receive_blob, store::StoreState};

/// Pulls in progress. A pull is cancelled when no caller waits for it any more.
pub(crate) type Pulls = Flights<Digest, Result<(), ArtifactError>, watch::Receiver<ReceivedPart>>;

/// Where a blob may be.
#[derive(Debug, Clone, Copy)]
pub(crate) enum BlobSource {
    BackingStore,
    Node(NodeId),
}

/// The sources of a blob that were not tried yet.
pub(crate) struct BlobSources {
    digest: Digest,
    remaining: VecDeque<BlobSource>,
    attempts_left: usize,
    backing_error: Option<ArtifactError>,
}

impl BlobSources {
    pub(crate) fn new(state: &StoreState, digest: Digest) -> Self {
        let placement = state.placement();
        let me = state.links.me;
        let mut nodes = placement.rank_sources(digest, me);
        // This node's catalog may be behind.
        let view = Arc::clone(&state.links.view.borrow());
        nodes.extend(view.alive().map(|node| node.id).filter(|id| *id != me && placement.member(*id).is_none()));

        let backing = state.backing.as_ref().map(|_| BlobSource::BackingStore);
        let remaining = backing.into_iter().chain(nodes.into_iter().map(BlobSource::Node)).collect();
        Self { digest, remaining, attempts_left: state.config.pull_attempts, backing_error: None }
    }

    /// The source to use now. After the last one, the error for the caller.
    pub(crate) fn current(&self) -> Result<BlobSource, ArtifactError> {
        let source = self.remaining.front().copied().filter(|_| self.attempts_left > 0);
        source.ok_or_else(|| self.backing_error.clone().unwrap_or(ArtifactError::Missing(self.digest)))
    }

    /// Gives up the current source.
    pub(crate) fn record_failure(&mut self, error: ArtifactError) {
        let source = self.remaining.pop_front();
        // Not counted as an attempt: peers respond to this immediately, and the only copy may be far down the list.
        if matches!(error, ArtifactError::Missing(_)) {
            return;
        }
        debug!(digest = %self.digest.short(), ?source, %error, "source of a blob failed, trying another one");
        self.attempts_left = self.attempts_left.saturating_sub(1);
        if matches!(source, Some(BlobSource::BackingStore)) {
            self.backing_error = Some(ArtifactError::Unavailable(error.to_string()));
        }
    }
}

/// Returns when the blob is stored and verified on this node.
pub(crate) async fn pull(state: &Arc<StoreState>, artifact: ArtifactRef) -> Result<(), ArtifactError> {
    start_pull(state, artifact).0.await
}

/// Joins the pull of a blob, or begins one. Returns its outcome, and how far it is.
pub(crate) fn start_pull(
    state: &Arc<StoreState>,
    artifact: ArtifactRef,
) -> (Flight<Result<(), ArtifactError>>, watch::Receiver<ReceivedPart>) {
    state.pulls.join(artifact.digest, || {
        let (progress, received) = watch::channel(ReceivedPart::default());
        (pull_with_timeout(Arc::clone(state), artifact, progress), received)
    })
}

async fn pull_with_timeout(
    state: Arc<StoreState>,
    artifact: ArtifactRef,
    progress: watch::Sender<ReceivedPart>,
) -> Result<(), ArtifactError> {
    let pull = async {
        let _permit = state.pull_slots.acquire().await.map_err(|_| ArtifactError::Missing(artifact.digest))?;
        // An upload may have brought the blob while this pull waited for its slot.
        if state.blobs.touch(artifact.digest).is_some_and(|blob| blob.verified_at.is_some()) {
            return Ok(());
        }
        pull_from_any(&state, artifact, &progress).await
    };
    let outcome = timeout(state.config.pull_timeout, pull).await;
    outcome.unwrap_or_else(|_| {
        let noun = state.content.noun();
        let digest = artifact.digest.short();
        Err(ArtifactError::Unavailable(format!("pulling {noun} {digest} took over {:?}", state.config.pull_timeout)))
    })
}

async fn pull_from_any(
    state: &StoreState,
    artifact: ArtifactRef,
    progress: &watch::Sender<ReceivedPart>,
) -> Result<(), ArtifactError> {
    let ArtifactRef { digest, size } = artifact;
    let mut sources = BlobSources::new(state, digest);
    loop {
        let source = sources.current()?;
        let bytes = match open_source(state, source, artifact).await {
            Ok(bytes) => bytes,
            Err(error) => {
                sources.record_failure(error);
                continue;
            }
        };
        match receive_blob(state, bytes, Some(artifact), progress).await {
            Ok(_) => {
                match state.content {
                    StoreContent::Code => info!(digest = %digest.short(), size, ?source, "artifact pulled"),
                    // Any read may pull an object.
                    StoreContent::Objects => debug!(digest = %digest.short(), size, ?source, "object pulled"),
                }
                return Ok(());
            }
            Err(error @ ArtifactError::Rejected(_)) => sources.record_failure(error),
            // The other errors come from this node, so another source would not help.
            Err(error) => return Err(error),
        }
    }
}

/// The whole blob, not verified.
async fn open_source(
    state: &StoreState,
    source: BlobSource,
    artifact: ArtifactRef,
) -> Result<ByteStream, ArtifactError> {
    let node = match (source, &state.backing) {
        (BlobSource::Node(node), _) => node,
        (BlobSource::BackingStore, Some(backing)) => return backing.download(artifact, 0..artifact.size).await,
        (BlobSource::BackingStore, None) => return Err(ArtifactError::Missing(artifact.digest)),
    };
    let response = timeout(state.config.idle, state.links.peers.pull(node, artifact.digest)).await;
    let (offered, bytes) = response
        .map_err(|_| ArtifactError::Unavailable(format!("node {} does not respond", state.name_of(node))))??;
    if offered != artifact {
        let node = state.name_of(node);
        return Err(ArtifactError::Rejected(format!("node {node} sends {offered:?} instead of {artifact:?}")));
    }
    Ok(bytes)
}
