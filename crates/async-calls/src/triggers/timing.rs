//! When a schedule is due: cron lines in a time zone, and fixed intervals.
//!
//! Only the leader computes and stores times. Replicas must not, because their time zone tables can differ.

use std::iter;

use jiff::Timestamp;
use onrush_types::{ScheduleSpec, to_millis};

use super::{cron_line::CronLine, time_zones::TimeZones};

/// Maximum number of ticks that [`Timing::count`] counts.
const MAX_COUNTED: usize = 1_000;

/// The ticks of a schedule. All times are in milliseconds since the Unix epoch.
#[derive(Debug, Clone)]
pub(crate) enum Timing {
    /// What a cron line says, in a time zone.
    Cron(Box<CronLine>),
    /// Multiples of an interval after `start_ms`, and before it in case the clock was ahead then. `start_ms` itself is
    /// not a tick.
    Every { start_ms: u64, interval_ms: u64 },
}

impl Timing {
    /// The ticks of a schedule that was last changed at `changed_ms`.
    ///
    /// # Errors
    /// The cron line or the time zone is not valid.
    pub(crate) fn new(spec: &ScheduleSpec, changed_ms: u64, zones: &mut TimeZones) -> Result<Self, String> {
        if let Some(interval) = spec.every {
            return Ok(Self::Every { start_ms: changed_ms, interval_ms: to_millis(interval).max(1) });
        }
        let zone = zones.get(spec.timezone.as_deref().unwrap_or("UTC"))?;
        let line = CronLine::parse(spec.cron.as_deref().unwrap_or_default(), zone)?;
        Ok(Self::Cron(Box::new(line)))
    }

    /// The first tick after this time; `None` if there is no more, which takes a few milliseconds to determine.
    pub(crate) fn next_after(&self, ms: u64) -> Option<u64> {
        match self {
            Self::Cron(line) => to_ms(line.next_after(to_time(ms)?)?),
            Self::Every { start_ms, interval_ms } => {
                let early = start_ms.saturating_sub(ms.saturating_add(1)) / interval_ms;
                if early > 0 {
                    return Some(start_ms - early * interval_ms);
                }
                let passed = ms.saturating_sub(*start_ms) / interval_ms;
                start_ms.checked_add((passed + 1).checked_mul(*interval_ms)?)
            }
        }
    }

    /// The last tick up to this time.
    pub(crate) fn last_until(&self, ms: u64) -> Option<u64> {
        match self {
            Self::Cron(line) => to_ms(line.last_until(to_time(ms)?)?),
            Self::Every { start_ms, interval_ms } => {
                let passed = ms.saturating_sub(*start_ms) / interval_ms;
                if passed > 0 {
                    return Some(start_ms + passed * interval_ms);
                }
                let early = start_ms.saturating_sub(ms).div_ceil(*interval_ms).max(1);
                start_ms.checked_sub(early.checked_mul(*interval_ms)?)
            }
        }
    }

    /// The number of ticks from this one up to `end_ms`, which is not included. Stops counting at 1,000.
    pub(crate) fn count(&self, first_ms: u64, end_ms: u64) -> u64 {
        let ticks = iter::successors(Some(first_ms), |tick| self.next_after(*tick));
        ticks.take_while(|tick| *tick < end_ms).take(MAX_COUNTED).count() as u64
    }
}

/// Cron lines have a resolution of a second.
fn to_time(ms: u64) -> Option<Timestamp> {
    Timestamp::from_second(i64::try_from(ms / 1_000).ok()?).ok()
}

fn to_ms(time: Timestamp) -> Option<u64> {
    u64::try_from(time.as_millisecond()).ok()
}

#[cfg(test)]
mod tests;
