//! Pulls missing blobs from other nodes. Concurrent requests for a blob share one transfer.

use std::{collections::BTreeMap, sync::Arc};

use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared, WeakShared},
};
use onrush_catalog::ArtifactError;
use onrush_types::{ArtifactRef, Digest, NodeId};
use tokio::{sync::watch, time::timeout};
use tracing::{debug, info};

use crate::{StoreContent, blob_dir::ReceivedPart, placement::rank_sources, receive::receive_blob, store::StoreState};

/// Pulls in progress. A pull is cancelled when no caller waits for it any more.
pub(crate) type PullTable = BTreeMap<Digest, TableEntry>;

/// The end of a pull, for all that wait for it.
type Outcome = BoxFuture<'static, Result<(), ArtifactError>>;

pub(crate) struct TableEntry {
    outcome: WeakShared<Outcome>,
    received: watch::Receiver<ReceivedPart>,
}

/// A pull, and how far it is.
pub(crate) struct RunningPull {
    pub(crate) outcome: Shared<Outcome>,
    pub(crate) received: watch::Receiver<ReceivedPart>,
}

impl TableEntry {
    fn upgrade(&self) -> Option<RunningPull> {
        Some(RunningPull { outcome: self.outcome.upgrade()?, received: self.received.clone() })
    }
}

/// Returns when the blob is stored and verified on this node.
pub(crate) async fn pull(state: &Arc<StoreState>, artifact: ArtifactRef) -> Result<(), ArtifactError> {
    let RunningPull { outcome, .. } = start_pull(state, artifact);
    outcome.await
}

/// Joins the pull of a blob, or begins one.
pub(crate) fn start_pull(state: &Arc<StoreState>, artifact: ArtifactRef) -> RunningPull {
    let mut table = state.pull_table();
    if let Some(running) = table.get(&artifact.digest).and_then(TableEntry::upgrade) {
        return running;
    }
    table.retain(|_, pull| pull.upgrade().is_some());
    let (progress, received) = watch::channel(ReceivedPart::default());
    let outcome = pull_with_timeout(Arc::clone(state), artifact, progress).boxed().shared();
    let entry = outcome.downgrade().map(|outcome| TableEntry { outcome, received: received.clone() });
    table.extend(entry.map(|entry| (artifact.digest, entry)));
    RunningPull { outcome, received }
}

async fn pull_with_timeout(
    state: Arc<StoreState>,
    artifact: ArtifactRef,
    progress: watch::Sender<ReceivedPart>,
) -> Result<(), ArtifactError> {
    let pull = async {
        let _permit = state.pull_slots.acquire().await.map_err(|_| ArtifactError::Missing(artifact.digest))?;
        // An upload may have brought the blob while this pull waited for its slot.
        if state.blobs.touch(artifact.digest).is_some_and(|blob| blob.verified) {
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
    state: &Arc<StoreState>,
    artifact: ArtifactRef,
    progress: &watch::Sender<ReceivedPart>,
) -> Result<(), ArtifactError> {
    let view = Arc::clone(&state.links.view.borrow());
    let voters = Arc::clone(&state.links.voters.borrow());
    let mut attempts_left = state.config.pull_attempts;
    for node in rank_sources(artifact.digest, &view, &voters, state.config.copies) {
        match pull_from(state, artifact, node, progress).await {
            Ok(()) => {
                let ArtifactRef { digest, size } = artifact;
                match state.content {
                    StoreContent::Code => info!(digest = %digest.short(), size, %node, "artifact pulled"),
                    // Any read may pull an object.
                    StoreContent::Objects => debug!(digest = %digest.short(), size, %node, "object pulled"),
                }
                return Ok(());
            }
            // These errors come from this node, so another peer would not help.
            Err(error @ (ArtifactError::Internal(_) | ArtifactError::TooLarge(_))) => return Err(error),
            // Not counted as an attempt: peers answer this at once, and the only holder may be far down the list.
            Err(ArtifactError::Missing(_)) => {}
            Err(error) => {
                debug!(digest = %artifact.digest.short(), %node, %error, "artifact pull failed, trying another node");
                attempts_left = attempts_left.saturating_sub(1);
                if attempts_left == 0 {
                    break;
                }
            }
        }
    }
    Err(ArtifactError::Missing(artifact.digest))
}

async fn pull_from(
    state: &Arc<StoreState>,
    artifact: ArtifactRef,
    node: NodeId,
    progress: &watch::Sender<ReceivedPart>,
) -> Result<(), ArtifactError> {
    let limits = state.stream_limits();
    let answer = timeout(limits.idle_timeout, state.links.peers.pull(node, artifact.digest)).await;
    let answer = answer.map_err(|_| ArtifactError::Unavailable(format!("node {node} does not answer")))?;
    // All errors of a peer become `Unavailable`, so that they are not taken for errors of this node.
    let (offered, bytes) = answer.map_err(|error| match error {
        ArtifactError::Missing(_) => error,
        error => ArtifactError::Unavailable(error.to_string()),
    })?;
    if offered != artifact {
        return Err(ArtifactError::Rejected(format!("node {node} sends {offered:?} instead of {artifact:?}")));
    }
    receive_blob(&state.blobs, bytes, Some(artifact), limits, progress).await.map(drop)
}
