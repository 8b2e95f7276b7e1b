//! Describes a call for the samples of its function, for its trace, and for its function's log.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use http::{HeaderValue, Method, uri::PathAndQuery};
use onrush_catalog::Catalog;
use onrush_invoke::{Deadline, to_micros_u32};
use onrush_runtime::{CallAnswer, CallLife};
use onrush_stats::{CallSample, CallSamples, EndedCall, FailedCall, SLOW_CALL, redact_path};
use onrush_types::{CallOutcome, Code, FunctionName, InvocationId, VersionNumber};
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use crate::logs::{LogRing, route_secrets::count_routed_segments};

/// A gateway's deadline is earlier than that of another node by the time of the call's way there.
const DEADLINE_MARGIN: Duration = Duration::from_millis(50);

/// Takes the steps of calls that have a trace.
pub trait StepSink: Send + Sync {
    /// Whether the trace of such a call is recorded.
    fn wants_steps(&self, traceparent: &HeaderValue, has_failed: bool, duration: Duration) -> bool;

    /// Takes a call whose work has just ended. It must not block.
    fn record_steps(&self, traceparent: &HeaderValue, function: &FunctionName, call: &CallSample);
}

/// Where the descriptions of a worker's calls go.
pub(super) struct CallReporter {
    node_name: Arc<str>,
    catalog: watch::Receiver<Arc<Catalog>>,
    logs: Arc<LogRing>,
    pub(super) samples: Mutex<CallSamples>,
    pub(super) step_sink: OnceLock<Arc<dyn StepSink>>,
}

impl CallReporter {
    pub(super) fn new(node_name: Arc<str>, catalog: watch::Receiver<Arc<Catalog>>, logs: Arc<LogRing>) -> Arc<Self> {
        Arc::new(Self { node_name, catalog, logs, samples: Mutex::default(), step_sink: OnceLock::new() })
    }
}

/// A call that may be worth describing. Without an answer, it was cancelled.
pub(super) struct CallReport {
    pub(super) reporter: Arc<CallReporter>,
    pub(super) function: FunctionName,
    pub(super) version: VersionNumber,
    pub(super) life: Arc<CallLife>,
    pub(super) id: InvocationId,
    pub(super) method: Method,
    pub(super) path: Option<PathAndQuery>,
    pub(super) traceparent: Option<HeaderValue>,
    pub(super) started: Instant,
    pub(super) queued_us: u64,
}

/// A call that ends without an answer at its deadline has timed out.
pub(super) fn or_timeout(answer: Option<CallAnswer>, deadline: Deadline) -> Option<CallAnswer> {
    answer.or_else(|| (deadline.remaining() <= DEADLINE_MARGIN).then_some(Err(Code::DeadlineExceeded)))
}

pub(super) fn has_failed(answer: Option<CallAnswer>) -> bool {
    answer.is_some_and(|answer| !answer.is_ok_and(|status| status < 500))
}

impl CallReport {
    /// Keeps the call if it is among the slowest or the latest failed ones.
    pub(super) fn keep_sample(&self, answer: Option<CallAnswer>) {
        let (duration, has_failed) = (self.started.elapsed(), has_failed(answer));
        let CallReporter { samples, logs, .. } = &*self.reporter;
        if (has_failed || duration >= SLOW_CALL)
            && samples.lock().wants(&self.function, has_failed, to_micros_u32(duration).into(), logs.clock.now_ms())
        {
            let sample = self.describe(answer);
            samples.lock().add(&self.function, sample);
        }
    }

    pub(super) fn is_traced(&self, answer: Option<CallAnswer>) -> bool {
        let trace = self.reporter.step_sink.get().zip(self.traceparent.as_ref());
        trace.is_some_and(|(sink, parent)| sink.wants_steps(parent, has_failed(answer), self.started.elapsed()))
    }

    pub(super) fn send_steps(&self, answer: Option<CallAnswer>) {
        if let Some((sink, traceparent)) = self.reporter.step_sink.get().zip(self.traceparent.as_ref()) {
            sink.record_steps(traceparent, &self.function, &self.describe(answer));
        }
    }

    /// Reports a call that has ended after its client left. Unless `is_counted`, its gateway has it as cancelled.
    pub(super) fn finish_without_caller(&self, deadline: Deadline, is_counted: bool) {
        let answer = or_timeout(self.life.end.answer(), deadline);
        self.keep_sample(answer);
        if self.is_traced(answer) {
            self.send_steps(answer);
        }

        let outcome = answer.map(|answer| answer.map_or_else(CallOutcome::Failed, CallOutcome::of_reply));
        if let Some(outcome) = outcome.filter(|outcome| outcome.is_error() && !is_counted)
            && let Some(calls) = self.reporter.logs.calls.get()
        {
            let failed = FailedCall {
                id: self.id,
                version: self.version,
                method: self.method.as_str(),
                path: self.path(),
                public_segments: usize::MAX,
                node: Some(&self.reporter.node_name),
                reason: "its client had left",
            };
            calls.record_late_failure(&self.function, EndedCall::new(outcome, self.started.elapsed()), failed);
        }
    }

    fn path(&self) -> &str {
        self.path.as_ref().map_or("", PathAndQuery::path)
    }

    fn describe(&self, answer: Option<CallAnswer>) -> CallSample {
        let outcome = match answer {
            Some(Ok(status)) => status.to_string(),
            Some(Err(code)) => code.name().to_owned(),
            None => "cancelled".to_owned(),
        };
        CallSample {
            id: self.id,
            version: self.version,
            node: self.reporter.node_name.to_string(),
            ended_ms: self.reporter.logs.clock.now_ms(),
            method: self.method.to_string(),
            path: redact_path(self.path(), count_routed_segments(&self.reporter.catalog, &self.function, self.path())),
            outcome,
            has_failed: has_failed(answer),
            duration_us: to_micros_u32(self.started.elapsed()).into(),
            queued_us: self.queued_us,
            steps: self.life.steps.describe(self.started),
        }
    }
}
