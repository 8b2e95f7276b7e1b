//! Copies an upload to its holders before anything refers to it. It is secure with as many copies as a majority has
//! voters, so the cluster can lose as many nodes as Raft can. Other storage nodes stand in for holders that are
//! down. The copy on the receiving node counts only if that is a storage node.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{
    FutureExt as _, StreamExt as _,
    future::BoxFuture,
    stream::{self, FuturesUnordered},
};
use onrush_catalog::ArtifactError;
use onrush_types::{ArtifactRef, Backoff, NodeId};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{members::Member, placement::Placement, store::StoreState};

const BACKOFF: Backoff = Backoff { initial: Duration::from_millis(100), max: Duration::from_millis(1_600) };

/// How often a waiting upload checks whether the members have changed, or gossip has given up on one.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How many uploads may still be sending copies after their response, so that a slow node holds few push slots.
pub(crate) const MAX_STRAGGLERS: usize = 4;
/// How long they may do so.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(2);

type CopyAttempts = FuturesUnordered<BoxFuture<'static, CopyAttempt>>;

/// A blob that is secure, and its remaining copies. Dropping it cancels those.
pub struct BlobCopies<'a> {
    state: &'a Arc<StoreState>,
    artifact: ArtifactRef,
    timeout: Duration,
    /// Each node that was chosen for a copy, and this node.
    nodes: BTreeMap<NodeId, CopyState>,
    attempts: CopyAttempts,
}

enum CopyState {
    Sending,
    /// With the last error. Further attempts may be running.
    Failing(ArtifactError),
    Stored,
}

struct CopyAttempt {
    node: NodeId,
    /// The time that the attempt has waited before it started.
    backoff: Duration,
    outcome: Result<(), ArtifactError>,
}

impl<'a> BlobCopies<'a> {
    /// Returns as soon as the blob is secure. With `content`, the first attempts send it from memory, without asking
    /// whether the node has a copy.
    pub(crate) async fn create(
        state: &'a Arc<StoreState>,
        artifact: ArtifactRef,
        content: Option<Bytes>,
        timeout: Duration,
    ) -> Result<Self, ArtifactError> {
        let deadline = Instant::now() + timeout;
        if state.links.voters.borrow().is_empty() {
            let why = "no voters are known yet; try again when the cluster is formed";
            return Err(ArtifactError::Unavailable(why.to_owned()));
        }
        timeout_at(deadline, state.ensure_copy(artifact, Duration::MAX)).await.map_err(|_| {
            let noun = state.content.noun();
            ArtifactError::Unavailable(format!(
                "{noun} {} did not arrive on this node in time",
                artifact.digest.short()
            ))
        })??;

        let nodes = BTreeMap::from([(state.links.me, CopyState::Stored)]);
        let mut copies = Self { state, artifact, timeout, nodes, attempts: FuturesUnordered::new() };
        copies.wait_until_secure(content, deadline).await?;
        Ok(copies)
    }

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
                Some(attempt) = self.attempts.next() => self.record(attempt),
                outcome = &mut work => return outcome,
            }
        }
    }

    /// To be called once the blob has a reference. A node that was drained before did not know that the blob is in use
    /// and may be stopped now, so another copy replaces its own. The remaining copies follow in the background.
    ///
    /// # Errors
    /// [`ArtifactError::Unavailable`] if the blob is no longer secure.
    pub async fn finish(mut self) -> Result<(), ArtifactError> {
        let placement = self.wait_until_secure(None, Instant::now() + self.timeout).await?;
        let lacks_copy = |node: &NodeId| self.nodes.get(node).is_some_and(|copy| !matches!(copy, CopyState::Stored));
        let alive = placement.members.iter().filter(|member| member.is_alive).map(|member| member.id);
        let missing: BTreeSet<_> = alive.filter(lacks_copy).collect();
        if missing.is_empty() {
            return Ok(());
        }

        match Arc::clone(&self.state.straggler_slots).try_acquire_owned() {
            Ok(slot) => {
                let finish = Arc::clone(self.state).finish_stragglers(self.artifact, self.attempts, missing);
                tokio::spawn(finish.map(|()| drop(slot)));
            }
            Err(_) => missing.into_iter().for_each(|node| self.state.repair_queue.add(self.artifact, node)),
        }
        Ok(())
    }

    /// The nodes with a copy.
    pub(crate) fn into_nodes(self) -> Vec<NodeId> {
        self.nodes.into_iter().filter(|(_, copy)| matches!(copy, CopyState::Stored)).map(|(id, _)| id).collect()
    }

    async fn wait_until_secure(
        &mut self,
        mut content: Option<Bytes>,
        deadline: Instant,
    ) -> Result<Placement, ArtifactError> {
        loop {
            let placement = self.state.placement();
            let content = content.take();
            for node in self.choose_nodes(&placement) {
                self.nodes.insert(node, CopyState::Sending);
                self.start_attempt(node, content.clone(), Duration::ZERO);
            }
            drop(content);

            if self.is_secure(&placement) {
                return Ok(placement);
            }
            let now = Instant::now();
            if now >= deadline {
                return Err(self.too_few_copies(&placement));
            }
            match timeout_at(deadline.min(now + RECHECK_INTERVAL), self.attempts.next()).await {
                Ok(Some(attempt)) => self.record(attempt),
                Ok(None) => return Err(self.too_few_copies(&placement)),
                Err(_) => {}
            }
        }
    }

    /// The nodes that should get a copy and were not chosen before. Holders are tried even if gossip reports them as
    /// dead, because it may be wrong.
    fn choose_nodes(&self, placement: &Placement) -> BTreeSet<NodeId> {
        let mut ranking = placement.rank(self.artifact.digest);
        ranking.retain(|member| member.is_storage());
        let mut chosen: BTreeSet<_> = ranking.iter().take(placement.copies).map(|member| member.id).collect();

        let is_failing = |member: &Member| matches!(self.nodes.get(&member.id), Some(CopyState::Failing(_)));
        ranking.sort_by_key(|member| (is_failing(member), !member.is_alive));
        chosen.extend(ranking.iter().take(placement.copies).map(|member| member.id));

        let voters = ranking.iter().filter(|member| placement.is_held_by_voters && member.is_voter);
        chosen.extend(voters.map(|member| member.id));
        chosen.retain(|id| !self.nodes.contains_key(id));
        chosen
    }

    /// A copy on a drained node counts only while too few other nodes work, and never as the only one.
    fn is_secure(&self, placement: &Placement) -> bool {
        let count_stored = |class: fn(&Member) -> bool| {
            let is_stored = |member: &Member| matches!(self.nodes.get(&member.id), Some(CopyState::Stored));
            placement.members.iter().filter(|member| class(member) && is_stored(member)).count()
        };
        let has_all_it_can_get = |class: fn(&Member) -> bool| {
            let is_sending = |member: &Member| matches!(self.nodes.get(&member.id), Some(CopyState::Sending));
            count_stored(class) >= placement.quorum
                || !placement.members.iter().any(|member| class(member) && member.is_alive && is_sending(member))
        };
        count_stored(Member::is_storage) >= placement.quorum
            && has_all_it_can_get(Member::is_lasting)
            && (count_stored(Member::is_lasting) > 0 || !placement.members.iter().any(Member::is_lasting))
            && (!placement.is_held_by_voters || has_all_it_can_get(|member| member.is_voter))
    }

    fn start_attempt(&self, node: NodeId, content: Option<Bytes>, backoff: Duration) {
        let state = Arc::clone(self.state);
        let artifact = self.artifact;
        let attempt = async move {
            if !backoff.is_zero() {
                sleep(backoff).await;
            }
            let outcome = match content {
                Some(content) => state.push_content(artifact, content, node).await,
                None => state.copy_to(artifact, node).await,
            };
            CopyAttempt { node, backoff, outcome }
        };
        self.attempts.push(attempt.boxed());
    }

    fn record(&mut self, attempt: CopyAttempt) {
        let CopyAttempt { node, backoff, outcome } = attempt;
        match &outcome {
            Ok(()) | Err(ArtifactError::TooLarge(_) | ArtifactError::Internal(_)) => {}
            // `Rejected` also means an interrupted stream. The content itself was verified on this node.
            Err(ArtifactError::Rejected(_) | ArtifactError::Missing(_) | ArtifactError::Unavailable(_)) => {
                self.start_attempt(node, None, BACKOFF.next_delay(backoff));
            }
        }
        self.nodes.insert(node, outcome.map_or_else(CopyState::Failing, |()| CopyState::Stored));
    }

    fn too_few_copies(&self, placement: &Placement) -> ArtifactError {
        let describe = |member: &Member| match self.nodes.get(&member.id)? {
            CopyState::Sending => Some(format!("node {} (no response in time)", self.state.name_of(member.id))),
            CopyState::Failing(error) => Some(format!("node {} ({error})", self.state.name_of(member.id))),
            CopyState::Stored => None,
        };
        let missing: Vec<_> = placement.storage().filter_map(describe).collect();
        let chosen = placement.storage().filter(|member| self.nodes.contains_key(&member.id)).count();
        ArtifactError::Unavailable(format!(
            "the {} is on {} of {chosen} nodes and must be on {}, not only on drained ones; missing: {}",
            self.state.content.noun(),
            chosen - missing.len(),
            placement.quorum,
            missing.join(", ")
        ))
    }
}

