//! When the cluster's time goes back, its era ends. Until the catalog has recorded that, each node judges credentials
//! by the latest time that it has seen.

use std::{convert::Infallible, sync::Arc, time::Duration};

use onrush_catalog::{CatalogStore, Command, Proposal};
use onrush_seams::WallClock as _;
use onrush_types::RequestId;
use tracing::debug;

use crate::{
    ClockReport, ClusterClock, TimeMark,
    steering::{TOLERANCE_MS, reached_by_majority},
};

const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The times of two right nodes differ by up to this.
const MIN_REWIND_MS: u64 = 2 * TOLERANCE_MS;

/// Compares this node's latest time with that of the other members. A time that a majority has seen is kept by all,
/// also by nodes that join later; one that only a minority has seen is forgotten. An era ends when a majority has gone
/// back. `members` is none while this node does not know them.
pub(crate) fn compare_latest_times(clock: &ClusterClock, peers: &[ClockReport], members: Option<usize>) {
    peers.iter().for_each(|peer| clock.raise_agreed(peer.agreed));
    let Some(members) = members else { return };

    let own = clock.report();
    let era = own.mark.era;
    // The other members follow these clocks only with their next round, and the members may change before that.
    let clocks_ms = peers.iter().chain([&own]).map(|report| report.system_ms);
    if let Some(shown_ms) = reached_by_majority(clocks_ms, members) {
        clock.raise_agreed(TimeMark { era, latest_ms: shown_ms.min(own.mark.latest_ms) });
    }

    let reports = || peers.iter().chain([&own]).filter(|report| report.mark.era == era);
    let Some(latest_ms) = reached_by_majority(reports().map(|report| report.mark.latest_ms), members) else { return };
    clock.raise_agreed(TimeMark { era, latest_ms });

    // The catalog is about to bring the end of an era that other members have already left.
    if !has_gone_back(&own) || own.agreed.era > era {
        return;
    }
    clock.limit_latest_to_agreed();
    if reports().filter(|report| has_gone_back(report)).count() > members / 2 {
        clock.rewind.send_replace(Some(clock.report().agreed));
    }
}

const fn has_gone_back(report: &ClockReport) -> bool {
    report.is_confirmed && report.mark.latest_ms > report.cluster_ms.saturating_add(MIN_REWIND_MS)
}

/// Ends the era in the catalog each time a majority has gone back. After a failure, the next round of
/// [`ClockSync`](crate::ClockSync) asks for it again.
pub async fn record_rewinds(clock: Arc<ClusterClock>, catalog: Arc<dyn CatalogStore>) -> Infallible {
    let mut rewinds = clock.rewind.subscribe();
    loop {
        let rewind = *rewinds.borrow_and_update();
        if let Some(TimeMark { era, latest_ms }) = rewind.filter(|rewind| rewind.era == clock.era()) {
            let command = Command::EndEra { era, latest_ms };
            let proposal = Proposal { request: RequestId::new(), at_ms: clock.now_ms(), command };
            if let Err(error) = catalog.commit(proposal, COMMIT_TIMEOUT).await {
                debug!(%error, "step back of the time not recorded yet");
            }
        }
        // Cannot fail: `clock` has the sender.
        let _changed = rewinds.changed().await.is_ok();
    }
}
