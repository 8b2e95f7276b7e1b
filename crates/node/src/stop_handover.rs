//! A stop that would cost a quorum or a last copy first hands them to another node, as a drain does, or waits
//! for the voters that are catching up. Any other stop moves nothing, because the node is expected back.

use std::{future::pending, time::Duration};

use onrush_api::StallDetector;
use onrush_catalog::{ClusterHealth, GroupHealth, HealthAge, NodeHealth};
use onrush_types::NodeId;
use tokio::time::{Instant, sleep, timeout_at};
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

/// What depends on this node.
#[derive(Default)]
struct Needs {
    health: NodeHealth,
    /// A group has no leader, but a majority of its voters respond. `health.has_successor` is not reliable then.
    is_electing: bool,
}

impl Needs {
    fn new(me: NodeId, mut cluster: ClusterHealth, hears_leader: bool) -> Self {
        let responds = |node: &&NodeId| cluster.nodes.get(*node).is_some_and(|node| node.is_responding);
        let is_electing = |group: &GroupHealth| {
            !(group.has_quorum && hears_leader) && 2 * group.voters.iter().filter(responds).count() > group.voters.len()
        };
        let is_electing = cluster.groups.iter().any(is_electing);
        Self { health: cluster.nodes.remove(&me).unwrap_or_default(), is_electing }
    }

    fn read(control: &ClusterControl, cluster: ClusterHealth, hears_leader: bool) -> Self {
        let needs = Self::new(control.me, cluster, hears_leader);
        Self { is_electing: needs.is_electing && has_staying_peer(control), ..needs }
    }
}

/// Must follow the announcement of the stop, so that nodes which stop together do not rely on each other.
pub(crate) async fn hand_over(control: &ClusterControl, deadline: Instant) -> Result<(), UnfinishedHandover> {
    if !has_staying_peer(control) {
        return Ok(());
    }
    let find = || async {
        let hears_leader = control.local.consensus.has_quorum();
        let groups = async { Needs::read(control, control.health.assess_groups().await, hears_leader) };
        // Copies cannot be counted without a quorum.
        if hears_leader { find_needs(check(control), groups).await } else { groups.await }
    };
    let Ok(mut health) = timeout_at(deadline, Box::pin(wait_until_settled(find, deadline))).await else {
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

/// This node has just handed over its leaderships, so groups may seem to lack their quorum. For that, it must neither
/// stop while it is needed, nor move its vote. Takes at most a third of the time that is left.
async fn wait_until_settled<F: Future<Output = Needs>>(find: impl Fn() -> F, deadline: Instant) -> NodeHealth {
    let started = Instant::now();
    let longest = deadline.saturating_duration_since(started) / 3;
    loop {
        let Needs { health, is_electing } = find().await;
        let may_change = is_electing || (health.has_successor && started.elapsed() < SETTLE_TIME);
        if !may_change || started.elapsed() >= longest {
            return health;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// The complete check, unless it is slow and the groups alone show that a handover is needed.
async fn find_needs(complete: impl Future<Output = Needs>, groups: impl Future<Output = Needs>) -> Needs {
    let by_groups = async {
        sleep(COUNT_WAIT).await;
        let mut needs = groups.await;
        needs.health.pending.push("counting the copies of objects".to_owned());
        if needs.is_electing || needs.health.has_successor || needs.health.awaits_voters {
            needs
        } else {
            pending().await
        }
    };
    tokio::select! {
        biased;
        needs = complete => needs,
        needs = by_groups => needs,
    }
}

/// Returns when everything is handed over, or nothing moves any more. Leaves the latest check in `health`.
async fn wait_for_handover(control: &ClusterControl, health: &mut NodeHealth) {
    let mut stall = StallDetector::default();
    let mut is_moving = !health.pending.is_empty();
    while !health.has_handed_over() && has_staying_peer(control) && !stall.has_stalled(is_moving) {
        sleep(CHECK_INTERVAL).await;
        let needs = check(control).await;
        is_moving = needs.is_electing || !needs.health.pending.is_empty();
        *health = needs.health;
    }
}

async fn check(control: &ClusterControl) -> Needs {
    Needs::read(control, control.health.collect(HealthAge::Fresh).await, control.local.consensus.has_quorum())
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
                Needs::default()
            };
            let health = NodeHealth { has_successor, ..NodeHealth::default() };
            let Needs { health, .. } = find_needs(complete, async { Needs { health, is_electing: false } }).await;
            assert_eq!((health.has_successor, started.elapsed() < count_time), (has_successor, has_successor));
        }
    }

    #[test]
    fn a_group_is_electing_while_most_of_its_voters_respond_without_a_leader() {
        for (has_quorum, hears_leader, responding, is_electing) in
            [(true, true, 3, false), (false, true, 2, true), (true, false, 2, true), (false, false, 1, false)]
        {
            let voters = (1..=3).map(NodeId);
            let describe =
                |node: NodeId| (node, NodeHealth { is_responding: node.0 <= responding, ..NodeHealth::default() });
            let nodes = voters.clone().map(describe).collect();
            let group = GroupHealth { name: "keys", leader: None, voters: voters.collect(), has_quorum, lag: 0 };
            let cluster = ClusterHealth { groups: vec![group], nodes, ..ClusterHealth::default() };
            assert_eq!(Needs::new(NodeId(1), cluster, hears_leader).is_electing, is_electing);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_decided_during_a_change_of_leader() {
        for (electing_ms, needed_ms, waits_ms, has_successor) in [
            (0, 0..0, 0, false),
            (0, 0..500, 600, false),
            (0, 0..99_000, 2_000, true),
            (3_000, 3_000..99_000, 3_000, true),
            (99_000, 0..0, 10_000, false),
        ] {
            let started = Instant::now();
            let find = || async {
                let now = started.elapsed().as_millis();
                let health = NodeHealth { has_successor: needed_ms.contains(&now), ..NodeHealth::default() };
                Needs { health, is_electing: now < electing_ms }
            };
            let health = wait_until_settled(find, started + Duration::from_secs(30)).await;
            assert_eq!((started.elapsed().as_millis(), health.has_successor), (waits_ms, has_successor));
        }
    }
}
