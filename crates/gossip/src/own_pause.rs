//! Detects that this node has been paused, as in a live migration. Its failure detector then blames all other nodes for
//! the silence. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// A gap of this many rounds is a pause. The failure detector takes about twice as long.
const PAUSE_ROUNDS: u32 = 2;

/// Within this many rounds after a pause, the failure detector has heard twice of each node that is alive.
const RECOVERY_ROUNDS: u32 = 8;

pub(crate) struct PauseDetector {
    interval: Duration,
    last_run: Instant,
    recovered_at: Instant,
}

impl PauseDetector {
    pub(crate) const fn new(interval: Duration, now: Instant) -> Self {
        Self { interval, last_run: now, recovered_at: now }
    }

    /// Whether a pause is so recent that no node may be declared dead. Must be called at least once in each round.
    pub(crate) fn is_recovering(&mut self, now: Instant) -> bool {
        if now - std::mem::replace(&mut self.last_run, now) > self.interval * PAUSE_ROUNDS {
            self.recovered_at = now + self.interval * RECOVERY_ROUNDS;
        }
        now < self.recovered_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_rounds_after_a_pause_are_discounted() {
        let start = Instant::now();
        let mut detector = PauseDetector::new(Duration::from_secs(1), start);
        let seconds = (1..=3).chain(10..=20);
        let discounted = seconds.filter(|second| detector.is_recovering(start + Duration::from_secs(*second)));
        assert!(discounted.eq(10..18));
    }
}
