//! How long an append may take: enough for its size and the distance of the peer, but not so long that a follower
//! campaigns because it hears nothing.

use std::{collections::BTreeMap, time::Duration};

use onrush_types::NodeId;
use parking_lot::Mutex;

use crate::{GroupConfig, seeded_runtime::MIN_TIMEOUT};

/// What a peer receives in one round trip (docs/internals/design/connections.md).
const WINDOW_BYTES: usize = 256 << 10;
/// The limit in multiples of the expected time.
const LIMIT_FACTOR: u32 = 2;
/// The weight of the earlier estimate against a new measurement.
const SMOOTHING: u32 = 7;

/// The time limits of appends, from the measured round trips.
#[derive(Debug)]
pub(crate) struct AppendTimeouts {
    shortest: Duration,
    longest: Duration,
    /// The estimated round trip to each peer, including its disk.
    round_trips: Mutex<BTreeMap<NodeId, Duration>>,
}

impl AppendTimeouts {
    pub(crate) fn new(config: &GroupConfig) -> Self {
        let shortest = config.heartbeat;
        Self { shortest, longest: config.election_max.min(MIN_TIMEOUT).max(shortest), round_trips: Mutex::default() }
    }

    /// The limit for a request of this size.
    pub(crate) fn limit(&self, peer: NodeId, bytes: usize) -> Duration {
        let expected = self.round_trip(peer).saturating_mul(count_round_trips(bytes));
        expected.saturating_mul(LIMIT_FACTOR).max(self.shortest).min(self.longest)
    }

    /// Records how long a successful request took.
    pub(crate) fn record(&self, peer: NodeId, bytes: usize, took: Duration) {
        let measured = took / count_round_trips(bytes);
        self.update(peer, |estimate| (estimate * SMOOTHING + measured) / (SMOOTHING + 1));
    }

    /// Records that a request exceeded its limit. Returns whether that was the longest one, so that only a smaller
    /// request can succeed.
    pub(crate) fn record_timeout(&self, peer: NodeId, limit: Duration) -> bool {
        self.update(peer, |estimate| estimate * 2);
        limit >= self.longest
    }

    fn round_trip(&self, peer: NodeId) -> Duration {
        self.round_trips.lock().get(&peer).copied().unwrap_or(self.shortest / LIMIT_FACTOR)
    }

    fn update(&self, peer: NodeId, update: impl FnOnce(Duration) -> Duration) {
        let estimate = update(self.round_trip(peer)).min(self.longest);
        self.round_trips.lock().insert(peer, estimate);
    }
}

fn count_round_trips(bytes: usize) -> u32 {
    u32::try_from(1 + bytes / WINDOW_BYTES).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn the_limit_follows_the_size_and_the_round_trip() {
        let timeouts = AppendTimeouts::new(&GroupConfig::default());
        assert_eq!(timeouts.limit(PEER, 100), millis(100), "a heartbeat");
        assert_eq!(timeouts.limit(PEER, 512 << 10), millis(300));
        for _ in 0..50 {
            timeouts.record(PEER, 100, millis(150));
        }
        let limit = timeouts.limit(PEER, 100);
        assert!(limit > millis(290) && limit <= millis(300), "{limit:?}");
        assert_eq!(timeouts.limit(PEER, 1 << 20), millis(800), "a follower would campaign");
        assert_eq!(timeouts.limit(NodeId(3), 100), millis(100), "each peer has its own");
        for _ in 0..50 {
            timeouts.record(PEER, 100, millis(1));
        }
        assert_eq!(timeouts.limit(PEER, 100), millis(100));
    }

    #[test]
    fn the_limit_grows_until_a_distant_peer_can_answer() {
        let timeouts = AppendTimeouts::new(&GroupConfig::default());
        let mut limits = Vec::new();
        loop {
            let limit = timeouts.limit(PEER, 100);
            limits.push(limit);
            if timeouts.record_timeout(PEER, limit) {
                break;
            }
        }
        assert_eq!(limits, [100, 200, 400, 800].map(millis));
    }
}
