//! Counts the copies of all blobs in use, by asking the members. Members that lack a copy are told to pull it, so a
//! command that waits for a survey without findings also causes one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use futures::{FutureExt as _, TryStreamExt as _, future::join_all};
use onrush_catalog::{ArtifactError, InventoryRequest};
use onrush_system::Flights;
use onrush_types::{ArtifactRef, Digest, NodeId};
use tokio::time::{Instant, timeout};

use crate::{
    members::{Member, MemberKind, MemberStatus},
    placement::Placement,
    receive::access_disk,
    store::{LocalArtifactStore, StoreState},
};

/// Maximum number of names in [`CopySurvey::examples`].
const MAX_EXAMPLES: usize = 5;

/// How long a survey waits for a member that gossip reports as dead.
const DEAD_MEMBER_TIMEOUT: Duration = Duration::from_millis(500);

/// The copies of all blobs in use. Blobs in a backing store need none and are not counted. The maps have no zeros.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CopySurvey {
    /// Blobs with fewer copies on responding storage nodes than the setting `copies`, or than there are such nodes.
    pub missing_copies: u64,
    /// Blobs without a copy on any responding member.
    pub unavailable: u64,
    /// For each node: blobs that it has, and that no other responding storage node has that is neither drained nor
    /// stopping.
    pub last_copies: BTreeMap<NodeId, u64>,
    /// For each drained node: blobs that it has, and that a responding member which should take them over still lacks.
    pub to_hand_over: BTreeMap<NodeId, u64>,
    /// The names of some unavailable blobs: objects as `STORE/KEY`, or versions of functions.
    pub examples: Vec<String>,
}

type SurveyOutcome = Result<Arc<CopySurvey>, ArtifactError>;

/// The running survey and the last one, each with the time of its start.
#[derive(Default)]
pub(crate) struct SurveyCache {
    running: Flights<(), (Instant, SurveyOutcome)>,
    last: Mutex<Option<(Instant, SurveyOutcome)>>,
}

impl SurveyCache {
    fn last(&self) -> MutexGuard<'_, Option<(Instant, SurveyOutcome)>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl LocalArtifactStore {
    /// A survey that began less than `max_age` before this call, or after it. One survey runs at a time.
    ///
    /// # Errors
    /// The blobs in use cannot be listed, as without a quorum.
    pub async fn survey_copies(&self, max_age: Duration) -> Result<Arc<CopySurvey>, ArtifactError> {
        self.state.survey_copies(max_age).await
    }
}

impl StoreState {
    pub(crate) async fn survey_copies(self: &Arc<Self>, max_age: Duration) -> SurveyOutcome {
        let asked = Instant::now();
        let previous = match self.surveys.running.find(&()) {
            Some(running) => Some(running.await),
            None => self.surveys.last().clone().filter(|(_, outcome)| outcome.is_ok()),
        };
        if let Some((_, outcome)) = previous.filter(|(started, _)| asked - *started < max_age) {
            return outcome;
        }
        let state = Arc::clone(self);
        let survey = async move {
            let started = Instant::now();
            let outcome = Survey::run(Arc::clone(&state)).await;
            state.surveys.last().insert((started, outcome)).clone()
        };
        // Callers with a short time limit still get the result of a long survey in the end.
        self.surveys.running.join_task((), survey).await.1
    }
}

/// For each node, the blobs to ask it for.
type BlobsByNode = BTreeMap<NodeId, Vec<ArtifactRef>>;

/// For each blob, the nodes that have it.
pub(crate) type CopiesByBlob = BTreeMap<Digest, BTreeSet<NodeId>>;

/// A survey in progress.
struct Survey {
    state: Arc<StoreState>,
    /// With the state that the members report themselves. `is_alive` means that a member responds.
    placement: Placement,
    result: CopySurvey,
    unavailable_examples: BTreeSet<Digest>,
}

impl Survey {
    async fn run(state: Arc<StoreState>) -> SurveyOutcome {
        (state.links.refresh_catalog)().await?;
        let placement = probe_members(&state).await;
        if placement.members.iter().all(|member| member.status != MemberStatus::Drained) {
            state.confirmed_copies.lock().clear();
        }

        let mut batches = state.references.list();
        let mut survey =
            Self { state, placement, result: CopySurvey::default(), unavailable_examples: BTreeSet::new() };

        let mut seen = BTreeSet::new();
        let mut pending = Vec::new();
        while let Some(batch) = batches.try_next().await? {
            for artifact in batch.into_iter().map(|blob| blob.artifact).filter(|blob| seen.insert(blob.digest)) {
                pending.push(artifact);
                if pending.len() == InventoryRequest::MAX_BLOBS {
                    survey.count_batch(std::mem::take(&mut pending)).await?;
                }
            }
        }
        survey.count_batch(pending).await?;

        if !survey.unavailable_examples.is_empty() {
            survey.result.examples = survey.state.references.find_names(survey.unavailable_examples).await?;
        }
        Ok(Arc::new(survey.result))
    }

