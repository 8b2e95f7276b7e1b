//! A stop that would cost a quorum or a last copy first hands them to another node, as a drain does, or waits
//! for the voters that are catching up. Any other stop moves nothing, because the node is expected back.

use std::{future::pending, time::Duration};

use onrush_api::StallDetector;
use onrush_catalog::{HealthAge, NodeHealth};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

use crate::cluster_control::ClusterControl;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// How long the handover of votes waits for the count of copies.
const COUNT_WAIT: Duration = Duration::from_secs(2);

/// How long the leaders that have just taken over from this node get to hear from their voters.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The stop's grace has ended while the cluster still needed this node.
#[derive(Debug, thiserror::Error)]
#[error(
    "this node has stopped before other nodes took over: {}. Keep its data directory and start it again; `onrush node \
     drain` then waits as long as necessary",
    .0.join("; ")
)]
pub(crate) struct UnfinishedHandover(Vec<String>);

/// Must follow the announcement of the stop, so that nodes which stop together do not rely on each other.
pub(crate) async fn hand_over(control: &ClusterControl, deadline: Instant) -> Result<(), UnfinishedHandover> {
    if !has_staying_peer(control) || !control.local.consensus.has_quorum() {
        return Ok(());
    }
    let groups = || async { control.health.assess_groups().await.nodes.remove(&control.me).unwrap_or_default() };
    Box::pin(wait_until_settled(groups, deadline)).await;
    let Ok(mut health) = timeout_at(deadline, Box::pin(find_needs(check(control), groups()))).await else {
        warn!("stopping without knowing whether this node has last copies: counting them takes too long");
        return Ok(());
    };

    if health.has_successor || health.awaits_voters {
        info!(needed = health.blockers.join("; "), "handing over before the stop");
        // A node that is ready and draining counts as drained.
        control.local.gossip.set_ready(health.has_successor);
        let ended = timeout_at(deadline, wait_for_handover(control, &mut health)).await;
        control.local.gossip.set_ready(false);
        if ended.is_err() && !health.may_stop() {
            return Err(UnfinishedHandover([health.blockers, health.pending].concat()));
        }
    }
    if !health.may_stop() {
        warn!(
            needed = health.blockers.join("; "),
            "stopping although the cluster needs this node: no other can take over"
        );
    }
    Ok(())
}

/// During a change of leader, a group seems to lack its quorum. A vote must not move for that. Takes at most a quarter
/// of the time that is left.
async fn wait_until_settled<F: Future<Output = NodeHealth>>(groups: impl Fn() -> F, deadline: Instant) {
    let settled = async {
        while groups().await.has_successor {
            sleep(CHECK_INTERVAL).await;
        }
    };
    timeout(SETTLE_TIME.min(deadline.saturating_duration_since(Instant::now()) / 4), settled).await.ok();
}

/// The complete check, unless it is slow and the groups alone show that a handover is needed.
async fn find_needs(
    complete: impl Future<Output = NodeHealth>,
    groups: impl Future<Output = NodeHealth>,
) -> NodeHealth {
    let by_groups = async {
        sleep(COUNT_WAIT).await;
        let mut health = groups.await;
        health.pending.push("counting the copies of objects".to_owned());
        if health.has_successor || health.awaits_voters { health } else { pending().await }
    };
    tokio::select! {
        biased;
        health = complete => health,
        health = by_groups => health,
    }
}

/// Returns when everything is handed over, or nothing moves any more. Leaves the latest check in `health`.
async fn wait_for_handover(control: &ClusterControl, health: &mut NodeHealth) {
    let mut stall = StallDetector::default();
    while !health.has_handed_over() && has_staying_peer(control) && !stall.has_stalled(!health.pending.is_empty()) {
        sleep(CHECK_INTERVAL).await;
        *health = check(control).await;
    }
}

async fn check(control: &ClusterControl) -> NodeHealth {
    control.health.collect(HealthAge::Fresh).await.nodes.remove(&control.me).unwrap_or_default()
}

/// False if the whole cluster stops.
fn has_staying_peer(control: &ClusterControl) -> bool {
    control.view.borrow().alive().any(|node| node.id != control.me && !node.draining && !node.roles.ephemeral)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_count_of_copies_delays_no_handover_of_votes() {
        let count_time = COUNT_WAIT * 100;
        for has_successor in [true, false] {
            let started = Instant::now();
            let complete = async {
                sleep(count_time).await;
                NodeHealth::default()
            };
            let health = find_needs(complete, async { NodeHealth { has_successor, ..NodeHealth::default() } }).await;
            assert_eq!((health.has_successor, started.elapsed() < count_time), (has_successor, has_successor));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_need_counts_only_if_it_outlasts_a_change_of_leader() {
        for (needed_ms, grace_ms, waits_ms) in
            [(0, 30_000, 0), (500, 30_000, 600), (9_000, 30_000, 2_000), (9_000, 2_000, 500)]
        {
            let started = Instant::now();
            let is_needed = || started.elapsed() < Duration::from_millis(needed_ms);
            let groups = || async { NodeHealth { has_successor: is_needed(), ..NodeHealth::default() } };
            wait_until_settled(groups, started + Duration::from_millis(grace_ms)).await;
            assert_eq!(started.elapsed(), Duration::from_millis(waits_ms));
        }
    }
}
