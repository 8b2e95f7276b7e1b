//! The lines that failed calls leave in the logs of their functions. In a flood, they are summed up by code.

use std::{fmt::Write as _, sync::OnceLock, time::Duration};

use onrush_system::LogLimit;
use onrush_types::{CallOutcome, Code, FunctionName, InvocationId, VersionNumber};

use crate::{StepKind, redact_path, tally::Tally};

/// A function gets this many lines in each interval, so that a flood leaves room for what the function prints.
const LINES: u32 = 100;
const INTERVAL: Duration = Duration::from_secs(10);

/// The logs of functions on this node.
pub trait FunctionLogs: Send + Sync {
    /// Adds a line of the platform.
    fn line(&self, function: &FunctionName, version: VersionNumber, invocation: Option<InvocationId>, text: &str);

    /// How many segments of a path a line may show, because no route of the function names them like a credential.
    fn count_public_segments(&self, function: &FunctionName, path: &str) -> usize;
}

/// What a line says about a call.
#[derive(Debug, Clone, Copy)]
pub struct FailedCall<'a> {
    /// Its id.
    pub id: InvocationId,
    /// 0 if the call has failed before its version was chosen.
    pub version: VersionNumber,
    /// The request's method.
    pub method: &'a str,
    /// The request's path, which may contain credentials.
    pub path: &'a str,
    /// From [`count_public_segments`](crate::count_public_segments), if the call's route is known.
    pub public_segments: usize,
    /// The worker that had the call, if it is known.
    pub node: Option<&'a str>,
    /// The platform's message. Empty for a failure of the function, whose own lines have the reason.
    pub reason: &'a str,
}

/// A request that was refused for lack of capacity, although its function was not.
#[derive(Debug, Clone, Copy)]
pub struct RefusedRequest<'a> {
    /// The call that has sent it, if that is known.
    pub invocation: Option<InvocationId>,
    /// What it has asked.
    pub kind: StepKind,
    /// See [`CallStep::detail`](crate::CallStep::detail).
    pub detail: &'a str,
    /// The code of the refusal.
    pub code: Code,
}

pub(crate) struct FailureLines {
    pub(crate) logs: OnceLock<Box<dyn FunctionLogs>>,
    limit: LogLimit<FunctionName>,
}

impl Default for FailureLines {
    fn default() -> Self {
        Self { logs: OnceLock::new(), limit: LogLimit::new(LINES, INTERVAL) }
    }
}

/// Refusals of faulty or forbidden requests are the client's business, and any client can cause them.
pub(crate) const fn needs_line(outcome: CallOutcome) -> bool {
    match outcome {
        CallOutcome::Replied | CallOutcome::Cancelled => false,
        CallOutcome::ServerError | CallOutcome::Failed(_) => true,
        CallOutcome::Refused(code) => code.properties().http >= 429,
    }
}

impl FailureLines {
    /// Whether a line may be written. If not, it is added to `unlogged`. After that, the limit is not asked again in
    /// this second, so that a flood takes no lock that all cores share.
    pub(crate) fn admit(&self, function: &FunctionName, unlogged: &mut u64) -> bool {
        let is_admitted = *unlogged == 0 && self.limit.admit_for(function);
        *unlogged += u64::from(!is_admitted);
        is_admitted
    }

    pub(crate) fn write(
        &self,
        function: &FunctionName,
        outcome: CallOutcome,
        duration: Duration,
        call: FailedCall<'_>,
    ) {
        let Some(logs) = self.logs.get() else { return };
        let path = redact_path(call.path, call.public_segments.min(logs.count_public_segments(function, call.path)));
        let ending = if outcome.has_run() { "failed" } else { "was refused" };
        let mut text = format!("{} {path} {ending} with {} after {duration:.1?}", call.method, outcome.name());
        // Writing to a string cannot fail.
        if let Some(node) = call.node {
            write!(text, " on node {node}").ok();
        }
        if !call.reason.is_empty() {
            write!(text, ": {}", call.reason).ok();
        }
        logs.line(function, call.version, Some(call.id), &text);
    }

    pub(crate) fn write_refusal(&self, function: &FunctionName, version: VersionNumber, request: RefusedRequest<'_>) {
        let Some(logs) = self.logs.get() else { return };
        let RefusedRequest { invocation, kind, detail, code } = request;
        let text = format!("a request was refused for lack of capacity, with {code}: {} {detail}", kind.name());
        logs.line(function, version, invocation, text.trim_end());
    }

    /// Writes how many calls have got no line of their own.
    pub(crate) fn write_sums(&self, function: &FunctionName, tally: &Tally) {
        let Some(logs) = self.logs.get() else { return };
        for (code, count) in CallOutcome::names().iter().zip(tally.unlogged).filter(|(_, count)| *count > 0) {
            logs.line(function, VersionNumber::default(), None, &format!("{count} more calls ended with {code}"));
        }
        if tally.unlogged_requests > 0 {
            let text = format!("{} more requests were refused for lack of capacity", tally.unlogged_requests);
            logs.line(function, VersionNumber::default(), None, &text);
        }
    }
}
