//! Settings of asynchronous calls: `[tune.calls]`.

use std::time::Duration;

use bytesize::ByteSize;
use onrush_kv::Quota;
use onrush_types::AsyncPolicy;
use serde::{Deserialize, Serialize};

use crate::{changes::Retention, outcome::Pauses, record::CallPolicy, triggers::MissedLimits};

/// Settings of asynchronous calls.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Memory and disk for all calls and runs, on each node that has them. The last eighth is for the ends of calls.
    pub total_bytes: ByteSize,
    /// Maximum size of the calls, runs, results, dead letters and idempotency keys of one namespace, without bodies
    /// above 64 KiB. A namespace gets less when `total-bytes` is nearly used up.
    pub namespace_bytes: ByteSize,
    /// Maximum number of calls of one function that have not ended.
    pub waiting: u32,
    /// Maximum size of a request's body.
    pub max_body: ByteSize,
    /// Maximum size of a stored reply. Of a larger one, only the status and the headers are stored.
    pub max_reply: ByteSize,
    /// Maximum number of asynchronous calls that run in the cluster at the same time.
    pub running: usize,
    /// How often a call is repeated after a failure, unless its function says otherwise.
    pub retries: u32,
    /// The pause before the first retry. It doubles with each further one.
    #[serde(with = "humantime_serde")]
    pub retry_pause: Duration,
    /// The longest pause before a retry.
    #[serde(with = "humantime_serde")]
    pub longest_pause: Duration,
    /// How long a call is tried, unless its function says otherwise.
    #[serde(with = "humantime_serde")]
    pub max_age: Duration,
    /// How long results are kept.
    #[serde(with = "humantime_serde")]
    pub keep_results: Duration,
    /// How long dead letters are kept.
    #[serde(with = "humantime_serde")]
    pub keep_dead_letters: Duration,
    /// How long an idempotency key stands for its first call.
    #[serde(with = "humantime_serde")]
    pub keep_keys: Duration,
    /// The same for the id of a broker's message, which is only needed until the broker has the acknowledgement.
    #[serde(with = "humantime_serde")]
    pub keep_message_ids: Duration,
    /// Time limit for each request to a callback or another URL.
    #[serde(with = "humantime_serde")]
    pub callback_timeout: Duration,
    /// How often such a request is repeated after a failure.
    pub callback_retries: u32,
    /// Requests on a node that may wait for the end of a call at the same time.
    pub waiters: usize,
    /// A tick of a schedule counts as missed if it could not fire for this time.
    #[serde(with = "humantime_serde")]
    pub missed_after: Duration,
    /// Missed ticks of a schedule that run with `missed = "all"`.
    pub catch_up: u32,
    /// Log lines per second and namespace for attempts without a reply, for dead letters, and for failed runs. Further
    /// lines are left out, and their number is logged.
    pub failure_log_rate: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            total_bytes: ByteSize::mib(512),
            namespace_bytes: ByteSize::mib(256),
            waiting: 500_000,
            max_body: ByteSize::mib(6),
            max_reply: ByteSize::mib(6),
            running: 1_024,
            retries: 2,
            retry_pause: Duration::from_mins(1),
            longest_pause: Duration::from_hours(1),
            max_age: Duration::from_hours(6),
            keep_results: Duration::from_hours(24),
            keep_dead_letters: Duration::from_hours(14 * 24),
            keep_keys: Duration::from_hours(24),
            keep_message_ids: Duration::from_hours(1),
            callback_timeout: Duration::from_secs(30),
            callback_retries: 4,
            waiters: 1_024,
            missed_after: Duration::from_mins(1),
            catch_up: 100,
            failure_log_rate: 20,
        }
    }
}

impl Config {
    /// All violated rules, as messages that begin with the name of the setting. `max_snapshot` is that of the stores:
    /// a new member of the group gets all calls in one snapshot.
    pub fn problems(&self, max_snapshot: ByteSize) -> Vec<String> {
        let rules = [
            (self.namespace_bytes <= self.total_bytes, "namespace-bytes: must not be above total-bytes"),
            (
                self.total_bytes.0 <= max_snapshot.0 / 2,
                "total-bytes: must be at most half of [tune.stores] storage.max-snapshot",
            ),
            (self.total_bytes >= ByteSize::mib(16), "total-bytes: must be at least 16MiB"),
            (self.running > 0, "running: must be above 0"),
            (self.waiting > 0, "waiting: must be above 0"),
            (!self.retry_pause.is_zero(), "retry-pause: must be above 0"),
            (
                self.missed_after >= Duration::from_secs(10),
                "missed-after: must be at least 10s, the time of an election",
            ),
            (self.retry_pause <= self.longest_pause, "longest-pause: must not be below retry-pause"),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned()).collect()
    }

    /// The quota for new calls. The rest of the space is for the ends of those that were accepted.
    pub fn accept_quota(&self) -> Quota {
        let bytes = self.total_bytes.0 / 8 * 7;
        Quota { namespace_bytes: bytes, total_bytes: bytes, content_bytes: u64::MAX }
    }

    /// The quota for all other changes.
    pub fn quota(&self) -> Quota {
        Quota { namespace_bytes: self.total_bytes.0, total_bytes: self.total_bytes.0, content_bytes: u64::MAX }
    }

    /// How long records are kept.
    pub fn retention(&self) -> Retention {
        Retention { results_ms: to_millis(self.keep_results), dead_letters_ms: to_millis(self.keep_dead_letters) }
    }

    pub(crate) fn missed_limits(&self) -> MissedLimits {
        MissedLimits { after_ms: to_millis(self.missed_after), catch_up: self.catch_up }
    }

    pub(crate) fn pauses(&self) -> Pauses {
        Pauses {
            first: self.retry_pause,
            longest: self.longest_pause,
            refused_first: Duration::from_secs(1).min(self.retry_pause),
            refused_longest: Duration::from_mins(5).min(self.longest_pause),
        }
    }

    /// The policy for calls of a function with these settings, which the client can replace. Settings that are in
    /// neither have the default of the cluster.
    pub fn call_policy(&self, function: &AsyncPolicy, client: &AsyncPolicy) -> CallPolicy {
        let max_age = client.max_age.or(function.max_age).unwrap_or(self.max_age);
        CallPolicy {
            retries: client.retries.or(function.retries).unwrap_or(self.retries),
            max_age_ms: to_millis(max_age),
            on_success: client.on_success.clone().or_else(|| function.on_success.clone()),
            on_failure: client.on_failure.clone().or_else(|| function.on_failure.clone()),
            ..CallPolicy::default()
        }
    }

    /// The policy for requests to URLs.
    pub(crate) fn url_policy(&self) -> CallPolicy {
        CallPolicy { retries: self.callback_retries, max_age_ms: to_millis(self.max_age), ..CallPolicy::default() }
    }
}

pub(crate) fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_read_back() {
        let config = Config::default();
        assert_eq!(config.problems(ByteSize::gib(1)), Vec::<String>::new());
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
        assert!(toml::from_str::<Config>("retry = 1").is_err());
    }

    #[test]
    fn each_violated_rule_names_its_setting() {
        let invalid = Config { total_bytes: ByteSize::gib(1), retry_pause: Duration::ZERO, ..Config::default() };
        let problems = invalid.problems(ByteSize::gib(1)).join("\n");
        assert!(problems.contains("total-bytes") && problems.contains("retry-pause"), "{problems}");
    }
}