    /// Asks the holders first, and all members only for the blobs that are not in place.
    async fn count_batch(&mut self, mut blobs: Vec<ArtifactRef>) -> Result<(), ArtifactError> {
        if let Some(backing) = &self.state.backing {
            blobs = backing.find_missing(blobs).await?;
        }
        let placement = self.placement.clone();
        // On a blocking thread: with hundreds of members this takes too long for an async one.
        let find_holders = move |blob: ArtifactRef| (blob, placement.holders(blob.digest).copied().collect::<Vec<_>>());
        let placed: Vec<_> = access_disk(move || blobs.into_iter().map(find_holders).collect()).await?;

        let mut requests = BlobsByNode::new();
        for (blob, holders) in &placed {
            holders.iter().for_each(|holder| requests.entry(holder.id).or_default().push(*blob));
        }
        let copies = self.find_copies(requests, false).await;
        let is_in_place = |blob: &ArtifactRef, holders: &[Member]| {
            copies.get(&blob.digest).is_some_and(|nodes| nodes.len() == holders.len())
                && holders.iter().filter(|holder| holder.is_staying()).count() >= 2
                && !holders.iter().any(|holder| holder.is_stopping)
        };
        let others: Vec<_> =
            placed.into_iter().filter(|(blob, holders)| !is_in_place(blob, holders)).map(|(blob, _)| blob).collect();
        if others.is_empty() {
            return Ok(());
        }

        let requests = self.placement.members.iter().map(|member| (member.id, others.clone())).collect();
        let mut copies = self.find_copies(requests, false).await;
        self.state.confirm_sole_copies(&self.placement, &others, &mut copies).await;
        let mut missing = BlobsByNode::new();
        for blob in others {
            for node in self.count_blob(blob.digest, &copies.remove(&blob.digest).unwrap_or_default()) {
                missing.entry(node).or_default().push(blob);
            }
        }
        self.find_copies(missing, true).await;
        Ok(())
    }

    /// A member that fails is not asked again in this survey.
    async fn find_copies(&mut self, mut requests: BlobsByNode, pull_missing: bool) -> CopiesByBlob {
        let state = &self.state;
        let responding = self.placement.members.iter_mut().filter(|member| member.is_alive);
        let responses = responding.filter_map(|member| {
            let blobs = requests.remove(&member.id)?;
            let request = InventoryRequest { blobs: blobs.clone(), pull_missing };
            Some(state.request_inventory(member.id, request).map(move |inventory| (member, blobs, inventory)))
        });
        let responses: Vec<_> = responses.collect();

        let mut copies = CopiesByBlob::new();
        for (member, blobs, inventory) in join_all(responses).await {
            member.is_alive = inventory.is_ok();
            let is_stored = inventory.unwrap_or_default().is_stored;
            for (blob, _) in blobs.iter().zip(is_stored).filter(|(_, is_stored)| *is_stored) {
                copies.entry(blob.digest).or_default().insert(member.id);
            }
        }
        copies
    }

    /// Counts a blob that is on `nodes`. Returns the members that should pull it.
    fn count_blob(&mut self, digest: Digest, nodes: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let Self { placement, result, .. } = self;
        let counted = nodes.iter().filter(|node| placement.is_storage(**node)).count();
        result.missing_copies += u64::from(counted < placement.min_copies);
        if nodes.is_empty() {
            result.unavailable += 1;
            if self.unavailable_examples.len() < MAX_EXAMPLES {
                self.unavailable_examples.insert(digest);
            }
            return BTreeSet::new();
        }

        let ranking = placement.rank(digest);
        let lacks_copy = |member: &&&Member| member.is_alive && !nodes.contains(&member.id);
        let with_copy: Vec<_> = ranking.iter().filter(|member| nodes.contains(&member.id)).collect();
        // The next members stand in for holders that are down, so that a drain neither waits nor loses a copy.
        let successors = ranking.iter().filter(|member| member.is_alive && member.is_staying()).take(placement.copies);
        let waiting_successors: Vec<_> = successors.filter(lacks_copy).map(|member| member.id).collect();

        let holders = ranking.iter().take(placement.copies);
        let mut should_pull: BTreeSet<_> = holders.filter(lacks_copy).map(|member| member.id).collect();
        for member in &with_copy {
            if !with_copy.iter().any(|other| other.id != member.id && other.is_staying()) {
                *result.last_copies.entry(member.id).or_default() += 1;
            }
            if member.status == MemberStatus::Drained && !waiting_successors.is_empty() {
                *result.to_hand_over.entry(member.id).or_default() += 1;
                should_pull.extend(&waiting_successors);
            }
        }
        should_pull
    }
}

/// The placement, with what each member says about itself: gossip takes a moment to spread a drain.
async fn probe_members(state: &StoreState) -> Placement {
    let mut placement = state.placement();
    placement.members.retain(|member| member.kind != MemberKind::Ephemeral);
    let mut probes = Vec::new();
    for member in &mut placement.members {
        probes.push(probe_member(state, member));
    }
    join_all(probes).await;
    placement
}

async fn probe_member(state: &StoreState, member: &mut Member) {
    let limit = if member.is_alive { state.config.idle } else { DEAD_MEMBER_TIMEOUT };
    let Ok(Ok(inventory)) = timeout(limit, state.request_inventory(member.id, InventoryRequest::default())).await
    else {
        member.is_alive = false;
        return;
    };
    member.is_alive = true;
    member.is_stopping = inventory.is_stopping;
    // A drain that only gossip reports still counts, since ending one too late is harmless.
    if inventory.is_drained {
        member.status = MemberStatus::Drained;
    }
}
