//! The tasks that keep a node registered and its Raft group in order, as long as the node may take part.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use onrush_catalog::{CatalogStore as _, catalog_membership};
use onrush_raft::{GroupError, Liveness};
use onrush_types::NodeId;
use tokio_util::sync::CancellationToken;

use crate::{Consensus, RunError, registration, version_upgrade};

impl Consensus {
    /// Keeps this node registered, and the membership and cluster version current. Returns when `stop` is cancelled,
    /// or with the reason why this node can no longer take part.
    ///
    /// # Errors
    /// [`RunError`]: the process should exit.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), RunError> {
        let stop_tasks = stop.child_token();
        let _stop_tasks_on_return = stop_tasks.clone().drop_guard();
        let mut membership = self.tasks.spawn(Arc::clone(&self).maintain_membership(stop_tasks.clone()));
        let mut upgrades = self.tasks.spawn(version_upgrade::run(Arc::clone(&self), stop_tasks));
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            stopped = Arc::clone(&self.group).run(stop.clone()) => stopped.map_err(|error| match error {
                GroupError::Stopped(why) => RunError::Stopped(why),
                GroupError::AlreadyRunning => RunError::AlreadyRunning,
            }),
            why = registration::run(&self) => match why {
                RunError::Removed(_) if self.is_leaving.load(Ordering::Relaxed) => Ok(()),
                why => Err(why),
            },
            never = self.expire_nodes() => match never {},
            why = self.group.wait_until_unsupported() => Err(RunError::UnsupportedVersion(why)),
            old = self.wait_for_old_member() => Err(old.into()),
            why = self.wait_until_refused() => Err(RunError::IdentityRefused(why)),
            ended = &mut membership => Err(RunError::Stopped(format!("the membership task ended: {ended:?}"))),
            ended = &mut upgrades => Err(RunError::Stopped(format!("the task of upgrades ended: {ended:?}"))),
        }
    }

    async fn maintain_membership(self: Arc<Self>, stop: CancellationToken) {
        let catalog = self.watch();
        let view = self.view.clone();
        let failure_detector = view.clone();
        let target = move |members: &BTreeSet<NodeId>| {
            let drained = view.borrow().alive().filter(|node| node.is_drained()).map(|node| node.id).collect();
            catalog_membership(&catalog.borrow(), members, drained)
        };
        let liveness = move || Liveness::of(&failure_detector.borrow());
        Arc::clone(&self.group).maintain_membership(target, liveness, stop).await;
    }

    /// Waits until other members do not accept this process as the node. A process with a majority behind it
    /// continues: then the refusing member is the one that needs attention.
    async fn wait_until_refused(&self) -> String {
        let mut refused = self.handshakes.refused();
        loop {
            let why = refused.borrow_and_update().clone();
            if let Some(why) = why {
                if !self.has_quorum() {
                    return why;
                }
                tracing::error!(why, "process refused by a member, but accepted by a majority");
            }
            // Cannot fail: the sender lives as long as `self`.
            let _changed = refused.changed().await.is_ok();
        }
    }
}
