//! Has a call described if it was slow, has failed, is traced, or goes on without its caller. Other calls cost a look
//! at the clock.

use std::sync::Arc;

use http::{HeaderValue, Method, Response, uri::PathAndQuery};
use onrush_catalog::FunctionVersion;
use onrush_invoke::{Body, Deadline, Invocation, InvokeError, headers::CLIENT_TIMEOUT, to_micros_u32};
use onrush_runtime::{CallAnswer, CallLife};
use onrush_stats::SLOW_CALL;
use onrush_types::InvocationId;

use super::{
    call_progress::CallProgress,
    call_report::{CallReport, CallReporter, has_failed, or_timeout},
};

/// An admitted call. It is described when it is dropped, so also after a timeout.
pub(super) struct SampledCall<'w> {
    reporter: &'w Arc<CallReporter>,
    version: &'w FunctionVersion,
    progress: &'w CallProgress,
    life: Arc<CallLife>,
    id: InvocationId,
    deadline: Deadline,
    method: Method,
    path: Option<PathAndQuery>,
    traceparent: Option<HeaderValue>,
    has_client_timeout: bool,
    /// `None` while the call runs.
    answer: Option<CallAnswer>,
}

impl<'w> SampledCall<'w> {
    pub(super) fn start(
        reporter: &'w Arc<CallReporter>,
        version: &'w FunctionVersion,
        progress: &'w CallProgress,
        life: &Arc<CallLife>,
        call: &mut Invocation,
    ) -> Self {
        Self {
            reporter,
            version,
            progress,
            life: Arc::clone(life),
            id: call.id,
            deadline: call.deadline,
            method: call.request.method().clone(),
            path: call.request.uri().path_and_query().cloned(),
            traceparent: reporter.step_sink.get().and_then(|_| call.request.headers().get("traceparent").cloned()),
            has_client_timeout: call.request.headers_mut().remove(CLIENT_TIMEOUT).is_some(),
            answer: None,
        }
    }

    pub(super) fn set_outcome(&mut self, outcome: &Result<Response<Body>, InvokeError>) {
        self.answer = Some(outcome.as_ref().map(|response| response.status().as_u16()).map_err(|error| error.code));
    }
}

impl Drop for SampledCall<'_> {
    fn drop(&mut self) {
        let duration = self.progress.started.elapsed();
        let answer = or_timeout(self.answer, self.deadline);
        let goes_on = answer.is_none() && !self.life.is_stopped();
        if !goes_on && self.traceparent.is_none() && !has_failed(answer) && duration < SLOW_CALL {
            return;
        }

        let report = CallReport {
            reporter: Arc::clone(self.reporter),
            function: self.version.function.clone(),
            version: self.version.number,
            life: Arc::clone(&self.life),
            id: self.id,
            method: self.method.clone(),
            path: self.path.take(),
            traceparent: self.traceparent.take(),
            started: self.progress.started,
            queued_us: self.progress.timing(to_micros_u32(duration)).queued_us.into(),
        };
        if goes_on {
            let (deadline, is_counted) = (self.deadline, self.has_client_timeout);
            return self.life.end.observe(move || report.finish_without_caller(deadline, is_counted));
        }
        report.keep_sample(answer);
        // A trace also has the requests of the response's stream and of the background work.
        if report.is_traced(answer) {
            self.life.end.observe(move || report.send_steps(answer));
        }
    }
}
