//! Tells operators about wrong clocks: log lines and metrics.

use std::time::Duration;

use tokio::time::Instant;
use tracing::{info, warn};

use crate::{
    metrics,
    steering::{Estimate, Readings, TOLERANCE_MS},
};

/// A problem that lasts is logged again after this time.
const REMINDER_INTERVAL: Duration = Duration::from_mins(10);

/// Smaller changes are measurement errors.
const MIN_CHANGE_MS: u64 = 2 * TOLERANCE_MS;

/// What was logged last.
#[derive(Default)]
pub(crate) struct ClockLog {
    confirmed_offset: Option<i64>,
    deviation_ms: i64,
    warned_at: Option<Instant>,
}

impl ClockLog {
    /// Reports the result of a round.
    pub(crate) fn record(&mut self, readings: Readings<'_>, estimate: Estimate) {
        let deviation_ms = readings.system - estimate.offset;
        metrics::record_state(deviation_ms, estimate.is_confirmed);
        if estimate.is_confirmed {
            self.log_step(estimate.offset);
            self.log_deviation(deviation_ms);
        } else {
            self.log_disagreement(readings);
        }
    }

    fn log_step(&mut self, offset: i64) {
        let step_ms = self.confirmed_offset.replace(offset).map_or(0, |previous| offset - previous);
        if step_ms.unsigned_abs() > MIN_CHANGE_MS {
            metrics::record_step();
            warn!(step_ms, "cluster time stepped, following the majority of the clocks");
        }
    }

    fn log_deviation(&mut self, deviation_ms: i64) {
        let has_changed = deviation_ms.abs_diff(self.deviation_ms) > MIN_CHANGE_MS;
        if deviation_ms.unsigned_abs() > MIN_CHANGE_MS && (has_changed || self.is_reminder_due()) {
            warn!(deviation_ms, "system clock deviates from the cluster's time and is ignored; check NTP");
            self.deviation_ms = deviation_ms;
            self.warned_at = Some(Instant::now());
        } else if deviation_ms == 0 && self.deviation_ms != 0 {
            info!("system clock agrees with the cluster's time again");
            self.deviation_ms = 0;
        }
    }

    fn log_disagreement(&mut self, readings: Readings<'_>) {
        let differences = readings.peers.iter().map(|peer| peer.system.nearest_to(readings.system) - readings.system);
        let difference_ms = differences.map(i64::unsigned_abs).max().unwrap_or(0);
        if difference_ms > MIN_CHANGE_MS && self.is_reminder_due() {
            warn!(difference_ms, "clocks of the members differ, and no majority has confirmed a time; check NTP");
            self.warned_at = Some(Instant::now());
        }
    }

    fn is_reminder_due(&self) -> bool {
        self.warned_at.is_none_or(|warned_at| warned_at.elapsed() >= REMINDER_INTERVAL)
    }
}
