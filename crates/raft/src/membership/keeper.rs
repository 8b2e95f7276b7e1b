//! The leader's task that changes the membership towards its target. Nothing else may change it: two changes at once
//! can leave a joint configuration behind while both callers see success.

use std::{collections::BTreeSet, sync::Arc};

use onrush_types::NodeId;
use openraft::{ChangeMembers, EmptyNode, async_runtime::WatchReceiver as _};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use super::{DeadMembers, Liveness, MembershipChange, MembershipSituation, MembershipTarget, next_change};
use crate::{Leadership, RaftGroup, StateMachine};

/// What a node has observed since it became the leader.
#[derive(Default)]
struct Observations {
    dead: DeadMembers,
    /// Rotates through the successors.
    handovers: usize,
}

impl<S: StateMachine> RaftGroup<S> {
    /// Keeps the membership at its target while this node leads, until `stop` is cancelled. `target` gets the current
    /// members.
    pub async fn maintain_membership(
        self: Arc<Self>,
        target: impl Fn(&BTreeSet<NodeId>) -> Option<MembershipTarget> + Send,
        liveness: impl Fn() -> Liveness + Send,
        stop: CancellationToken,
    ) {
        let mut observed = Observations::default();
        let mut ticks = interval(self.config.membership_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let progress = &self.progress.membership;
            progress.start();
            if self.leadership() != Leadership::Leader {
                progress.finish();
                stop.run_until_cancelled(self.wait_until_elected()).await;
                // The next leader observes for itself: what this node saw before it was cut off proves nothing.
                observed = Observations::default();
                self.reachability.forget_followers();
                self.catch_up.forget_samples();
                continue;
            }
            let Some(change) = self.next_membership_change(&target, liveness(), &mut observed) else {
                progress.finish();
                continue;
            };
            info!(state = S::NAME, ?change, group = self.member.group.0, "changing membership");
            // An incomplete change is safe: the next round, here or on another leader, completes it.
            let changed = timeout(self.config.longest_wait, self.change_membership(change, &mut observed));
            match stop.run_until_cancelled(changed).await {
                None => return,
                Some(Ok(Ok(()))) => progress.finish(),
                Some(Ok(Err(why))) => {
                    debug!(why, "membership change failed, checking again");
                    progress.fail(why);
                }
                Some(Err(_)) => debug!("membership change takes long, checking again"),
            }
        }
    }

    fn next_membership_change(
        &self,
        target: &impl Fn(&BTreeSet<NodeId>) -> Option<MembershipTarget>,
        mut liveness: Liveness,
        observed: &mut Observations,
    ) -> Option<MembershipChange> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership();
        let to_nodes = |ids: &BTreeSet<u64>| ids.iter().copied().map(NodeId).collect();
        let voters: Vec<BTreeSet<NodeId>> = membership.get_joint_config().iter().map(to_nodes).collect();
        let members: BTreeSet<NodeId> = membership.nodes().map(|(id, _)| NodeId(*id)).collect();

        liveness.alive.insert(self.member.node);
        if voters.first().is_some_and(|voters| self.reachability.is_unreachable_for_most(voters)) {
            liveness.draining.insert(self.member.node);
        }
        liveness.better_leaders = self.find_better_leaders(&liveness.better_leaders);
        let now = Instant::now();
        let caught_up = self.find_caught_up(&metrics);
        let counted = members.iter().copied().filter(|node| liveness.counts(*node, &caught_up)).collect();
        observed.dead.update(&members, &counted, now);
        next_change(&MembershipSituation {
            target: target(&members).as_ref(),
            voters: &voters,
            members: &members,
            leader: self.member.node,
            liveness: &liveness,
            long_dead: &observed.dead.dead_for(self.config.voter_dead_after, now),
            caught_up: &caught_up,
        })
    }

    /// Hands over to the next of these voters. Writes wait during an attempt, so a failed one is followed by a pause.
    async fn hand_over_to_any(&self, successors: &[NodeId], observed: &mut Observations) -> Result<(), String> {
        let successor = observed.handovers.checked_rem(successors.len()).and_then(|turn| successors.get(turn));
        let Some(successor) = successor else { return Ok(()) };
        observed.handovers += 1;
        let handed_over = self.hand_over(*successor).await;
        if handed_over.is_err() {
            sleep(self.config.election_max).await;
        }
        handed_over
    }

    async fn change_membership(&self, change: MembershipChange, observed: &mut Observations) -> Result<(), String> {
        let to_ids = |nodes: BTreeSet<NodeId>| nodes.into_iter().map(|node| node.0).collect();
        let changed = match change {
            MembershipChange::HandOver(successors) => return self.hand_over_to_any(&successors, observed).await,
            MembershipChange::AddLearners(nodes) => {
                let nodes = nodes.into_iter().map(|node| (node.0, EmptyNode {})).collect();
                self.raft.change_membership(ChangeMembers::AddNodes(nodes), true).await
            }
            MembershipChange::SetVoters(voters) => {
                self.raft.change_membership(ChangeMembers::ReplaceAllVoters(to_ids(voters)), true).await
            }
            MembershipChange::RemoveLearners(nodes) => {
                self.raft.change_membership(ChangeMembers::RemoveNodes(to_ids(nodes)), false).await
            }
        };
        changed.map(drop).map_err(|error| error.to_string())
    }
}
