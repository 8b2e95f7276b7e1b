//! The time limit of a call, and the error of a call that exceeds it.

use std::time::Duration;

use http::HeaderMap;
use onrush_invoke::{Deadline, DeadlineExceeded, InvokeError, Reached, Reply, headers::CLIENT_TIMEOUT};
use tokio::time::Instant;

use super::FunctionCall;
use crate::{error::GatewayMode, headers};

/// The time limits of a call.
#[derive(Debug, Clone, Copy)]
pub(super) struct CallTime {
    /// The timeout of the function and its route.
    pub(super) max_timeout: Duration,
    /// The same, or a shorter one that the client has set.
    pub(super) timeout: Duration,
    /// When the client stops waiting, which counts as leaving.
    pub(super) deadline: Deadline,
    /// When the function is stopped. A client cannot shorten it, or it could end a call between two writes.
    pub(super) call_deadline: Deadline,
    /// What sets `timeout`, for error messages.
    set_by: &'static str,
}

impl CallTime {
    /// The deadline is measured from now.
    pub(super) fn start(call: &FunctionCall<'_>, mode: GatewayMode) -> Result<Self, InvokeError> {
        let function_timeout = call.target.timeout;
        let route_timeout = call.route.as_ref().and_then(|route| route.admitted.timeout);
        let max_timeout = route_timeout.map_or(function_timeout, |timeout| timeout.min(function_timeout));
        let client_timeout = headers::client_timeout(&call.parts.headers)?;
        let timeout = client_timeout.map_or(max_timeout, |timeout| timeout.min(max_timeout));
        let set_by = if timeout < max_timeout {
            "`x-onrush-timeout`"
        } else if max_timeout < function_timeout {
            "filter `timeout` of the route"
        } else if mode == GatewayMode::Standalone {
            "`onrush serve --timeout`"
        } else {
            "`onrush deploy --timeout`"
        };
        let call_deadline = Deadline::after(max_timeout);
        let deadline = client_timeout.map_or(call_deadline, |timeout| call_deadline.shrink(timeout));
        Ok(Self { max_timeout, timeout, deadline, call_deadline, set_by })
    }

    /// Tells the worker if the client may stop waiting early, so that a failure after that is not counted again.
    pub(super) fn mark_request(self, headers: &mut HeaderMap) {
        if self.timeout < self.max_timeout {
            headers.insert(CLIENT_TIMEOUT, 1.into());
        }
    }

    /// When the deadline was set.
    pub(super) fn admitted_at(self) -> Option<Instant> {
        self.deadline.instant().checked_sub(self.timeout)
    }

    /// The outcome of a call. If it has exceeded its timeout, on whichever node, the error names the limit.
    pub(super) fn check_outcome(
        self,
        outcome: Result<Result<Reply, InvokeError>, DeadlineExceeded>,
    ) -> Result<Reply, InvokeError> {
        let message = if self.timeout < self.max_timeout {
            "the function did not answer in time, and the call may still finish"
        } else {
            "the function took longer than its timeout"
        };
        let late = |_| Err(InvokeError::deadline(Reached::MaybeRan, message));
        outcome.unwrap_or_else(late).map_err(|error| error.with_time_limit(self.timeout, self.set_by))
    }
}
