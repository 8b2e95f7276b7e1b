//! Errors of calls: what failed, and how far the call got. Together they decide whether it may be retried.

use std::{fmt, sync::Arc, time::Duration};

use onrush_types::{CallOutcome, Code, Origin};

use crate::{BodyError, LoadReport};

/// How far a call got before it failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Reached {
    /// Provably, no code of the function ran: the connection failed, the call was still queued, or a worker refused
    /// it.
    NotSent,
    /// The function may have run, completely or in part.
    MaybeRan,
}

/// A call failed without a reply.
#[derive(Debug, Clone)]
pub struct InvokeError {
    /// The kind of error.
    pub code: Code,
    /// Whether the platform or the function failed.
    pub origin: Origin,
    /// How far the call got.
    pub reached: Reached,
    /// When the caller may retry.
    pub retry_after: Option<Duration>,
    /// The load of the worker that refused the call; `None` if it was not a worker.
    pub load: Option<Box<LoadReport>>,
    /// The worker on which the call may have run, as far as the caller knows it.
    pub worker: Option<Arc<str>>,
    message: String,
}

impl InvokeError {
    /// The platform refused the call, or failed before the function ran.
    pub fn refused(code: Code, message: impl Into<String>) -> Self {
        Self {
            code,
            origin: Origin::Platform,
            reached: Reached::NotSent,
            retry_after: None,
            load: None,
            worker: None,
            message: message.into(),
        }
    }

    /// The platform failed when the function may have run already.
    pub fn interrupted(code: Code, message: impl Into<String>) -> Self {
        Self { reached: Reached::MaybeRan, ..Self::refused(code, message) }
    }

    /// The function's own code failed.
    pub fn function(code: Code, message: impl Into<String>) -> Self {
        Self { origin: Origin::Function, ..Self::interrupted(code, message) }
    }

    /// The call's deadline passed.
    pub fn deadline(reached: Reached, message: impl Into<String>) -> Self {
        Self { reached, ..Self::refused(Code::DeadlineExceeded, message) }
    }

    /// Adds the time after which the caller may retry.
    #[must_use]
    pub fn retry_after(mut self, wait: Duration) -> Self {
        self.retry_after = Some(wait);
        self
    }

    /// Adds the load of the worker that refused the call.
    #[must_use]
    pub fn with_load(mut self, load: LoadReport) -> Self {
        self.load = Some(Box::new(load));
        self
    }

    /// Adds the name of the worker, if the call may have run there. Refusals stay cheap.
    #[must_use]
    pub fn with_worker(mut self, name: impl FnOnce() -> Arc<str>) -> Self {
        self.worker = (self.reached == Reached::MaybeRan).then(name);
        self
    }

    /// Adds the time limit to the error of a call that ran past its deadline. `set_by` tells where to change it.
    #[must_use]
    pub fn with_time_limit(mut self, limit: Duration, set_by: &str) -> Self {
        if self.code == Code::DeadlineExceeded && self.reached == Reached::MaybeRan {
            self.message = format!("{}: the limit is {limit:?} ({set_by})", self.message);
        }
        self
    }

    /// Turns the error of the last attempt into that of the whole call, which has not run only if no attempt has.
    #[must_use]
    pub fn after_retries(mut self, may_have_run: bool) -> Self {
        if may_have_run {
            self.reached = Reached::MaybeRan;
        }
        self
    }

    /// For logs and error responses; not to be parsed.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Whether the platform may send the call to another node. Not if every node would refuse it, such as for a
    /// caller's own limit.
    pub fn may_retry_elsewhere(&self, idempotent: bool) -> bool {
        let depends_on_node = matches!(
            self.code,
            Code::Overloaded | Code::Unavailable | Code::Behind | Code::OutcomeUnknown | Code::Internal
        );
        depends_on_node && self.origin == Origin::Platform && (self.reached == Reached::NotSent || idempotent)
    }

    /// Whether a worker has answered that it cannot run this version: its instance does not start, or the version
    /// cannot be prepared there. Another node may be able to.
    pub fn is_start_failure(&self) -> bool {
        let is_unable = self.origin == Origin::Function || (self.code == Code::Unavailable && self.load.is_some());
        is_unable && self.reached == Reached::NotSent
    }

    /// Adds the node to the message of an error that may not occur on others.
    #[must_use]
    pub fn on_node(mut self, node: &str) -> Self {
        self.message = format!("{} (on node {node})", self.message);
        self
    }

    /// The outcome of the call, for statistics.
    pub const fn outcome(&self) -> CallOutcome {
        CallOutcome::of_error(self.code, matches!(self.reached, Reached::MaybeRan))
    }

    /// Whether it is unknown if the function ran. Clients then get `outcome: unknown`.
    pub fn is_outcome_unknown(&self) -> bool {
        self.origin == Origin::Platform && self.reached == Reached::MaybeRan
    }
}

impl fmt::Display for InvokeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.message)
    }
}

impl std::error::Error for InvokeError {}

impl From<BodyError> for InvokeError {
    fn from(error: BodyError) -> Self {
        Self::interrupted(error.code, error.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_that_may_have_run_moves_only_if_it_is_idempotent() {
        let refused = InvokeError::refused(Code::Overloaded, "full");
        assert!(refused.may_retry_elsewhere(false));
        let lost = InvokeError::interrupted(Code::OutcomeUnknown, "connection reset");
        assert!(!lost.may_retry_elsewhere(false));
        assert!(lost.may_retry_elsewhere(true));
        assert!(lost.is_outcome_unknown());
    }

    #[test]
    fn only_a_call_that_ran_past_its_deadline_is_told_the_limit() {
        for (error, message) in [
            (InvokeError::deadline(Reached::MaybeRan, "too slow"), "too slow: the limit is 1.5s (`--timeout`)"),
            (InvokeError::deadline(Reached::NotSent, "still queued"), "still queued"),
            (InvokeError::function(Code::FunctionFailed, "trap"), "trap"),
        ] {
            assert_eq!(error.with_time_limit(Duration::from_millis(1_500), "`--timeout`").message(), message);
        }
    }

    #[test]
    fn callers_errors_and_functions_failures_do_not_move() {
        assert!(!InvokeError::refused(Code::RateLimited, "slow down").may_retry_elsewhere(true));
        assert!(!InvokeError::refused(Code::TooLarge, "6 MiB").may_retry_elsewhere(true));
        assert!(!InvokeError::function(Code::FunctionFailed, "trap").may_retry_elsewhere(true));
    }
}
