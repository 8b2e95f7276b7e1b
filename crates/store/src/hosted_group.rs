//! One replica and its tasks.

mod operations; // reads, writes and expiry

use std::{convert::Infallible, sync::Arc, time::Duration};

use onrush_kv::{Consistency, StampClock};
use onrush_raft::RaftGroup;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    Config, HostContext, HostError, StoreGroup, formation, key_space_state::KeySpaceState, metrics,
    placement::membership_target,
};

/// How often a leader deletes expired entries that no write has deleted, and figures are updated.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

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
}

impl HostedGroup {
    pub(crate) fn new(group: Arc<RaftGroup<KeySpaceState>>, config: Config, context: HostContext) -> Self {
        let stamps = operations::stamp_proposals(&group, &context);
        Self { group, config, context, stamps, is_current: watch::Sender::new(false) }
    }

    /// Runs until `stop` is cancelled or the group fails.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), HostError> {
        let outcome = tokio::select! {
            biased;
            ended = Arc::clone(&self.group).run(stop.clone()) => {
                ended.map_err(|error| HostError::Stopped(error.to_string()))
            }
            // Ends when `stop` is cancelled.
            () = self.maintain_membership(stop.clone()) => Ok(()),
            never = self.run_upkeep() => match never {},
        };
        self.context.registry.remove(self.group.member().group);
        self.group.shutdown().await;
        outcome
    }

    async fn maintain_membership(&self, stop: CancellationToken) {
        let group = self.group.member().group;
        let catalog = self.context.catalog.clone();
        let view = self.context.view.clone();
        let target = move || {
            let catalog = catalog.borrow();
            // Others join once the catalog says who has formed the group.
            catalog.groups.get(&group.0).filter(|record| record.is_formed)?;
            membership_target(&catalog, group)
        };
        let alive = move || view.borrow().alive().map(|node| node.id).collect();
        Arc::clone(&self.group).maintain_membership(target, alive, stop).await;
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
            self.delete_expired().await;
            let voter_count = voters.borrow_and_update().len();
            metrics::record_usage(name, &self.group.view().borrow(), voter_count);
            // Cannot fail before the time is over: the sender lives as long as `self`.
            drop(timeout(UPKEEP_INTERVAL, voters.changed()).await);
        }
    }

    pub(crate) async fn wait_until_current(&self) {
        // Cannot fail: the sender lives as long as `self`.
        let _current = self.is_current.subscribe().wait_for(|is_current| *is_current).await.is_ok();
    }
}
