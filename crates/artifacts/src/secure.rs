//! Copies an artifact to a majority of the voters before a version that needs it is committed. The cluster can then
//! lose any minority of the voters without losing the function's code. The same holds for objects.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, join_all},
    stream::{self, FuturesUnordered},
};
use onrush_catalog::{ArtifactError, ArtifactStore as _, ByteStream};
use onrush_types::{ArtifactRef, NodeId};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::debug;

use crate::store::LocalArtifactStore;

const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_millis(1_600);

/// The last error for each voter without a copy.
type CopyErrors = Mutex<BTreeMap<NodeId, String>>;

/// A blob that a majority of the voters has, and its copies to the other voters. Dropping it cancels those.
pub struct BlobCopies<'a> {
    store: &'a LocalArtifactStore,
    artifact: ArtifactRef,
    /// The voters with a copy.
    holders: Vec<NodeId>,
    /// Each one yields its node, or `None` if it has failed.
    pending: FuturesUnordered<BoxFuture<'a, Option<NodeId>>>,
}

impl BlobCopies<'_> {
    /// The blob.
    pub const fn artifact(&self) -> ArtifactRef {
        self.artifact
    }

    /// Continues the remaining copies until `work` ends. They are usually almost complete, and a cancelled one has to
    /// be sent again.
    pub async fn continue_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                biased;
                Some(holder) = self.pending.next() => self.holders.extend(holder),
                outcome = &mut work => return outcome,
            }
        }
    }

    /// Whether all nodes that should hold the blob are known to have it.
    pub fn is_complete(&self) -> bool {
        let local_node = self.store.local_node();
        let placement = self.store.placement();
        placement.holders(self.artifact.digest).all(|node| node == local_node || self.holders.contains(&node))
    }

    pub(crate) fn into_holders(mut self) -> Vec<NodeId> {
        self.holders.sort_unstable();
        self.holders
    }
}

/// Returns as soon as a majority of the voters has a copy. Copies to all voters at the same time, including those that
/// gossip reports as dead, because gossip may be wrong. With `content`, the first attempts send it from memory, without
/// asking whether the voter has a copy.
pub(crate) async fn copy_to_majority(
    store: &LocalArtifactStore,
    artifact: ArtifactRef,
    content: Option<Bytes>,
    timeout: Duration,
) -> Result<BlobCopies<'_>, ArtifactError> {
    let deadline = Instant::now() + timeout;
    let voters = store.voters();
    let majority = voters.len() / 2 + 1;
    let noun = store.state.content.noun();
    if voters.is_empty() {
        return Err(ArtifactError::Unavailable("no voters are known yet; try again when the cluster is formed".into()));
    }
    let opened = timeout_at(deadline, store.open(artifact)).await;
    opened.map_err(|_| {
        ArtifactError::Unavailable(format!("{noun} {} did not arrive on this node in time", artifact.digest.short()))
    })??;
    let local_node = store.local_node();
    let mut holders: Vec<_> = voters.iter().copied().filter(|id| *id == local_node).collect();
    let errors = Arc::new(CopyErrors::default());
    let mut pending = FuturesUnordered::new();
    for node in voters.iter().copied().filter(|id| *id != local_node) {
        pending.push(copy_with_retries(store, artifact, content.clone(), node, Arc::clone(&errors)).boxed());
    }
    drop(content);
    while holders.len() < majority {
        match timeout_at(deadline, pending.next()).await {
            Ok(Some(holder)) => holders.extend(holder),
            Ok(None) | Err(_) => {
                let voters: Vec<_> = voters.iter().copied().collect();
                return Err(no_majority(noun, &voters, &holders, &errors));
            }
        }
    }
    Ok(BlobCopies { store, artifact, holders, pending })
}

impl LocalArtifactStore {
    /// Copies a blob to the nodes that should hold it and have no copy. What fails is left to the next repair.
    pub async fn copy_to_holders(&self, artifact: ArtifactRef) {
        let local_node = self.local_node();
        let holders: Vec<_> =
            self.placement().holders(artifact.digest).filter(|holder| *holder != local_node).collect();
        let copies = holders.into_iter().map(|holder| async move { (holder, copy(self, artifact, holder).await) });
        for (holder, copied) in join_all(copies).await {
            if let Err(error) = copied {
                debug!(digest = %artifact.digest.short(), %holder, %error, "copy failed, leaving it to the repair");
            }
        }
    }
}

impl LocalArtifactStore {
    /// Sends a copy to a node, whether it has one or not.
    ///
    /// # Errors
    /// [`ArtifactError`].
    pub async fn send_copy(&self, artifact: ArtifactRef, node: NodeId) -> Result<(), ArtifactError> {
        let _permit = self.acquire_push().await?;
        let (artifact, bytes) = self.read(artifact.digest).await?;
        self.peers().push(node, artifact, bytes).await
    }
}

/// Retries until the node has a copy. `None` after an error that would come again.
async fn copy_with_retries(
    store: &LocalArtifactStore,
    artifact: ArtifactRef,
    mut content: Option<Bytes>,
    node: NodeId,
    errors: Arc<CopyErrors>,
) -> Option<NodeId> {
    let mut backoff = MIN_BACKOFF;
    loop {
        let copied = match content.take() {
            Some(content) => push_content(store, artifact, content, node).await,
            None => copy(store, artifact, node).await,
        };
        let error = match copied {
            Ok(()) => return Some(node),
            Err(error) => error,
        };
        errors.lock().unwrap_or_else(PoisonError::into_inner).insert(node, error.to_string());
        match error {
            ArtifactError::TooLarge(_) | ArtifactError::Internal(_) => return None,
            // `Rejected` also means an interrupted stream. The content itself was verified on this node.
            ArtifactError::Rejected(_) | ArtifactError::Missing(_) | ArtifactError::Unavailable(_) => {}
        }
        sleep(backoff).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

async fn push_content(
    store: &LocalArtifactStore,
    artifact: ArtifactRef,
    content: Bytes,
    node: NodeId,
) -> Result<(), ArtifactError> {
    let _permit = store.acquire_push().await?;
    let bytes: ByteStream = Box::pin(stream::iter([Ok::<_, std::io::Error>(content)]));
    store.peers().push(node, artifact, bytes).await
}

async fn copy(store: &LocalArtifactStore, artifact: ArtifactRef, node: NodeId) -> Result<(), ArtifactError> {
    let _permit = store.acquire_push().await?;
    let peers = store.peers();
    if peers.size_on(node, artifact.digest).await? == Some(artifact.size) {
        return Ok(());
    }
    let (artifact, bytes) = store.read(artifact.digest).await?;
    peers.push(node, artifact, bytes).await
}

fn no_majority(noun: &str, voters: &[NodeId], holders: &[NodeId], errors: &CopyErrors) -> ArtifactError {
    let errors = errors.lock().unwrap_or_else(PoisonError::into_inner);
    let describe = |id: &NodeId| {
        let error = errors.get(id).map_or("no answer in time", String::as_str);
        format!("node {id} ({error})")
    };
    let missing: Vec<_> = voters.iter().filter(|id| !holders.contains(id)).map(describe).collect();
    ArtifactError::Unavailable(format!(
        "the {noun} is on {} of {} voters and must be on {}; missing: {}",
        holders.len(),
        voters.len(),
        voters.len() / 2 + 1,
        missing.join(", ")
    ))
}
