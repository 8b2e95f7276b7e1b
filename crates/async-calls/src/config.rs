//! Settings of asynchronous calls: `[tune.calls]`.

use std::time::Duration;

use bytesize::ByteSize;
use onrush_kv::Quota;
use onrush_types::{AsyncPolicy, Backoff, to_millis};
use serde::{Deserialize, Serialize};

use crate::{changes::Retention, outcome::RetryBackoffs, record::CallPolicy, triggers::MissedLimits};

/// The default quotas on a small disk.
const MINIMUM_QUOTA: Quota = Quota::fixed(256 << 20, 512 << 20, u64::MAX);

/// Settings of asynchronous calls.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Space for [all calls](docs/guides/async.md) and runs on each replica. The last eighth is reserved for the
    /// results of accepted calls. Clients get 503 only if namespaces exceed their shares. Default: an eighth of the
    /// smallest voter's disk, at least 512 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_bytes: Option<ByteSize>,
    /// Maximum size of the calls, runs, results, dead letters and idempotency keys of a namespace, without bodies above
    /// 64 KiB. Its [share](docs/guides/async.md#space) shrinks as the store fills up. Beyond it, its oldest results and
    /// dead letters get 404, and new calls 429. Default: half of `total-bytes`, at least 256 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace_bytes: Option<ByteSize>,
    /// Maximum number of unfinished calls per function; further ones get 429. Default: only their space is limited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u32>,
    /// Maximum size of a request body; a larger one gets 413.
    pub max_body: ByteSize,
    /// Maximum size of the body of a stored response. For a larger one, only the status and headers are kept, and a
    /// request for the result gets 413.
    pub max_reply: ByteSize,
    /// Maximum number of running calls in the cluster; others wait. Default: 128 for each slot of the workers, from
    /// 1,024 to 65,536.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub running: Option<usize>,
    /// Number of retries before a call becomes a dead letter, unless the function overrides it.
    pub retries: u32,
    /// Backoff before the first retry. It doubles with each retry.
    #[serde(with = "humantime_serde")]
    pub retry_pause: Duration,
    /// Maximum backoff before a retry.
    #[serde(with = "humantime_serde")]
    pub longest_pause: Duration,
    /// How long a call is retried before it becomes a dead letter, unless the function overrides it.
    #[serde(with = "humantime_serde")]
    pub max_age: Duration,
    /// How long results are kept; later requests get 404.
    #[serde(with = "humantime_serde")]
    pub keep_results: Duration,
    /// How long dead letters are kept; later requests get 404.
    #[serde(with = "humantime_serde")]
    pub keep_dead_letters: Duration,
    /// How long an idempotency key deduplicates calls; later, it starts a second call.
    #[serde(with = "humantime_serde")]
    pub keep_keys: Duration,
    /// How long a redelivered NATS message is recognized; later, it starts a second call. A shorter `keep-keys` applies
    /// instead.
    ///
    /// The id is only needed until the broker has the acknowledgement.
    #[serde(with = "humantime_serde")]
    pub keep_message_ids: Duration,
    /// Time limit for each request to a callback or destination URL.
    #[serde(with = "humantime_serde")]
    pub callback_timeout: Duration,
    /// Number of retries before a request to a callback or destination URL becomes a dead letter.
    pub callback_retries: u32,
    /// Maximum number of requests on a node that wait for a result; further ones get an early 202.
    pub waiters: usize,
    /// How late a run of a [schedule](docs/guides/schedules.md) can be before it counts as missed.
    #[serde(with = "humantime_serde")]
    pub missed_after: Duration,
    /// Maximum number of missed runs that a schedule with `missed = "all"` starts late.
    pub catch_up: u32,
    /// Log lines per second and namespace, averaged over ten seconds, for attempts without a response, dead letters and
    /// failed runs. All namespaces together get five times that. Further lines are only counted.
    pub failure_log_rate: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            total_bytes: None,
            namespace_bytes: None,
            waiting: None,
            max_body: ByteSize::mib(6),
            max_reply: ByteSize::mib(6),
            running: None,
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
    /// Validates the settings. Each message starts with the name of a setting.
    pub fn problems(&self) -> Vec<String> {
        let limits = self.limits();
        let rules = [
            (limits.namespace_bytes <= limits.total_bytes, "namespace-bytes: must not be above total-bytes"),
            (limits.total_bytes >= 16 << 20, "total-bytes: must be at least 16MiB"),
            (self.running != Some(0), "running: must be above 0"),
            (self.waiting != Some(0), "waiting: must be above 0"),
            (!self.retry_pause.is_zero(), "retry-pause: must be above 0"),
            (
                self.missed_after >= Duration::from_secs(10),
                "missed-after: must be at least 10s, the time of an election",
            ),
            (self.retry_pause <= self.longest_pause, "longest-pause: must not be below retry-pause"),
        ];
        rules.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem.to_owned()).collect()
    }

    /// How many calls may run in a cluster whose workers have this many slots.
    pub(crate) fn max_running(&self, slots: usize) -> usize {
        self.running.unwrap_or_else(|| slots.saturating_mul(128).clamp(1_024, 65_536))
    }

    /// `namespace-bytes` and `total-bytes`. The store does not know the first: all calls are in one namespace of it.
    pub(crate) fn limits(&self) -> Quota {
        let bytes = |size: Option<ByteSize>| size.map(|size| size.0);
        Quota::from_settings(bytes(self.namespace_bytes), bytes(self.total_bytes), MINIMUM_QUOTA)
    }

    /// The quota for new calls. The remaining space is reserved for finishing accepted calls.
    pub fn accept_quota(&self) -> Quota {
        self.eighths_of_total(7)
    }

    /// The quota for all writes except new calls.
    pub fn quota(&self) -> Quota {
        self.eighths_of_total(8)
    }

    fn eighths_of_total(&self, eighths: u32) -> Quota {
        let limits = self.limits();
        let bytes = limits.total_bytes - limits.total_bytes / 8 * u64::from(8 - eighths);
        let share = limits.total_share / 8 * eighths;
        Quota { namespace_share: share, total_share: share, ..Quota::fixed(bytes, bytes, u64::MAX) }
    }

    /// `keep-results` and `keep-dead-letters`, in milliseconds.
    pub fn retention(&self) -> Retention {
        Retention { results_ms: to_millis(self.keep_results), dead_letters_ms: to_millis(self.keep_dead_letters) }
    }

    pub(crate) fn missed_limits(&self) -> MissedLimits {
        MissedLimits { after_ms: to_millis(self.missed_after), catch_up: self.catch_up }
    }

    pub(crate) fn backoffs(&self) -> RetryBackoffs {
        RetryBackoffs {
            after_failure: Backoff { initial: self.retry_pause, max: self.longest_pause },
            after_refusal: Backoff {
                initial: Duration::from_secs(1).min(self.retry_pause),
                max: Duration::from_mins(5).min(self.longest_pause),
            },
        }
    }

    /// The effective policy of a call. The client's settings override the function's, which override the cluster's
    /// defaults.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_valid_and_read_back() {
        let config = Config::default();
        assert_eq!(config.problems(), Vec::<String>::new());
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
        assert!(toml::from_str::<Config>("retry = 1").is_err());
    }

    #[test]
    fn the_limit_of_running_calls_grows_with_the_workers_unless_it_is_configured() {
        let limits = |config: Config| [0, 6, 60, 100_000].map(|slots| config.max_running(slots));
        assert_eq!(limits(Config::default()), [1_024, 1_024, 7_680, 65_536]);
        assert_eq!(limits(toml::from_str("running = 10").unwrap()), [10; 4]);
    }

    #[test]
    fn each_violated_rule_names_its_setting() {
        let invalid = Config { total_bytes: Some(ByteSize::mib(1)), retry_pause: Duration::ZERO, ..Config::default() };
        let problems = invalid.problems().join("\n");
        assert!(problems.contains("total-bytes") && problems.contains("retry-pause"), "{problems}");
    }
}
