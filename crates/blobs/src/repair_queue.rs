//! Single copies that are known to be missing, because an upload has not waited for them or a survey has found them.
//! They are made without a list of all blobs.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use onrush_types::{ArtifactRef, Digest, NodeId};
use tokio::sync::Notify;
use tracing::debug;

use crate::store::StoreState;

/// Further copies are left to the next repair.
const MAX_QUEUED: usize = 16_384;

/// The sizes of the blobs, by digest and the node that lacks them. Digests spread the work over the nodes.
type MissingCopies = BTreeMap<(Digest, NodeId), u64>;

#[derive(Default)]
pub(crate) struct RepairQueue {
    copies: Mutex<MissingCopies>,
    added: Notify,
}

impl RepairQueue {
    /// Requests a copy on `node`, which may be this node.
    pub(crate) fn add(&self, artifact: ArtifactRef, node: NodeId) {
        let mut copies = self.lock();
        if copies.len() < MAX_QUEUED {
            copies.insert((artifact.digest, node), artifact.size);
            self.added.notify_one();
        }
    }

    fn lock(&self) -> MutexGuard<'_, MissingCopies> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn next(&self) -> (ArtifactRef, NodeId) {
        loop {
            if let Some(((digest, node), size)) = self.lock().pop_first() {
                return (ArtifactRef { digest, size }, node);
            }
            self.added.notified().await;
        }
    }
}

impl StoreState {
    pub(crate) async fn run_repair_queue(self: &Arc<Self>) -> Infallible {
        let mut running = FuturesUnordered::new();
        loop {
            tokio::select! {
                (artifact, node) = self.repair_queue.next(), if running.len() < self.config.max_pulls.div_ceil(2) => {
                    running.push(self.create_copy(artifact, node));
                }
                Some(()) = running.next() => {}
            }
        }
    }

    /// A copy that fails is requested again by the next survey.
    async fn create_copy(self: &Arc<Self>, artifact: ArtifactRef, node: NodeId) {
        let copied = async {
            if node == self.links.me {
                return self.repair_copy(artifact).await;
            }
            self.ensure_copy(artifact, Duration::MAX).await?;
            self.copy_to(artifact, node).await
        };
        if let Err(error) = copied.await {
            debug!(digest = %artifact.digest.short(), %node, %error, "copy failed, leaving it to the repair");
        }
    }
}
