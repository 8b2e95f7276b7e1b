//! When a schedule is due: cron lines in a time zone, and fixed intervals. Pure.
//!
//! Only the leader computes times and writes them down. Replicas must not: their tables of time zones can differ.

use std::iter;

use chrono::{DateTime, TimeZone as _};
use chrono_tz::Tz;
use croner::Cron;
use onrush_types::ScheduleSpec;

use crate::config::to_millis;

/// The most ticks that are counted one by one.
const MAX_COUNTED: usize = 1_000;

/// The ticks of a schedule. All times are in milliseconds since 1970.
#[derive(Debug, Clone)]
pub(crate) enum Timing {
    /// What a cron line says, in a time zone.
    Cron { cron: Box<Cron>, zone: Tz },
    /// Multiples of an interval after a time, and before it in case the clock was ahead then. The time itself is not
    /// a tick.
    Every { start_ms: u64, interval_ms: u64 },
}

impl Timing {
    /// The ticks of a schedule that was last changed at `changed_ms`.
    ///
    /// # Errors
    /// The cron line or the time zone is not valid.
    pub(crate) fn new(spec: &ScheduleSpec, changed_ms: u64) -> Result<Self, String> {
        if let Some(interval) = spec.every {
            return Ok(Self::Every { start_ms: changed_ms, interval_ms: to_millis(interval).max(1) });
        }
        let line = spec.cron.as_deref().unwrap_or_default();
        let cron = line.parse::<Cron>().map_err(|error| {
            format!(
                "cron: {line:?} is not a cron line such as \"0 7 * * 1-5\" (minute hour day month weekday): {error}"
            )
        })?;
        let name = spec.timezone.as_deref().unwrap_or("UTC");
        let zone = name.parse::<Tz>();
        let zone = zone.map_err(|_| format!("timezone: {name:?} is not a time zone such as Europe/Berlin"))?;
        Ok(Self::Cron { cron: Box::new(cron), zone })
    }

    /// The first tick after this time; none if there is none any more. Finding that out takes some milliseconds.
    pub(crate) fn next_after(&self, ms: u64) -> Option<u64> {
        match self {
            Self::Cron { cron, zone } => to_ms(&cron.find_next_occurrence(&to_time(*zone, ms)?, false).ok()?),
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
            Self::Cron { cron, zone } => to_ms(&cron.find_previous_occurrence(&to_time(*zone, ms)?, true).ok()?),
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
fn to_time(zone: Tz, ms: u64) -> Option<DateTime<Tz>> {
    zone.timestamp_opt(i64::try_from(ms / 1_000).ok()?, 0).single()
}

fn to_ms(time: &DateTime<Tz>) -> Option<u64> {
    u64::try_from(time.timestamp_millis()).ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn cron(line: &str, zone: &str) -> Result<Timing, String> {
        let spec =
            ScheduleSpec { cron: Some(line.to_owned()), timezone: Some(zone.to_owned()), ..ScheduleSpec::default() };
        Timing::new(&spec, 0)
    }

    fn ms(text: &str) -> u64 {
        u64::try_from(DateTime::parse_from_rfc3339(text).unwrap().timestamp_millis()).unwrap()
    }

    /// All ticks of a day in local time, as local times with their offset.
    fn ticks(line: &str, zone: &str, from: &str, until: &str) -> Vec<String> {
        let timing = cron(line, zone).unwrap();
        let zone: Tz = zone.parse().unwrap();
        let ticks = iter::successors(timing.next_after(ms(from) - 1), |tick| timing.next_after(*tick));
        let ticks = ticks.take_while(|tick| *tick < ms(until));
        ticks.map(|tick| to_time(zone, tick).unwrap().format("%H:%M%:z").to_string()).collect()
    }

    #[test]
    fn changes_of_daylight_saving_time_neither_skip_nor_double_a_daily_run() {
        let spring = ("2026-03-29T00:00:00+01:00", "2026-03-30T00:00:00+02:00");
        let autumn = ("2026-10-25T00:00:00+02:00", "2026-10-26T00:00:00+01:00");
        let berlin = "Europe/Berlin";
        for (line, zone, (from, until), expected) in [
            ("30 2 * * *", berlin, spring, vec!["03:00+02:00"]),
            ("30 2 * * *", berlin, autumn, vec!["02:30+02:00"]),
            (
                "0 0 * * *",
                "America/Sao_Paulo",
                ("2018-11-04T01:00:00-02:00", "2018-11-05T00:00:00-02:00"),
                vec!["01:00-02:00"],
            ),
            (
                "15 2 * * *",
                "Australia/Lord_Howe",
                ("2026-10-04T00:00:00+10:30", "2026-10-05T00:00:00+11:00"),
                vec!["02:30+11:00"],
            ),
            ("*/30 2 * * *", berlin, autumn, vec!["02:00+02:00", "02:30+02:00", "02:00+01:00", "02:30+01:00"]),
        ] {
            assert_eq!(ticks(line, zone, from, until), expected, "{line} {zone} {from}");
        }
        assert_eq!(ticks("0 * * * *", berlin, spring.0, spring.1).len(), 23);
        assert_eq!(ticks("0 * * * *", berlin, autumn.0, autumn.1).len(), 25);
    }

    #[test]
    fn invalid_lines_and_zones_are_named_and_impossible_days_have_no_tick() {
        assert!(cron("every day", "UTC").unwrap_err().starts_with("cron: \"every day\""));
        assert!(cron("* * * * *", "Mars/Base").unwrap_err().starts_with("timezone: \"Mars/Base\""));
        assert_eq!(cron("0 0 30 2 *", "UTC").unwrap().next_after(ms("2026-01-01T00:00:00Z")), None);
        assert!(cron("@daily", "UTC").is_ok() && cron("* * * * * *", "UTC").is_ok());
    }

    #[test]
    fn the_last_tick_and_the_next_one_enclose_a_time() {
        let every = ScheduleSpec { every: Some(Duration::from_secs(10)), ..ScheduleSpec::default() };
        let every = Timing::new(&every, 1_500).unwrap();
        assert_eq!(
            (every.next_after(0), every.next_after(11_499), every.next_after(11_500)),
            (Some(11_500), Some(11_500), Some(21_500))
        );
        assert_eq!((every.last_until(11_499), every.last_until(11_500)), (None, Some(11_500)));
        let seconds = cron("* * * * * *", "UTC").unwrap();
        assert_eq!((seconds.next_after(9_999), seconds.next_after(10_000)), (Some(10_000), Some(11_000)));
        assert_eq!((seconds.last_until(9_999), seconds.last_until(10_000)), (Some(9_000), Some(10_000)));
        assert_eq!(seconds.count(10_000, 13_000), 3);
        assert_eq!(seconds.count(10_000, u64::MAX), 1_000);
    }
}
