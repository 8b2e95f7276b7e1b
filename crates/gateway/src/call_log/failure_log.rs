//! Log lines for failed calls, with a limit that keeps the log bounded during a flood.

use std::time::Duration;

use onrush_invoke::Reached;
use onrush_system::LogLimit;
use tracing::{info, warn};

use super::call_record::CallRecord;

/// The interval to which the limit applies.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct FailureLog {
    /// Separate limits, so that a flood of faulty requests does not hide failures of the platform.
    client_faults: LogLimit,
    platform_faults: LogLimit,
}

/// Why a call failed.
pub(super) struct CallFailure<'a> {
    pub(super) event: &'static str,
    pub(super) reason: &'a str,
    pub(super) reached: Reached,
    /// Whether operators should look at it: the log level is `warn` then, else `info`.
    pub(super) is_platform_fault: bool,
}

impl FailureLog {
    pub(super) fn new(lines_per_interval: u32) -> Self {
        let limit = || LogLimit::new(lines_per_interval, INTERVAL);
        Self { client_faults: limit(), platform_faults: limit() }
    }

    /// Logs a failure unless the limit is reached. `record` is called only for failures that are logged.
    pub(super) fn log<'a>(&self, failure: &CallFailure<'_>, record: impl FnOnce() -> CallRecord<'a>) {
        let limit = if failure.is_platform_fault { &self.platform_faults } else { &self.client_faults };
        if !limit.admit_for(&()) {
            return;
        }
        let call = record();
        let CallFailure { event, reason, .. } = failure;
        let reached = match failure.reached {
            Reached::NotSent => "not sent",
            Reached::MaybeRan => "may have run",
        };
        // The level of an event must be constant.
        macro_rules! log_at {
            ($level:ident) => {
                $level!(
                    invocation = %call.invocation,
                    function = call.function.map(display),
                    path = call.function.is_none().then_some(call.path),
                    node = call.node,
                    code = call.code,
                    reached,
                    duration = ?call.duration,
                    reason,
                    "{event}"
                )
            };
        }
        if failure.is_platform_fault {
            log_at!(warn);
        } else {
            log_at!(info);
        }
    }

    /// Logs how many lines were left out since the last report.
    pub(super) fn report_suppressed(&self) {
        let suppressed = self.platform_faults.take_suppressed();
        if suppressed > 0 {
            warn!(suppressed, "more calls failed, log lines left out");
        }
        let suppressed = self.client_faults.take_suppressed();
        if suppressed > 0 {
            info!(suppressed, "more calls refused or cancelled, log lines left out");
        }
    }
}
