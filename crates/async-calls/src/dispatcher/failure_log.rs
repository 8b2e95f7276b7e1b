//! Log lines for attempts without a response, and for dead letters.

use onrush_types::InvocationId;
use tracing::warn;

use crate::{
    NamespaceLogLimit,
    outcome::AttemptOutcome,
    record::{CallEnd, CallRecord, EndedCall, Target},
    rows::QueueName,
};

/// Separate limits, so that a flood of failed attempts does not hide dead letters.
pub(super) struct FailureLog {
    attempts: NamespaceLogLimit,
    ends: NamespaceLogLimit,
}

impl FailureLog {
    pub(super) fn new(lines_per_second: u32) -> Self {
        Self {
            attempts: NamespaceLogLimit::new("attempts without a reply", lines_per_second),
            ends: NamespaceLogLimit::new("dead letters and replies that were not stored", lines_per_second),
        }
    }

    /// Logs an attempt that may have run and has no response. Responses are not logged, whatever their status.
    pub(super) fn log_attempt(&self, id: InvocationId, call: &CallRecord, outcome: &AttemptOutcome) {
        let has_no_response = match outcome {
            AttemptOutcome::Failed { .. }
            | AttemptOutcome::Lost(_)
            | AttemptOutcome::Interrupted
            | AttemptOutcome::Unstored { .. } => true,
            AttemptOutcome::Responded(_)
            | AttemptOutcome::Refused { .. }
            | AttemptOutcome::FunctionGone { .. }
            | AttemptOutcome::Undeliverable { .. } => false,
        };
        if has_no_response && self.attempts.admit(&call.function.namespace) {
            warn!(
                %id, function = %call.function, host = url_host(call), step = call.policy.owner,
                attempt = call.attempts, outcome = outcome.name(), why = outcome.reason(),
                "attempt of an asynchronous call got no reply"
            );
        }
    }

    /// Logs a committed end if it is a dead letter or its response was not stored.
    pub(super) fn log_end(&self, id: InvocationId, ended: &EndedCall) {
        let EndedCall { call, end, why, .. } = ended;
        if end.is_dead_letter() && self.ends.admit(&call.function.namespace) {
            warn!(
                %id, function = %call.function, host = url_host(call), step = call.policy.owner,
                attempts = call.attempts, reason = end.name(), why,
                "asynchronous call became a dead letter"
            );
        } else if *end == CallEnd::Finished && !why.is_empty() && self.ends.admit(&call.function.namespace) {
            warn!(%id, function = %call.function, why, "asynchronous call finished without its reply");
        }
    }

    pub(super) fn flush(&self) {
        self.attempts.flush();
        self.ends.flush();
    }
}

/// The host of a callback or destination. The rest of its URL can be a secret.
fn url_host(call: &CallRecord) -> Option<String> {
    matches!(call.target, Target::Url(_)).then(|| QueueName::of(call).receiver.trim_start_matches('@').to_owned())
}
