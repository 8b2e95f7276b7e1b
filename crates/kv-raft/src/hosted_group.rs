//! One replica and its tasks.

mod disk_size; // what default quotas are a share of
mod operations; // reads, writes and expiry
mod retirement; // when the replica has left its group

use std::{collections::BTreeSet, convert::Infallible, sync::Arc, time::Duration};

use onrush_kv::{Consistency, StampClock, StoreError};
use onrush_proto::stores::{StoreOperation, StoreReply, StoreRequest};
use onrush_raft::{Departure, Liveness, RaftGroup};
use onrush_types::{Code, NodeId};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_util::sync::CancellationToken;

use crate::{Config, HostContext, HostError, StoreGroup, formation, key_space_state::KeySpaceState, metrics};

/// How often a leader deletes expired entries that no write has deleted, and figures are updated.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// How long after its start a replica delays writes for the group's further voters.
const GROWTH_WAIT: Duration = Duration::from_secs(2);

/// How often a waiting request checks whether another replica should take it.
const REDIRECT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// What became of a request on this node's replica.
pub(crate) enum LocalAttempt {
    Finished(Result<StoreReply, StoreError>),
    /// Another replica may succeed.
    Abandoned(StoreError),
}

/// A replica on this node.
pub(crate) struct HostedGroup {
    pub(crate) group: Arc<RaftGroup<KeySpaceState>>,
    pub(crate) config: Config,
    pub(crate) context: HostContext,
    /// Stamps proposals while this node leads.
    stamps: StampClock,
    /// Whether the replica has had all acknowledged writes once since it started. Before that, local reads would miss
    /// old data.
    is_current: watch::Sender<bool>,
    /// Cancelled when the replica has left its group.
    retired: CancellationToken,
    started: Instant,
}

impl HostedGroup {
    pub(crate) fn new(group: Arc<RaftGroup<KeySpaceState>>, config: Config, context: HostContext) -> Self {
        let stamps = operations::stamp_proposals(&group, &context, &config);
        Self {
            group,
            config,
            context,
            stamps,
            is_current: watch::Sender::new(false),
            retired: CancellationToken::new(),
            started: Instant::now(),
        }
    }

    /// Runs until `stop` is cancelled, the group fails, or this node has left the group.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<Option<Departure>, HostError> {
        let outcome = tokio::select! {
            biased;
            ended = Arc::clone(&self.group).run(stop.clone()) => {
                ended.map(|()| None).map_err(|error| HostError::Stopped(error.to_string()))
            }
            // Ends when `stop` is cancelled.
            () = self.maintain_membership(stop.clone()) => Ok(None),
            never = self.run_upkeep() => match never {},
            departure = self.wait_for_departure() => {
                self.retired.cancel();
                Ok(Some(departure))
            }
        };
        self.context.registry.remove(self.group.member().group);
        self.group.shutdown().await;
        outcome
    }

    async fn maintain_membership(&self, stop: CancellationToken) {
        let group = self.group.member().group;
        let context = &self.context;
        let target = |members: &BTreeSet<NodeId>| {
            // An old catalog would undo newer changes of the members.
            if context.current_catalog.is_behind() {
                return None;
            }
            context.with_placement(|placement| {
                // Others join once the catalog says who has formed the group.
                placement.catalog.groups.get(&group.0).filter(|record| record.is_formed)?;
                placement.target(members)
            })
        };
        let liveness = || {
            let mut liveness = Liveness::of(&context.view.borrow());
            if context.current_catalog.is_behind() {
                liveness.better_leaders = context.current_catalog.current_nodes();
            }
            liveness
        };
        Arc::clone(&self.group).maintain_membership(target, liveness, stop).await;
    }

    pub(crate) fn has_retired(&self) -> bool {
        self.retired.is_cancelled()
    }

    /// Whether requests should use this replica. One that lags would give old answers or keep them waiting, and one
    /// that other nodes have replaced gets no more changes. All requests except local reads need the leader.
    pub(crate) fn can_serve(&self, consistency: Consistency) -> bool {
        let member = self.group.member();
        let is_voter = self.group.is_voter(member.node);
        if self.should_redirect(consistency) || self.group.is_far_behind() {
            false
        } else if self.context.is_replica() {
            is_voter || *self.is_current.borrow()
        } else {
            is_voter && self.group.has_quorum()
        }
    }

    fn should_redirect(&self, consistency: Consistency) -> bool {
        self.group.is_behind() || (consistency == Consistency::Fresh && self.group.is_cut_off())
    }

    /// Executes an operation, unless the replica leaves its group, falls behind or is cut off meanwhile.
    pub(crate) async fn try_execute(&self, request: StoreRequest) -> LocalAttempt {
        let is_write = matches!(request.operation, StoreOperation::Write(_));
        let consistency = request.consistency;
        let why = tokio::select! {
            biased;
            reply = self.execute(request) => match reply {
                Err(error) if self.has_retired() => return LocalAttempt::Abandoned(error),
                reply => return LocalAttempt::Finished(reply),
            },
            () = self.retired.cancelled() => "the store has moved to other nodes",
            () = self.wait_for_redirect(consistency) => "the store's replica is behind, or cannot reach its leader",
        };
        let code = if is_write { Code::OutcomeUnknown } else { Code::Unavailable };
        LocalAttempt::Abandoned(StoreError::new(code, why))
    }

    async fn wait_for_redirect(&self, consistency: Consistency) {
        while !self.should_redirect(consistency) {
            sleep(REDIRECT_CHECK_INTERVAL).await;
        }
    }

    async fn run_upkeep(&self) -> Infallible {
        formation::confirm_own_group(self).await;
        while self.read_view(Consistency::Fresh, Instant::now() + self.config.timeout).await.is_err() {
            sleep(self.config.heartbeat).await;
        }
        self.is_current.send_replace(true);
        let name = StoreGroup::name(self.group.member().group);
        let mut voters = self.group.voters();
        loop {
            self.propose_upkeep().await;
            let voter_count = voters.borrow_and_update().len();
            metrics::record_usage(name, &self.group.view().borrow(), voter_count);
            // Cannot fail before the time is over: the sender lives as long as `self`.
            drop(timeout(UPKEEP_INTERVAL, voters.changed()).await);
        }
    }

    /// A new group has only its founder as a voter. Its first writes wait for the others, so that they are not
    /// acknowledged from a single disk.
    async fn wait_for_further_voters(&self, deadline: Instant) {
        let until = deadline.min(self.started + GROWTH_WAIT);
        if Instant::now() < until && self.context.voters.borrow().len() > 1 {
            let mut voters = self.group.voters();
            let _has_grown = timeout_at(until, voters.wait_for(|voters| voters.len() > 1)).await.is_ok();
        }
    }

    pub(crate) async fn wait_until_current(&self) {
        // Cannot fail: the sender lives as long as `self`.
        let _current = self.is_current.subscribe().wait_for(|is_current| *is_current).await.is_ok();
    }
}

#[cfg(test)]
mod tests;
