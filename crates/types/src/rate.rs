//! Rates: a number of events per time.

use std::{fmt, num::NonZeroU32, str::FromStr, time::Duration};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, Visitor},
};

/// A number of events per time: `100/s`, `5/m`, `1000/10s`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    count: NonZeroU32,
    per: Duration,
}

/// The highest count: more than any node can handle, so a higher limit would have no effect.
const MAX_COUNT: u32 = 1_000_000_000;

/// The text is not a rate.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RateError(String);

impl Rate {
    /// The average time between two events.
    pub fn interval(self) -> Duration {
        self.per / self.count.get()
    }

    /// The events that a limit with this rate admits after an idle time, by default: those of one period, or of one
    /// second if the period is shorter.
    pub fn burst(self) -> NonZeroU32 {
        self.count.max(self.per_second())
    }

    /// Events per second, at least one.
    pub fn per_second(self) -> NonZeroU32 {
        let interval = self.interval().as_nanos().max(1);
        let count = u32::try_from(1_000_000_000 / interval).unwrap_or(u32::MAX);
        NonZeroU32::new(count).unwrap_or(NonZeroU32::MIN)
    }
}

impl FromStr for Rate {
    type Err = RateError;

    fn from_str(text: &str) -> Result<Self, RateError> {
        let form = || {
            let text: String = text.chars().take(100).collect();
            RateError(format!(
                "invalid rate {text:?}: expected a number per time, such as \"100/s\", \"5/m\" or \"50/10s\""
            ))
        };
        let (count, per) = text.split_once('/').ok_or_else(form)?;
        if count.trim().split_once('.').is_some_and(|(_, fraction)| fraction.parse::<u8>().is_ok()) {
            return Err(RateError("invalid rate: the number must be whole, such as \"1/2s\" for 0.5/s".to_owned()));
        }
        let count: u32 = count.trim().parse().map_err(|_| form())?;
        let count = NonZeroU32::new(count)
            .filter(|count| count.get() <= MAX_COUNT)
            .ok_or_else(|| RateError(format!("invalid rate {text:?}: the number must be between 1 and {MAX_COUNT}")))?;
        let per = per.trim();
        let per =
            if per.starts_with(|first: char| first.is_ascii_digit()) { per.to_owned() } else { format!("1{per}") };
        let per = humantime::parse_duration(&per).map_err(|_| form())?;
        let rate = Self { count, per };
        if rate.interval().is_zero() || per > Duration::from_secs(86_400) {
            let why = format!(
                "invalid rate {text:?}: the time is at most a day, and at most one event per nanosecond is possible"
            );
            return Err(RateError(why));
        }
        Ok(rate)
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let per = humantime::format_duration(self.per).to_string();
        let unit = per.strip_prefix('1').filter(|unit| unit.bytes().all(|byte| byte.is_ascii_alphabetic()));
        write!(f, "{}/{}", self.count, unit.unwrap_or(&per))
    }
}

impl Serialize for Rate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Rate {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(RateVisitor)
    }
}

/// Written by hand, so that the error for a bare number shows a rate instead of asking for a string.
struct RateVisitor;

impl Visitor<'_> for RateVisitor {
    type Value = Rate;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number per time, such as \"10/s\"")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Rate, E> {
        text.parse().map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_a_number_per_time() {
        for (text, interval, in_a_second, written) in [
            ("100/s", Duration::from_millis(10), 100, "100/s"),
            ("5/m", Duration::from_secs(12), 1, "5/m"),
            ("50/10s", Duration::from_millis(200), 5, "50/10s"),
            ("1/h", Duration::from_secs(3_600), 1, "1/h"),
            ("9/90s", Duration::from_secs(10), 1, "9/1m 30s"),
            ("1000000000/s", Duration::from_nanos(1), 1_000_000_000, "1000000000/s"),
            (" 3 / sec", Duration::from_nanos(333_333_333), 3, "3/s"),
        ] {
            let rate: Rate = text.parse().unwrap();
            assert_eq!((rate.interval(), rate.per_second().get()), (interval, in_a_second), "{text}");
            assert_eq!((rate.to_string().as_str(), rate.to_string().parse()), (written, Ok(rate)), "{text}");
        }
        for text in
            ["", "100", "0/s", "-1/s", "1/", "1/0s", "1/fortnight", "x/s", "2000000000/s", "9/1us9", "1/2d", "9/1ns"]
        {
            assert!(text.parse::<Rate>().is_err(), "{text}");
        }
        assert!("2.5/s".parse::<Rate>().unwrap_err().to_string().contains("must be whole"));
    }

    proptest::proptest! {
        #[test]
        fn rates_read_back(text in ".{0,20}|[0-9]{1,12}/[0-9]{0,12}[a-z]{0,3}") {
            if let Ok(rate) = text.parse::<Rate>() {
                proptest::prop_assert!(!rate.interval().is_zero());
                proptest::prop_assert_eq!(rate.to_string().parse(), Ok(rate));
            }
        }
    }
}
