//! Which of some blobs a node has: this node's response, and the request to any node.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::{
    StreamExt as _,
    stream::{self, FuturesUnordered},
};
use onrush_catalog::{ArtifactError, Inventory, InventoryRequest};
use onrush_types::{ArtifactRef, Digest, NodeId};
use tokio::time::timeout;

use crate::{
    members::{Member, MemberStatus},
    placement::Placement,
    receive::access_disk,
    store::StoreState,
    survey::CopiesByBlob,
};

/// Concurrent requests for single blobs.
const CONCURRENT_SIZE_REQUESTS: usize = 16;

/// The copies of a voter that takes longer to report them do not count.
const VOTER_TIMEOUT: Duration = Duration::from_secs(2);

/// The copies that [`StoreState::confirm_sole_copies`] has verified during the current drain.
#[derive(Default)]
pub(crate) struct ConfirmedCopies(Mutex<BTreeSet<(Digest, NodeId)>>);

impl ConfirmedCopies {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeSet<(Digest, NodeId)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StoreState {
    /// Does not count as a use of the blobs.
    pub(crate) async fn take_inventory(&self, request: InventoryRequest) -> Result<Inventory, ArtifactError> {
        let InventoryRequest { blobs, pull_missing } = request;
        let files = Arc::clone(&self.blobs);
        let look_up = move || (blobs.iter().map(|blob| files.has_file(*blob)).collect::<Vec<_>>(), blobs);
        let (is_stored, blobs) = access_disk(look_up).await?;
        if pull_missing {
            for (blob, _) in blobs.iter().zip(&is_stored).filter(|(_, is_stored)| !**is_stored) {
                self.repair_queue.add(*blob, self.links.me);
            }
        }

        let member = self.placement().member(self.links.me).copied();
        Ok(Inventory {
            is_stored,
            is_drained: member.is_some_and(|member| member.status == MemberStatus::Drained),
            is_stopping: member.is_some_and(|member| member.is_stopping),
        })
    }

    /// Asks any node, also this one.
    pub(crate) async fn request_inventory(
        &self,
        node: NodeId,
        request: InventoryRequest,
    ) -> Result<Inventory, ArtifactError> {
        if node == self.links.me {
            return self.take_inventory(request).await;
        }
        self.links.peers.inventory_of(node, request).await
    }

    /// The blobs that no majority of the voters has, without drained ones. Returns as soon as there are none.
    pub(crate) async fn find_insecure(&self, blobs: &[ArtifactRef]) -> Vec<ArtifactRef> {
        let placement = self.placement();
        let mut responses = FuturesUnordered::new();
        for voter in placement.members.iter().filter(|member| member.is_voter && member.is_lasting()) {
            let request = InventoryRequest { blobs: blobs.to_vec(), pull_missing: false };
            responses.push(timeout(VOTER_TIMEOUT, self.request_inventory(voter.id, request)));
        }

        let mut copies = vec![0; blobs.len()];
        while copies.iter().any(|count| *count < placement.quorum)
            && let Some(response) = responses.next().await
        {
            let Ok(Ok(Inventory { is_stored, is_drained: false, .. })) = response else { continue };
            for (count, is_stored) in copies.iter_mut().zip(is_stored) {
                *count += usize::from(is_stored);
            }
        }
        blobs.iter().zip(copies).filter(|(_, count)| *count < placement.quorum).map(|(blob, _)| *blob).collect()
    }

    /// An inventory does not read the files. So a copy that will be the only one after a drain is verified, and is
    /// removed from `copies` unless it is intact.
    pub(crate) async fn confirm_sole_copies(
        self: &Arc<Self>,
        placement: &Placement,
        blobs: &[ArtifactRef],
        copies: &mut CopiesByBlob,
    ) {
        let find_sole_copy = |blob: &ArtifactRef| {
            let members: Vec<_> = copies.get(&blob.digest)?.iter().filter_map(|id| placement.member(*id)).collect();
            let staying: Vec<&Member> = members.iter().copied().filter(|member| member.is_staying()).collect();
            let [sole] = staying[..] else { return None };
            let is_leaving = members.iter().any(|member| member.status == MemberStatus::Drained);
            (is_leaving && !self.confirmed_copies.lock().contains(&(blob.digest, sole.id))).then_some((*blob, sole.id))
        };
        let unconfirmed: Vec<_> = blobs.iter().filter_map(find_sole_copy).collect();

        let confirm = |(blob, node): (ArtifactRef, NodeId)| async move {
            let size = if node == self.links.me {
                self.confirm_copy(blob.digest).await
            } else {
                self.links.peers.size_on(node, blob.digest).await.ok().flatten()
            };
            (blob.digest, node, size == Some(blob.size))
        };
        let mut outcomes = stream::iter(unconfirmed).map(confirm).buffer_unordered(CONCURRENT_SIZE_REQUESTS);
        while let Some((digest, node, is_intact)) = outcomes.next().await {
            if is_intact {
                self.confirmed_copies.lock().insert((digest, node));
            } else {
                copies.entry(digest).or_default().remove(&node);
            }
        }
    }
}
