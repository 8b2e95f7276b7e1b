//! Finds out when a replica has left its group for good.

use std::time::Duration;

use onrush_raft::Departure;
use tokio::time::sleep;

use super::HostedGroup;

/// How often a replica checks whether it is still needed.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl HostedGroup {
    /// Returns when the placement no longer has this node, and the group's leader has confirmed its removal. The
    /// replica answers no other member from then on.
    pub(super) async fn wait_for_departure(&self) -> Departure {
        let group = self.group.member().group;
        loop {
            sleep(CHECK_INTERVAL).await;
            if !self.is_surplus() || self.confirm_departure().await.is_none() {
                continue;
            }
            // The leader may add this node again at any time, and must then get no acknowledgement for entries that
            // are about to be deleted. So only an answer counts that comes after the replica has fallen silent.
            self.context.registry.remove(group);
            match self.confirm_departure().await {
                Some(departure) => return departure,
                None => self.context.registry.add(&self.group),
            }
        }
    }

    fn is_surplus(&self) -> bool {
        let group = self.group.member().group;
        self.context.with_placement(|placement| {
            let is_formed = placement.catalog.groups.get(&group.0).is_some_and(|record| record.is_formed);
            placement.catalog.is_converted() && is_formed && !placement.replicas().contains(&self.context.me)
        })
    }

    async fn confirm_departure(&self) -> Option<Departure> {
        self.group.confirm_departure(&self.context.other_replicas(self.group.member().group)).await
    }
}
