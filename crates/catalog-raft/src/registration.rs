//! A node's own record in the catalog: formation of the cluster, changed addresses, roles and zones, and the node's removal.

use std::{convert::Infallible, time::Duration};

use onrush_catalog::{Command, NodeRecord, Outcome, Proposal};
use onrush_types::{Code, RequestId};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};

use crate::{ClusterFormation, Consensus, NodeRegistration, RunError};

/// How long a removed node continues if it leads or votes, so that another node gets its vote first.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// After this time without a leader, a node asks whether it is still a member.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the reason why this node can no longer take part, if there ever is one.
pub(crate) async fn run(consensus: &Consensus) -> RunError {
    tokio::select! {
        biased;
        why = consensus.wait_until_removed() => why,
        () = consensus.wait_until_listed_as_removed() => consensus.leave().await,
        ended = consensus.stay_registered() => match ended {
            Err(why) => why,
            Ok(never) => match never {},
        },
    }
}

fn is_registered(record: &NodeRecord, registration: &NodeRegistration) -> bool {
    record.peer == registration.peer
        && record.roles == registration.roles.replacing(record.roles)
        && record.zone == registration.zone
}

impl Consensus {
    async fn stay_registered(&self) -> Result<Infallible, RunError> {
        if let Some(formation) = &self.identity.formation {
            self.form_cluster(formation).await?;
        }
        let mut catalog = self.catalog.clone();
        let mut registrations = self.registration.subscribe();
        loop {
            if let Some(problem) = self.config.find_version_problem(&catalog.borrow()) {
                return Err(RunError::UnsupportedVersion(problem));
            }
            if self.catalog.borrow().was_removed(self.identity.node) {
                return Err(self.leave().await);
            }
            let record = catalog.borrow_and_update().nodes.get(&self.identity.node).cloned();
            let registration = registrations.borrow_and_update().clone();
            // A record that has not arrived yet has what the node was admitted with.
            let is_current = record.is_none_or(|known| is_registered(&known, &registration));
            let is_converted = catalog.borrow().is_converted();
            if is_converted && !is_current {
                info!(peer = %registration.peer, roles = %registration.roles, "updating the registration");
                self.update_registration().await?;
            } else if is_converted && !self.has_quorum() && !self.group.wait_for_quorum(CHECK_INTERVAL).await {
                // A removed node gets no messages, and its old log does not show the removal.
                self.update_registration().await?;
            } else {
                let changed = async {
                    tokio::select! {
                        biased;
                        changed = catalog.changed() => changed,
                        changed = registrations.changed() => changed,
                    }
                };
                let _changed = timeout(CHECK_INTERVAL, changed).await.is_ok();
            }
        }
    }

    /// Returns when another member reports that this node was removed.
    async fn wait_until_removed(&self) -> RunError {
        self.group.wait_until_removed().await;
        // That member has a longer log than this node, which therefore cannot win an election. While this node's vote
        // counts, each of its campaigns would end the term of a leader that is about to take the vote away.
        self.group.stop_campaigning();
        self.leave().await
    }

    /// Proposes the first command. Its id is on disk, so that a node which was interrupted repeats the same one.
    async fn form_cluster(&self, formation: &ClusterFormation) -> Result<(), RunError> {
        let registration = self.registration.borrow().clone();
        let command = Command::FormCluster {
            cluster: self.identity.cluster,
            voters: formation.voters,
            name: self.identity.name.clone(),
            peer: registration.peer,
            roles: registration.roles,
        };
        // There is no other member yet that might not support it.
        let set_level = Command::SetLevel { level: self.config.highest_level, held: false };
        let proposals = vec![self.proposal(formation.request, command), self.proposal(RequestId::new(), set_level)];
        while self.catalog.borrow().cluster.is_none() {
            self.propose_registration(proposals.clone()).await?;
        }
        Ok(())
    }

    async fn update_registration(&self) -> Result<(), RunError> {
        let NodeRegistration { peer, roles, zone, .. } = self.registration.borrow().clone();
        let node = self.identity.node;
        let commands = [Command::UpdateNode { node, peer, roles }, Command::SetZone { node, zone }];
        let proposals = commands.into_iter().map(|command| self.proposal(RequestId::new(), command));
        self.propose_registration(proposals.collect()).await
    }

    pub(crate) fn proposal(&self, request: RequestId, command: Command) -> Proposal {
        Proposal { request, at_ms: self.clock.now_ms(), command }
    }

    /// Makes one attempt. The caller checks the catalog and tries again. Only the outcome of the first proposal
    /// counts.
    async fn propose_registration(&self, proposals: Vec<Proposal>) -> Result<(), RunError> {
        let deadline = Instant::now() + self.config.longest_wait;
        match self.group.propose(proposals, deadline).await {
            Ok(committed) => match committed.outcomes.into_iter().next().map(|first| first.outcome) {
                // A removed node no longer gets the log, so it must not wait until it has applied this entry.
                Some(Outcome::Refused(refusal)) if refusal.code == Code::NotFound => Err(self.leave().await),
                Some(Outcome::Refused(refusal)) => Err(RunError::RegistrationRefused(refusal.why)),
                Some(
                    Outcome::Done
                    | Outcome::NodeAllocated(_)
                    | Outcome::FunctionPut { .. }
                    | Outcome::Published { .. }
                    | Outcome::AliasPut { .. }
                    | Outcome::RoutePut { .. },
                )
                | None => {
                    // The caller checks the catalog in any case.
                    let _applied = self.group.wait_until_applied(committed.index, deadline).await;
                    Ok(())
                }
            },
            Err(failure) => {
                debug!(error = %failure.error, "registration failed, trying again");
                sleep(self.config.retry_pause).await;
                Ok(())
            }
        }
    }

    /// Waits until this node's vote no longer counts, up to [`LEAVE_TIMEOUT`].
    async fn leave(&self) -> RunError {
        let _has_no_vote = self.group.wait_until_not_voter(LEAVE_TIMEOUT).await;
        RunError::Removed(self.identity.node)
    }
}
