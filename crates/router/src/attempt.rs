//! Whether a failed call is sent to another node. Pure.

use std::time::Duration;

use onrush_invoke::{InvokeError, Reached};
use onrush_types::{Code, Origin};

/// What the decision depends on besides the error.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryContext {
    /// The function declares that it may run twice.
    pub(crate) is_idempotent: bool,
    /// The time until the deadline.
    pub(crate) time_left: Duration,
    /// With less time left than this, the call is not sent again.
    pub(crate) min_time_left: Duration,
    /// The call was retried before.
    pub(crate) was_retried: bool,
    /// Nodes that could not be reached for this call before.
    pub(crate) failed_connects: u32,
    /// Nodes that may be unreachable before the call fails.
    pub(crate) connect_attempts: u32,
}

/// What happens to a failed call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RetryDecision {
    /// Another node gets the same attempt: the connection failed, so the call was not attempted at all.
    Reroute,
    /// Another node gets the second and last attempt, if the retry budget allows it.
    Retry,
    /// The client gets the error.
    GiveUp,
}

/// Decides about a failed call. It is sent again only if it provably has not run, or if the function is idempotent
/// (P4).
pub(crate) fn decide_retry(error: &InvokeError, context: RetryContext) -> RetryDecision {
    if context.time_left < context.min_time_left || !error.may_retry_elsewhere(context.is_idempotent) {
        return RetryDecision::GiveUp;
    }
    if is_connect_failure(error) {
        let has_attempts_left = context.failed_connects + 1 < context.connect_attempts;
        return if has_attempts_left { RetryDecision::Reroute } else { RetryDecision::GiveUp };
    }
    if context.was_retried { RetryDecision::GiveUp } else { RetryDecision::Retry }
}

/// Whether the node could not be reached. A refusal by a worker carries its load.
pub(crate) fn is_connect_failure(error: &InvokeError) -> bool {
    error.reached == Reached::NotSent && error.code == Code::Unavailable && error.load.is_none()
}

/// Whether the node is at fault, and not the call or the function. A worker that replies is healthy, even if it
/// refuses.
pub(crate) fn is_node_failure(error: &InvokeError) -> bool {
    let is_lost = matches!(error.code, Code::OutcomeUnknown | Code::Internal);
    is_connect_failure(error) || error.origin == Origin::Platform && error.load.is_none() && is_lost
}

#[cfg(test)]
mod tests {
    use onrush_invoke::LoadReport;

    use super::*;

    const FIRST_ATTEMPT: RetryContext = RetryContext {
        is_idempotent: false,
        time_left: Duration::from_secs(1),
        min_time_left: Duration::from_millis(2),
        was_retried: false,
        failed_connects: 0,
        connect_attempts: 3,
    };

    fn overloaded() -> InvokeError {
        InvokeError::refused(Code::Overloaded, "full").with_load(LoadReport::default())
    }

    fn lost() -> InvokeError {
        InvokeError::interrupted(Code::OutcomeUnknown, "reset")
    }

    fn unreachable() -> InvokeError {
        InvokeError::refused(Code::Unavailable, "connection refused")
    }

    #[test]
    fn what_is_retried_and_what_is_not() {
        use RetryDecision::{GiveUp, Reroute, Retry};
        let idempotent = RetryContext { is_idempotent: true, ..FIRST_ATTEMPT };
        let retried = RetryContext { was_retried: true, ..FIRST_ATTEMPT };
        let without_time = RetryContext { time_left: Duration::from_millis(1), ..FIRST_ATTEMPT };
        let last_connect = RetryContext { failed_connects: 2, ..FIRST_ATTEMPT };
        let trap = InvokeError::function(Code::FunctionFailed, "trap");
        let rate_limited = InvokeError::refused(Code::RateLimited, "slow down");
        let late = InvokeError::deadline(Reached::NotSent, "late");
        let table = [
            ("a refusal is retried", overloaded(), FIRST_ATTEMPT, Retry),
            ("but only once", overloaded(), retried, GiveUp),
            ("not without time", overloaded(), without_time, GiveUp),
            ("a call that may have run is not retried", lost(), FIRST_ATTEMPT, GiveUp),
            ("unless it is idempotent", lost(), idempotent, Retry),
            ("a failed connection is not an attempt", unreachable(), FIRST_ATTEMPT, Reroute),
            ("not even after a retry", unreachable(), retried, Reroute),
            ("but the number of connections is limited", unreachable(), last_connect, GiveUp),
            ("a trap is not retried", trap, idempotent, GiveUp),
            ("nor a limit of the caller", rate_limited, idempotent, GiveUp),
            ("nor a passed deadline", late, idempotent, GiveUp),
        ];
        for (what, error, context, expected) in table {
            assert_eq!(decide_retry(&error, context), expected, "{what}");
        }
    }

    #[test]
    fn only_failures_of_the_node_itself_count_against_it() {
        assert!(is_node_failure(&unreachable()));
        assert!(is_node_failure(&lost()));
        assert!(!is_node_failure(&overloaded()));
        let draining = InvokeError::refused(Code::Unavailable, "draining").with_load(LoadReport::default());
        assert!(!is_node_failure(&draining));
        assert!(!is_node_failure(&InvokeError::function(Code::FunctionFailed, "trap")));
        assert!(!is_node_failure(&InvokeError::deadline(Reached::MaybeRan, "late")));
    }

    proptest::proptest! {
        #[test]
        fn a_call_that_may_have_run_never_runs_twice_unless_it_is_idempotent(
            code in 0..Code::ALL.len(),
            is_function: bool,
            was_retried: bool,
            failed_connects in 0_u32..4,
            has_load: bool,
        ) {
            let mut error = InvokeError::interrupted(Code::ALL[code], "x");
            error.origin = if is_function { Origin::Function } else { Origin::Platform };
            error.load = has_load.then(Box::<LoadReport>::default);
            let decision = decide_retry(&error, RetryContext { was_retried, failed_connects, ..FIRST_ATTEMPT });
            proptest::prop_assert_eq!(decision, RetryDecision::GiveUp);
        }
    }
}
