//! The formation of a group. The catalog records which node is its first member, and then that it has formed the group,
//! so that no second group can have the same id.

use std::time::Duration;

use onrush_catalog::{Command, GroupRecord, Outcome, Proposal};
use onrush_kv::StoreError;
use onrush_raft::GroupId;
use onrush_types::{Code, RequestId};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{info, warn};

use crate::{GroupHost, HostContext, StoreGroup, hosted_group::HostedGroup};

/// The pause after a failed attempt.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl GroupHost {
    /// Waits until a group can be used, and requests its formation if it does not exist yet.
    pub(crate) async fn wait_until_formed(&self, group: GroupId, deadline: Instant) -> Result<(), StoreError> {
        let HostContext { catalog, .. } = &self.context;
        let mut catalog = catalog.clone();
        loop {
            let current = catalog.borrow_and_update().clone();
            match current.groups.get(&group.0) {
                Some(record) if record.is_formed => return Ok(()),
                _ if self.has_missed_formation(group).await => return Ok(()),
                Some(record) if current.nodes.contains_key(&record.founder) => {}
                Some(_) | None => self.request_formation(group, deadline).await?,
            }
            if !matches!(timeout_at(deadline, catalog.changed()).await, Ok(Ok(()))) {
                let why = "the key-value stores are not available yet: their first node does not answer. Try again; \
                           if a node is down for good, remove it";
                return Err(StoreError::new(Code::Unavailable, why));
            }
        }
    }

    /// Whether the group was formed by a change that this node's catalog lacks.
    async fn has_missed_formation(&self, group: GroupId) -> bool {
        let current = self.context.current_catalog.read_current().await;
        current.is_ok_and(|catalog| catalog.groups.get(&group.0).is_some_and(|record| record.is_formed))
    }

    async fn request_formation(&self, group: GroupId, deadline: Instant) -> Result<(), StoreError> {
        self.context.wait_until_converted(deadline.saturating_duration_since(Instant::now())).await?;
        let view = self.context.view.borrow().clone();
        let members = self.context.with_placement(|placement| placement.replicas());
        // The group waits for its founder, and gossip may not have noticed yet that another voter is dead.
        let own_vote = self.context.voters.borrow().get(&self.context.me).copied();
        let founder = members.into_iter().min_by_key(|node| {
            (view.get(*node).map_or((true, true), |info| (!info.alive, info.draining)), Some(*node) != own_vote)
        });
        let founder = founder.ok_or_else(|| StoreError::new(Code::Unavailable, "no node has the role control"))?;
        let command = Command::FormGroup { group: group.0, founder };
        let commit = commit(&self.context, command, deadline.saturating_duration_since(Instant::now())).await;
        commit.map_err(|(code, why)| StoreError::new(code, format!("{} cannot be used: {why}", feature_of(group))))
    }
}

/// What a group is for, in the words of its users.
fn feature_of(group: GroupId) -> &'static str {
    if group == StoreGroup::Objects.id() {
        "objects"
    } else if group == StoreGroup::Calls.id() {
        "asynchronous calls"
    } else {
        "key-value stores"
    }
}

/// Makes this node the first member of its group if the catalog says so, and confirms it there.
pub(crate) async fn confirm_own_group(hosted: &HostedGroup) {
    let member = hosted.group.member();
    let mut catalog = hosted.context.catalog.clone();
    let is_decided = |record: &GroupRecord| record.is_formed || record.founder == member.node;
    let decided = catalog.wait_for(|catalog| catalog.groups.get(&member.group.0).is_some_and(is_decided)).await;
    // Fails if the catalog has stopped, which stops this node.
    let Ok(is_formed) = decided.map(|catalog| catalog.groups.get(&member.group.0).is_some_and(|one| one.is_formed))
    else {
        return;
    };
    if is_formed {
        return;
    }
    while let Err(why) = form(hosted).await {
        warn!(group = StoreGroup::name(member.group), why, "group could not be formed, trying again");
        sleep(RETRY_PAUSE).await;
    }
    info!(group = StoreGroup::name(member.group), "group formed");
}

async fn form(hosted: &HostedGroup) -> Result<(), String> {
    let member = hosted.group.member();
    hosted.group.initialize().await.map_err(|error| error.to_string())?;
    if !hosted.group.wait_for_quorum(hosted.config.timeout).await {
        return Err("this node was not elected".to_owned());
    }
    let command = Command::ConfirmGroup { group: member.group.0, founder: member.node };
    commit(&hosted.context, command, hosted.config.timeout).await.map_err(|(_, why)| why)
}

async fn commit(context: &HostContext, command: Command, limit: Duration) -> Result<(), (Code, String)> {
    let proposal = Proposal { request: RequestId::new(), at_ms: context.clock.now_ms(), command };
    let committed = context.commits.commit(proposal, limit).await;
    match committed.map_err(|error| (error.code(), error.to_string()))?.outcome {
        Outcome::Refused(refusal) => Err((refusal.code, refusal.why)),
        _ => Ok(()),
    }
}
