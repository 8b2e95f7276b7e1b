//! Raises the cluster version once all members have supported a higher one for a while, and converts an old
//! cluster without that delay (docs/internals/design/consensus.md).

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Command, Outcome};
use onrush_raft::Leadership;
use onrush_types::{ClusterVersion, RequestId};
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};

use crate::Consensus;

/// For how long all members have supported a higher version, as observed by this leader.
#[derive(Debug, Default)]
struct UpgradeTimer {
    since: Option<(ClusterVersion, Instant)>,
}

impl UpgradeTimer {
    /// Updates the version that all members support, `None` if it is not above the cluster version. Returns whether it
    /// was the same for `delay`.
    fn is_due(&mut self, supported: Option<ClusterVersion>, delay: Duration, now: Instant) -> bool {
        let since = self.since.filter(|(version, _)| Some(*version) == supported).map_or(now, |(_, since)| since);
        self.since = supported.map(|version| (version, since));
        supported.is_some() && now.saturating_duration_since(since) >= delay
    }
}

/// Raises the cluster version while this node leads, until `stop` is cancelled.
pub(crate) async fn run(consensus: Arc<Consensus>, stop: CancellationToken) {
    let mut timer = UpgradeTimer::default();
    let mut ticks = interval(consensus.config.membership_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        if consensus.group.leadership() != Leadership::Leader {
            // The next leader observes for itself: what this node saw before it was cut off proves nothing.
            timer = UpgradeTimer::default();
            stop.run_until_cancelled(consensus.group.wait_until_elected()).await;
        } else if stop.run_until_cancelled(consensus.raise_version(&mut timer)).await.is_none() {
            return;
        }
    }
}

impl Consensus {
    async fn raise_version(&self, timer: &mut UpgradeTimer) {
        let catalog = self.catalog.borrow().clone();
        let held = catalog.cluster.as_ref().is_none_or(|cluster| cluster.held);
        let is_suspended = held && catalog.is_converted();
        let delay = if catalog.is_converted() { self.config.rise_after } else { Duration::ZERO };
        let supported = catalog.next_level(&self.view.borrow()).ok();
        let higher = supported.filter(|version| *version > catalog.level() && !is_suspended);
        let now = Instant::now();
        if !timer.is_due(higher, delay, now) {
            return;
        }
        let Some(level) = higher else { return };
        let proposal = self.proposal(RequestId::new(), Command::SetLevel { level, held });
        let deadline = now + self.config.longest_wait;
        match self.group.propose_as_leader(vec![proposal], deadline).await {
            Ok(committed) if !self.group.wait_until_applied(committed.index, deadline).await => {}
            Ok(committed) => match committed.outcomes.first().map(|committed| &committed.outcome) {
                Some(Outcome::Refused(refusal)) => debug!(%refusal, "cluster version is not raised"),
                _ => info!(%level, "upgrade complete, all nodes support the new cluster version"),
            },
            Err(failure) => debug!(error = %failure.error, "cluster version could not be raised yet"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_starts_again_when_a_node_returns_to_an_older_build() {
        let mut timer = UpgradeTimer::default();
        let start = Instant::now();
        let mut is_due = |minute, supported: Option<u8>| {
            let now = start + Duration::from_mins(minute);
            timer.is_due(supported.map(ClusterVersion), Duration::from_mins(10), now)
        };
        assert!(!is_due(0, None) && !is_due(1, Some(6)) && !is_due(10, Some(6)));
        assert!(is_due(11, Some(6)));
        assert!(!is_due(12, None) && !is_due(13, Some(6)) && !is_due(22, Some(6)));
        assert!(is_due(23, Some(6)));
        assert!(!is_due(24, Some(7)), "another version has a delay of its own");
        assert!(is_due(34, Some(7)));
    }
}
