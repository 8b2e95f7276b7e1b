//! `retry`: retries failed calls.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use onrush_invoke::{InvokeError, Reply};
use onrush_types::{Backoff, Code, Origin};
use serde::Deserialize;

use super::{FieldError, Filter, FilterParameter};
use crate::{
    GatewayCount,
    parameter_types::{OneOrMany, PositiveDuration},
};

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RetrySettings {
    #[serde(default = "default_attempts")]
    attempts: u8,
    #[serde(default = "default_backoff")]
    backoff: PositiveDuration,
    #[serde(default = "default_causes")]
    on: OneOrMany<RetryCause>,
    #[serde(default = "default_budget")]
    budget: u32,
}

fn default_attempts() -> u8 {
    3
}

fn default_backoff() -> PositiveDuration {
    PositiveDuration(Duration::from_millis(25))
}

fn default_causes() -> OneOrMany<RetryCause> {
    OneOrMany(vec![RetryCause::Platform, RetryCause::Function])
}

fn default_budget() -> u32 {
    10
}

/// The kinds of failure that can be retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub(crate) enum RetryCause {
    /// The platform failed or refused the call.
    #[serde(rename = "platform")]
    Platform,
    /// The function's code failed, such as by a trap.
    #[serde(rename = "function")]
    Function,
    /// The function answered with a status of 500 or above.
    #[serde(rename = "5xx")]
    ServerError,
}

/// A route's retry policy, with its retry budget.
#[derive(Debug)]
pub struct RetryPolicy {
    settings: RetrySettings,
    /// Remaining retries, in thousandths.
    budget_left: AtomicU32,
}

/// Thousandths of a retry. Each call earns a fraction of one.
const ONE_RETRY: u32 = 1_000;
/// The most that the budget can save up.
const MAX_BUDGET: u32 = 100 * ONE_RETRY;
const MAX_BACKOFF: Duration = Duration::from_secs(1);

impl Filter for RetryPolicy {
    const NAME: &'static str = "retry";
    const SUMMARY: &'static str = "Retries failed calls with exponential backoff and jitter, within the call's \
        deadline. This is in addition to the platform's own retry, which moves a call to another node once if it has \
        not run. For idempotent functions; requests with a streamed body are not retried.";
    const EXAMPLE: &'static str = r#"{ use = "retry", attempts = 3, on = ["platform", "function", "5xx"] }"#;
    const PARAMETERS: &'static [FilterParameter] = &[
        FilterParameter {
            name: "attempts",
            form: "3",
            default: Some("3"),
            meaning: "attempts in total, the first one included, 2 to 10",
        },
        FilterParameter {
            name: "backoff",
            form: r#""25ms""#,
            default: Some("25ms"),
            meaning: "wait before the second attempt, at most 1s; it doubles with each further one, up to 1s. Half \
                of each wait is random",
        },
        FilterParameter {
            name: "on",
            form: r#"["platform", "function", "5xx"]"#,
            default: Some(r#"["platform", "function"]"#),
            meaning: "what is retried: failures of the platform, failures of the function's code (traps), replies \
                with a status of 500 or above",
        },
        FilterParameter {
            name: "budget",
            form: "10",
            default: Some("10"),
            meaning: "retries per 100 calls on each gateway, 1 to 100, so that retries do not add to an overload; up \
                to 100 unused retries are saved up",
        },
    ];
    type Settings = RetrySettings;

    fn build(settings: RetrySettings, _: &GatewayCount) -> Result<Self, Vec<FieldError>> {
        let mut errors = Vec::new();
        if !(2..=10).contains(&settings.attempts) {
            errors.push(FieldError::new("attempts", format!("must be between 2 and 10, not {}", settings.attempts)));
        }
        if settings.backoff.0 > MAX_BACKOFF {
            errors.push(FieldError::new("backoff", "at most 1s"));
        }
        if settings.on.0.is_empty() {
            let reason = "expected at least one of \"platform\", \"function\" and \"5xx\"";
            errors.push(FieldError::new("on", reason));
        }
        if !(1..=100).contains(&settings.budget) {
            let reason = format!("must be between 1 and 100 retries per 100 calls, not {}", settings.budget);
            errors.push(FieldError::new("budget", reason));
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        Ok(Self { settings, budget_left: AtomicU32::new(MAX_BUDGET) })
    }
}

impl RetryPolicy {
    /// Adds one call's share to the retry budget.
    pub(crate) fn record_call(&self) {
        let share = self.settings.budget * ONE_RETRY / 100;
        let add = |left: u32| (left < MAX_BUDGET).then(|| (left + share).min(MAX_BUDGET));
        // Fails if the budget is full, and then there is nothing to add.
        let _full = self.budget_left.try_update(Relaxed, Relaxed, add);
    }

