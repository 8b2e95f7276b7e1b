//! Asks the members for their clocks, and steers this node's time by their replies.

use std::{convert::Infallible, future::pending, sync::Arc, time::Duration};

use futures::future::join_all;
use onrush_catalog::Catalog;
use onrush_seams::WallClock as _;
use onrush_types::NodeId;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use crate::{
    ClockReport, ClusterClock, Config, TimePeer, TimeSource,
    clock_log::ClockLog,
    cluster_clock::to_signed,
    metrics,
    rewinds::compare_latest_times,
    steering::{OffsetRange, PeerReading, Readings, steer},
};

/// A later reply would say too little about the time.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// The shortest time between two rounds.
const MIN_INTERVAL: Duration = Duration::from_millis(100);

/// Steers a [`ClusterClock`].
pub struct ClockSync {
    config: Config,
    clock: Arc<ClusterClock>,
    catalog: watch::Receiver<Arc<Catalog>>,
    me: NodeId,
    source: Box<dyn TimeSource>,
    log: Mutex<ClockLog>,
}

impl ClockSync {
    /// `catalog` names the members. It need not be current, so the time is known before Raft starts.
    pub fn new(
        config: Config,
        clock: Arc<ClusterClock>,
        catalog: watch::Receiver<Arc<Catalog>>,
        me: NodeId,
        source: impl TimeSource,
    ) -> Self {
        metrics::describe();
        clock.follow_catalog(&catalog.borrow());
        Self { config, clock, catalog, me, source: Box::new(source), log: Mutex::default() }
    }

    /// Asks the members once, which takes at most a second. A node does this before anything else reads the time.
    pub async fn synchronize(&self) {
        let members = self.choose_members();
        let member_count = members.as_ref().map(|peers| peers.len() + 1);
        let seed = |address| TimePeer { node: None, address };
        let peers = members.unwrap_or_else(|| self.source.seeds().into_iter().map(seed).collect());
        self.source.retain(&peers);
        let replies = join_all(peers.iter().map(|peer| self.ask(peer))).await;
        let (reports, peers): (Vec<_>, Vec<_>) = replies.into_iter().flatten().unzip();

        let system = self.clock.system_offset();
        let current = self.clock.estimate(system);
        let confirmed = current.is_confirmed.then_some(current.offset);
        let remembered = self.remembered_offset(&reports);
        let readings = Readings { confirmed, system, peers: &peers, members: member_count, remembered };
        let estimate = steer(readings);
        let has_only_own_clock = member_count == Some(1) || (!estimate.is_confirmed && estimate.offset == system);
        self.clock.set(estimate, has_only_own_clock);

        self.log.lock().record(readings, estimate);
        compare_latest_times(&self.clock, &reports, member_count);
    }

    /// The latest confirmed time of the last era that this node or one of `reports` knows, minus the monotonic clock.
    fn remembered_offset(&self, reports: &[ClockReport]) -> Option<i64> {
        let marks = reports.iter().map(|report| report.mark).chain([self.clock.mark().seen]);
        let (_, latest_ms) = marks.map(|mark| (mark.era, mark.latest_ms)).max()?;
        (latest_ms > 0).then(|| to_signed(latest_ms) - self.clock.monotonic_ms())
    }

    /// Keeps asking the members, and follows the catalog.
    pub async fn run(&self) -> Infallible {
        tokio::select! {
            biased;
            never = self.follow_catalog() => never,
            never = self.keep_synchronizing() => never,
        }
    }

    async fn keep_synchronizing(&self) -> Infallible {
        loop {
            // An unconfirmed time is checked again as soon as there may be a majority.
            drop(timeout(self.config.interval.saturating_sub(MIN_INTERVAL), self.clock.asked.notified()).await);
            self.synchronize().await;
            sleep(MIN_INTERVAL).await;
        }
    }

    async fn follow_catalog(&self) -> Infallible {
        let mut catalog = self.catalog.clone();
        let mut knew_members = false;
        loop {
            let current = Arc::clone(&catalog.borrow_and_update());
            self.clock.follow_catalog(&current);
            // Until it knows the members, a node keeps the time that a seed has told it, however old that is.
            let knows_members = current.nodes.contains_key(&self.me);
            if !self.clock.is_confirmed() || (knows_members && !knew_members) {
                self.clock.asked.notify_one();
            }
            knew_members = knows_members;
            if catalog.changed().await.is_err() {
                pending::<!>().await;
            }
        }
    }

    /// The members that follow this node in a ring of ids, so that each member is asked equally often. None while the
    /// catalog lacks this node: an earlier state of the cluster may have had another majority. Ephemeral nodes are not
    /// asked, since they may be most members, and all vanish at once.
    fn choose_members(&self) -> Option<Vec<TimePeer>> {
        let catalog = self.catalog.borrow();
        catalog.nodes.get(&self.me)?;
        let ring = catalog.nodes.range(self.me..).skip(1).chain(catalog.nodes.range(..self.me));
        let ring = ring.filter(|(_, record)| !record.roles.ephemeral);
        let peers = ring.map(|(id, record)| TimePeer { node: Some(*id), address: record.peer.clone() });
        Some(peers.take(self.config.max_peers).collect())
    }

    async fn ask(&self, peer: &TimePeer) -> Option<(ClockReport, PeerReading)> {
        let sent_ms = self.clock.monotonic_ms();
        let report = timeout(REPLY_TIMEOUT, self.source.ask(peer)).await.ok()??;
        let received_ms = self.clock.monotonic_ms();

        let offsets =
            |time_ms| OffsetRange { min: to_signed(time_ms) - received_ms, max: to_signed(time_ms) - sent_ms };
        let confirmed = report.is_confirmed.then(|| offsets(report.cluster_ms));
        Some((report, PeerReading { system: offsets(report.system_ms), confirmed }))
    }
}

#[cfg(test)]
mod tests;
