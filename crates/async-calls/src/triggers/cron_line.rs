//! A cron line in a time zone, with Debian cron's rule for daylight saving transitions. Pure.
//!
//! A line whose seconds, minutes or hours start with `*` follows the clock: it has no ticks in a skipped hour, and
//! twice as many in a repeated one. Every other line names times of the day. Each of those fires once: at the end of a
//! gap, and in the first pass of a repeated hour.

use croner::{Cron, Direction, parser::CronParser};
use jiff::{
    SignedDuration, Timestamp,
    civil::DateTime,
    tz::{AmbiguousOffset, TimeZone},
};

/// No hour is repeated for longer than this.
const LONGEST_FOLD: SignedDuration = SignedDuration::from_hours(24);

/// The ticks of a cron line. They have a resolution of a second.
#[derive(Debug, Clone)]
pub(crate) struct CronLine {
    cron: Cron,
    zone: TimeZone,
    follows_clock: bool,
}

impl CronLine {
    /// # Errors
    /// What is wrong with the line.
    pub(super) fn parse(line: &str, zone: TimeZone) -> Result<Self, String> {
        let parser = CronParser::builder().sloppy_ranges(true).build();
        let cron = parser.parse(line).map_err(|error| {
            let reason = find_hint(line).map_or_else(|| error.to_string(), str::to_owned);
            format!(
                "cron: {line:?} is not a cron line such as \"0 7 * * 1-5\" (minute hour day month weekday): {reason}"
            )
        })?;

        // Nicknames such as `@hourly` are expanded here.
        let fields: Vec<_> = cron.as_str().split_whitespace().collect();
        let time_fields = if fields.len() == 5 { 2 } else { 3 };
        let follows_clock = fields.iter().take(time_fields).any(|field| field.starts_with(['*', '/']));
        Ok(Self { cron, zone, follows_clock })
    }

    /// The first tick after this time.
    pub(super) fn next_after(&self, time: Timestamp) -> Option<Timestamp> {
        if self.follows_clock {
            let time = time.to_zoned_datetime(self.zone.clone());
            return Some(self.cron.find_next_occurrence(&time, false).ok()?.timestamp());
        }
        self.fixed_ticks(self.zone.to_datetime(time), Direction::Forward).find(|tick| *tick > time)
    }

    /// The last tick up to this time.
    pub(super) fn last_until(&self, time: Timestamp) -> Option<Timestamp> {
        if self.follows_clock {
            let time = time.to_zoned_datetime(self.zone.clone());
            return Some(self.cron.find_previous_occurrence(&time, true).ok()?.timestamp());
        }
        // In the second pass of a repeated hour, later times of the day have fired already.
        let offset = self.zone.to_offset(time).max(self.zone.to_offset(time.checked_sub(LONGEST_FOLD).ok()?));
        self.fixed_ticks(offset.to_datetime(time), Direction::Backward).find(|tick| *tick <= time)
    }

    /// The ticks from a local time on. croner would drop a tick whose gap ends on the next day, so it is given only
    /// civil times.
    fn fixed_ticks(&self, from: DateTime, direction: Direction) -> impl Iterator<Item = Timestamp> {
        self.cron.iter_from(from, direction).map_while(|civil| self.resolve(civil))
    }

    /// The first instant at which the clock has reached this time.
    fn resolve(&self, civil: DateTime) -> Option<Timestamp> {
        let instant = self.zone.to_ambiguous_timestamp(civil);
        let is_skipped = matches!(instant.offset(), AmbiguousOffset::Gap { .. });
        let earlier = instant.earlier().ok()?;
        if is_skipped { Some(self.zone.following(earlier).next()?.timestamp()) } else { Some(earlier) }
    }
}

/// A hint for a line in another scheduler's syntax.
fn find_hint(line: &str) -> Option<&'static str> {
    let line = line.trim().to_ascii_lowercase();
    let fields: Vec<_> = line.split_whitespace().collect();
    match fields[..] {
        [first, ..] if first == "@every" || first.starts_with("rate(") => Some("write an interval as every = \"10m\""),
        [first, ..] if first.starts_with("tz=") || first.starts_with("cron_tz=") => {
            Some("write the zone as timezone = \"Europe/Berlin\"")
        }
        [_, _, "?", _, _, _] | [_, _, _, _, "?", _] => Some(
            "the first of six fields is the second. For a line of AWS, leave out the year and write weekdays by name",
        ),
        _ => None,
    }
}