    /// The wait before the next attempt; `None` if the call is not to be retried. `tried` counts the attempts so far,
    /// `chance` is a random number.
    pub fn next_backoff(&self, tried: u8, outcome: &Result<Reply, InvokeError>, chance: u64) -> Option<Duration> {
        if tried >= self.settings.attempts || !self.is_retryable(outcome) {
            return None;
        }
        self.budget_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(ONE_RETRY)).ok()?;
        let backoff = Backoff { initial: self.settings.backoff.0, max: MAX_BACKOFF }.delay(u32::from(tried - 1));
        let half = backoff / 2;
        let jitter = u32::try_from(chance % 1_000).unwrap_or_default();
        let wait = half + half * jitter / 1_000;
        let retry_after = outcome.as_ref().err().and_then(|error| error.retry_after).unwrap_or_default();
        Some(wait.max(retry_after.min(MAX_BACKOFF)))
    }

    fn is_retryable(&self, outcome: &Result<Reply, InvokeError>) -> bool {
        let is_enabled = |cause| self.settings.on.0.contains(&cause);
        match outcome {
            Ok(reply) => reply.response.status().is_server_error() && is_enabled(RetryCause::ServerError),
            Err(error) if error.origin == Origin::Function => {
                error.code == Code::FunctionFailed && is_enabled(RetryCause::Function)
            }
            Err(error) => error.may_retry_elsewhere(true) && is_enabled(RetryCause::Platform),
        }
    }
}

#[cfg(test)]
mod tests {
    use onrush_invoke::{Body, LoadReport};

    use super::*;

    fn retry(on: &[RetryCause]) -> RetryPolicy {
        let settings = RetrySettings {
            attempts: 3,
            backoff: PositiveDuration(Duration::from_millis(100)),
            on: OneOrMany(on.to_vec()),
            budget: 10,
        };
        RetryPolicy::build(settings, &GatewayCount::default()).unwrap()
    }

    fn reply(status: u16) -> Result<Reply, InvokeError> {
        let response = http::Response::builder().status(status).body(Body::empty()).unwrap();
        Ok(Reply { response, node: "n".into(), load: LoadReport::default() })
    }

    #[test]
    fn only_the_configured_causes_are_retried() {
        let full = || Err(InvokeError::refused(Code::Overloaded, "full"));
        let trap = || Err(InvokeError::function(Code::FunctionFailed, "trap"));
        let late = || Err(InvokeError::deadline(onrush_invoke::Reached::MaybeRan, "late"));
        let table = [
            (RetryCause::Platform, full(), true),
            (RetryCause::Platform, trap(), false),
            (RetryCause::Platform, reply(503), false),
            (RetryCause::Platform, late(), false),
            (RetryCause::Function, trap(), true),
            (RetryCause::Function, full(), false),
            (RetryCause::ServerError, reply(503), true),
            (RetryCause::ServerError, reply(499), false),
            (RetryCause::ServerError, trap(), false),
        ];
        for (cause, outcome, expected) in table {
            assert_eq!(retry(&[cause]).next_backoff(1, &outcome, 0).is_some(), expected, "{cause:?} {outcome:?}");
        }
    }

    #[test]
    fn the_backoff_doubles_until_the_last_attempt() {
        let retry = retry(&[RetryCause::ServerError]);
        let millis = |tried, chance| retry.next_backoff(tried, &reply(500), chance).map(|wait| wait.as_millis());
        assert_eq!((millis(1, 0), millis(1, 999)), (Some(50), Some(99)));
        assert_eq!((millis(2, 0), millis(3, 0)), (Some(100), None));
    }

    #[test]
    fn once_the_saved_budget_is_spent_retries_are_a_share_of_the_calls() {
        let retry = retry(&[RetryCause::ServerError]);
        let spent = (0..1_000).filter(|_| retry.next_backoff(1, &reply(500), 0).is_some()).count();
        assert_eq!(spent, 100);
        (0..200).for_each(|_| retry.record_call());
        let earned = (0..1_000).filter(|_| retry.next_backoff(1, &reply(500), 0).is_some()).count();
        assert_eq!(earned, 20, "ten per hundred calls");
    }
}