impl StoreState {
    /// Lets the copies finish that an upload has not waited for: they are usually almost complete, and a cancelled one
    /// has to be sent again. Those that fail or take long are left to the repair queue.
    async fn finish_stragglers(
        self: Arc<Self>,
        artifact: ArtifactRef,
        mut attempts: CopyAttempts,
        mut missing: BTreeSet<NodeId>,
    ) {
        let deadline = Instant::now() + STRAGGLER_TIMEOUT;
        while let Ok(Some(attempt)) = timeout_at(deadline, attempts.next()).await {
            if attempt.outcome.is_ok() {
                missing.remove(&attempt.node);
            }
        }
        missing.into_iter().for_each(|node| self.repair_queue.add(artifact, node));
    }

    /// Sends this node's copy to a node that has none.
    pub(crate) async fn copy_to(self: &Arc<Self>, artifact: ArtifactRef, node: NodeId) -> Result<(), ArtifactError> {
        let _permit = self.acquire_push().await?;
        if self.links.peers.size_on(node, artifact.digest).await? == Some(artifact.size) {
            return Ok(());
        }
        let (artifact, bytes) = self.read_copy(artifact.digest).await?;
        self.links.peers.push(node, artifact, bytes).await
    }

    async fn push_content(&self, artifact: ArtifactRef, content: Bytes, node: NodeId) -> Result<(), ArtifactError> {
        let _permit = self.acquire_push().await?;
        self.links.peers.push(node, artifact, stream::iter([Ok(content)]).boxed()).await
    }

    pub(crate) async fn send_to_backing_store(self: &Arc<Self>, artifact: ArtifactRef) -> Result<(), ArtifactError> {
        let backing = self.backing.as_ref();
        let backing = backing.ok_or_else(|| ArtifactError::Internal("there is no backing store".to_owned()))?;
        let _permit = self.acquire_push().await?;
        let (artifact, bytes) = self.read_copy(artifact.digest).await?;
        backing.upload(artifact, bytes).await
    }
}
