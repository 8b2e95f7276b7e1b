//! Asynchronous calls of a function: how they are retried, and who gets their results.

use std::{fmt, str::FromStr, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{Label, QueueLimits};

/// Maximum number of retries.
const MAX_RETRIES: u32 = 100;

/// The range of maximum ages: a minute to two weeks.
const AGES: std::ops::RangeInclusive<Duration> = Duration::from_mins(1)..=Duration::from_hours(14 * 24);

/// Maximum length of a URL.
const MAX_URL_BYTES: usize = 2_048;

/// The settings for asynchronous calls. What is missing has the default of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AsyncPolicy {
    /// How often a call is repeated after a failure. 0 means that no call runs twice.
    pub retries: Option<u32>,
    /// How long a call is tried before it becomes a dead letter.
    #[serde(with = "humantime_serde")]
    pub max_age: Option<Duration>,
    /// A [`CallDestination`] for the results of successful calls.
    pub on_success: Option<String>,
    /// A [`CallDestination`] for calls that have failed for good.
    pub on_failure: Option<String>,
    /// How fast calls start. Those of the function's newest version apply to all its calls.
    pub queue: QueueLimits,
}

/// Who learns of the end of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CallDestination {
    /// A function of the same namespace.
    Function(Label),
    /// A URL, which gets a `POST`.
    Url(String),
}

impl AsyncPolicy {
    /// What is wrong with the settings, by the name of the field.
    pub(crate) fn problems(&self) -> Vec<(&'static str, String)> {
        let mut problems = Vec::new();
        if let Some(retries) = self.retries.filter(|retries| *retries > MAX_RETRIES) {
            problems.push(("retries", format!("at most {MAX_RETRIES}, not {retries}")));
        }
        if let Some(age) = self.max_age.filter(|age| !AGES.contains(age)) {
            problems
                .push(("max-age", format!("must be between 1m and 14days, not {}", humantime::format_duration(age))));
        }
        for (field, destination) in [("on-success", &self.on_success), ("on-failure", &self.on_failure)] {
            if let Some(Err(why)) = destination.as_ref().map(|text| text.parse::<CallDestination>()) {
                problems.push((field, why));
            }
        }
        problems.extend(self.queue.problem().map(|why| ("queue", why)));
        problems
    }
}

impl FromStr for CallDestination {
    /// What is wrong and what is expected.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((scheme, rest)) = text.split_once("://") else {
            let invalid = |error| format!("{error}; or write a URL, such as https://example.com/done");
            return text.parse().map(Self::Function).map_err(invalid);
        };
        let authority = rest.split(['/', '?']).next().unwrap_or_default();
        let has_valid_bytes = text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
        let is_valid = matches!(scheme, "http" | "https")
            && !authority.is_empty()
            && !authority.contains('@')
            && has_valid_bytes
            && text.len() <= MAX_URL_BYTES;
        let invalid = || {
            let shown: String = text.chars().take(100).collect();
            format!("{shown:?} is not a URL such as https://example.com/done, without a user and a fragment")
        };
        is_valid.then(|| Self::Url(text.to_owned())).ok_or_else(invalid)
    }
}

impl fmt::Display for CallDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Function(name) => name.fmt(f),
            Self::Url(url) => url.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_is_a_function_or_a_url() {
        for text in ["mailer", "https://example.com/done?a=b", "http://mailer.internal:8080"] {
            assert_eq!(text.parse::<CallDestination>().unwrap().to_string(), text);
        }
        let long = format!("https://example.com/{}", "x".repeat(MAX_URL_BYTES));
        for text in ["", "Mailer", "ftp://a", "https://", "https://user@a.example", "https://a b", "http://a/#x", &long]
        {
            assert!(text.parse::<CallDestination>().is_err(), "{text}");
        }
    }

    #[test]
    fn each_invalid_setting_is_named() {
        assert!(AsyncPolicy::default().problems().is_empty());
        let policy = AsyncPolicy {
            retries: Some(101),
            max_age: Some(Duration::from_secs(1)),
            on_success: Some("A".to_owned()),
            on_failure: Some("ftp://a".to_owned()),
            queue: QueueLimits { concurrency: Some(0), ..QueueLimits::default() },
        };
        let fields: Vec<_> = policy.problems().into_iter().map(|(field, _)| field).collect();
        assert_eq!(fields, ["retries", "max-age", "on-success", "on-failure", "queue"]);
    }
}
