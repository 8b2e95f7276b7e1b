//! Describes a call when it ends, if it was slow, has failed or is traced. Other calls cost a look at the clock.

use std::{sync::Arc, time::Duration};

use http::{HeaderValue, Method, Response, uri::PathAndQuery};
use onrush_catalog::FunctionVersion;
use onrush_invoke::{Body, Deadline, Invocation, InvokeError, to_micros_u32};
use onrush_runtime::CallLife;
use onrush_stats::{CallSample, SLOW_CALL, redact_path};
use onrush_types::{Code, FunctionName, InvocationId};

use super::{Worker, call_progress::CallProgress};
use crate::logs::route_secrets::count_routed_segments;

/// A gateway's deadline is earlier than that of another node by the time of the call's way there.
const DEADLINE_MARGIN: Duration = Duration::from_millis(50);

/// Takes the steps of calls that have a trace.
pub trait StepSink: Send + Sync {
    /// Whether the trace of such a call is recorded.
    fn wants_steps(&self, traceparent: &HeaderValue, has_failed: bool, duration: Duration) -> bool;

    /// Takes a call that has just ended. It must not block.
    fn record_steps(&self, traceparent: &HeaderValue, function: &FunctionName, call: &CallSample);
}

/// An admitted call. It is described when it is dropped, so also after a timeout.
pub(super) struct SampledCall<'w> {
    worker: &'w Worker,
    version: &'w FunctionVersion,
    progress: &'w CallProgress,
    life: Arc<CallLife>,
    id: InvocationId,
    deadline: Deadline,
    method: Method,
    path: Option<PathAndQuery>,
    traceparent: Option<HeaderValue>,
    /// A status or an error; `None` while the call runs.
    outcome: Option<Result<u16, Code>>,
}

impl<'w> SampledCall<'w> {
    pub(super) fn start(
        worker: &'w Worker,
        version: &'w FunctionVersion,
        progress: &'w CallProgress,
        life: &Arc<CallLife>,
        call: &Invocation,
    ) -> Self {
        Self {
            worker,
            version,
            progress,
            life: Arc::clone(life),
            id: call.id,
            deadline: call.deadline,
            method: call.request.method().clone(),
            path: call.request.uri().path_and_query().cloned(),
            traceparent: worker.step_sink.get().and_then(|_| call.request.headers().get("traceparent").cloned()),
            outcome: None,
        }
    }

    pub(super) fn set_outcome(&mut self, outcome: &Result<Response<Body>, InvokeError>) {
        self.outcome = Some(outcome.as_ref().map(|response| response.status().as_u16()).map_err(|error| error.code));
    }

    fn describe(&self, duration: Duration, has_failed: bool, now_ms: u64) -> CallSample {
        let path = self.path.as_ref().map_or("", PathAndQuery::path);
        let outcome = match self.outcome {
            Some(Ok(status)) => status.to_string(),
            Some(Err(code)) => code.name().to_owned(),
            None => "cancelled".to_owned(),
        };
        CallSample {
            id: self.id,
            version: self.version.number,
            node: self.worker.node_name.to_string(),
            ended_ms: now_ms,
            method: self.method.to_string(),
            path: redact_path(path, count_routed_segments(&self.worker.catalog, &self.version.function, path)),
            outcome,
            has_failed,
            duration_us: to_micros_u32(duration).into(),
            queued_us: self.progress.timing(to_micros_u32(duration)).queued_us.into(),
            steps: self.life.steps.describe(self.progress.started),
        }
    }
}

impl Drop for SampledCall<'_> {
    fn drop(&mut self) {
        let duration = self.progress.started.elapsed();
        if self.outcome.is_none() && self.progress.started + duration + DEADLINE_MARGIN >= self.deadline.instant() {
            self.outcome = Some(Err(Code::DeadlineExceeded));
        }
        let has_failed = self.outcome.is_some_and(|outcome| !outcome.is_ok_and(|status| status < 500));
        let trace = self.worker.step_sink.get().zip(self.traceparent.as_ref());
        let trace = trace.filter(|(sink, traceparent)| sink.wants_steps(traceparent, has_failed, duration));
        if trace.is_none() && !has_failed && duration < SLOW_CALL {
            return;
        }

        let function = &self.version.function;
        let now_ms = self.worker.logs.clock.now_ms();
        let is_wanted = (has_failed || duration >= SLOW_CALL)
            && self.worker.samples.lock().wants(function, has_failed, to_micros_u32(duration).into(), now_ms);
        if !is_wanted && trace.is_none() {
            return;
        }
        let sample = self.describe(duration, has_failed, now_ms);
        if let Some((sink, traceparent)) = trace {
            sink.record_steps(traceparent, function, &sample);
        }
        if is_wanted {
            self.worker.samples.lock().add(function, sample);
        }
    }
}
