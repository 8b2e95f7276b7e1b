//! The time of a group from cluster version 8 on (docs/internals/design/membership.md).
//!
//! The leader stamps each proposal with the cluster's time and with its own monotonic clock. Entries age by the
//! monotonic clock. Any other change of the time is a step: it moves all expiry times along, so each entry keeps its
//! remaining life.

use std::sync::Arc;

use onrush_seams::WallClock;
use onrush_types::RequestId;
use tokio::time::Instant;

use crate::{KeyReader, KeySpace};

/// Smaller differences between two clocks are measurement errors, not steps.
const TOLERANCE_MS: u64 = 1_000;

/// How old the time of an idle group may get. A new leader with a wrong clock cannot tell how long it was idle.
const MAX_IDLE_MS: u64 = 60_000;

/// The clocks of the leader that appended a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderStamp {
    /// Identifies the monotonic clock: only readings of the same clock can be compared.
    pub clock: u64,
    /// The reading of that clock.
    pub monotonic_ms: u64,
    /// The cluster's time, in milliseconds since 1970.
    pub now_ms: u64,
    /// Whether a majority of the clocks has confirmed `now_ms`.
    pub is_confirmed: bool,
}

/// Produces the stamps of one replica.
#[derive(Clone)]
pub struct StampClock {
    id: u64,
    started: Instant,
    clock: Arc<dyn WallClock>,
}

impl StampClock {
    /// Starts a monotonic clock with a random id.
    pub fn new(clock: Arc<dyn WallClock>) -> Self {
        let (_, id) = RequestId::new().0.as_u64_pair();
        Self { id, started: Instant::now(), clock }
    }

    /// Reads the clocks.
    pub fn stamp(&self) -> LeaderStamp {
        // Before the time, which may be confirmed in between.
        let is_confirmed = self.clock.is_confirmed();
        let monotonic_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        LeaderStamp { clock: self.id, monotonic_ms, now_ms: self.clock.now_ms(), is_confirmed }
    }
}

/// What a state remembers of its stamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeline {
    /// The monotonic clock of the last stamp.
    pub clock: u64,
    /// Its reading.
    pub monotonic_ms: u64,
    /// How far the time was last set back, less the steps forward since then. If the clocks were wrong and are
    /// corrected during a restart, that much of the apparent downtime is the correction.
    pub rewound_ms: u64,
}

impl KeyReader<'_> {
    /// Whether a leader without writes should propose an empty one: to delete entries, or to record the time.
    pub fn needs_stamp(self, stamp: &LeaderStamp) -> bool {
        if self.expiries().next().is_none() {
            return false;
        }
        let Some(timeline) = self.timeline.filter(|timeline| timeline.clock == stamp.clock) else {
            // An unconfirmed stamp would discard the time since the last leader.
            return stamp.is_confirmed;
        };
        let elapsed_ms = stamp.monotonic_ms.saturating_sub(timeline.monotonic_ms);
        let has_stepped = self.time_ms.saturating_add(elapsed_ms).abs_diff(stamp.now_ms) > TOLERANCE_MS;
        has_stepped || elapsed_ms >= MAX_IDLE_MS || self.has_expired_entries(stamp.now_ms.max(self.time_ms))
    }
}

impl KeySpace {
    /// Moves the time to that of a stamp. Returns the milliseconds that have elapsed.
    pub(crate) fn advance(&mut self, stamp: &LeaderStamp) -> u64 {
        let Some(elapsed_ms) = self.elapsed_until(stamp) else { return 0 };
        let reached_ms = self.time_ms.saturating_add(elapsed_ms);
        let mut rewound_ms = self.timeline.map_or(0, |timeline| timeline.rewound_ms);

        if reached_ms.abs_diff(stamp.now_ms) <= TOLERANCE_MS {
            self.time_ms = self.time_ms.max(stamp.now_ms);
        } else {
            self.step(reached_ms, stamp.now_ms);
            rewound_ms = match stamp.now_ms.checked_sub(reached_ms) {
                Some(forward_ms) => rewound_ms.saturating_sub(forward_ms),
                None => reached_ms - stamp.now_ms,
            };
        }

        self.timeline = Some(Timeline { clock: stamp.clock, monotonic_ms: stamp.monotonic_ms, rewound_ms });
        elapsed_ms
    }

    /// The expiry time on this state's clock for one that a proposer has computed at its time `at_ms`.
    pub(crate) fn translate_expiry(&self, expires_ms: Option<u64>, at_ms: u64) -> Option<u64> {
        if self.timeline.is_none() || self.time_ms.abs_diff(at_ms) <= TOLERANCE_MS {
            return expires_ms;
        }
        expires_ms.map(|expires_ms| self.time_ms.saturating_add(expires_ms.saturating_sub(at_ms)))
    }

    /// The time between the last stamp and this one; none if this one was overtaken on its way into the log.
    fn elapsed_until(&self, stamp: &LeaderStamp) -> Option<u64> {
        let gap_ms = stamp.now_ms.saturating_sub(self.time_ms);
        match self.timeline {
            Some(last) if last.clock == stamp.clock => stamp.monotonic_ms.checked_sub(last.monotonic_ms),
            // A new or restored state has no time yet.
            None if self.time_ms == 0 => Some(gap_ms),
            // Only the wall clock spans a change of the leader, and it may be wrong.
            _ if !stamp.is_confirmed => Some(0),
            Some(last) if gap_ms.saturating_add(TOLERANCE_MS) >= last.rewound_ms => {
                Some(gap_ms.saturating_sub(last.rewound_ms))
            }
            Some(_) | None => Some(gap_ms),
        }
    }
}

#[cfg(test)]
mod tests;
