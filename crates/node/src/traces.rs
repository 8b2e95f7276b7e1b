//! Traces of calls, for an OpenTelemetry collector.
//!
//! Spans are made when a call is over, and only if it is worth a trace: it failed, was slow, or is sampled. Other calls
//! cost next to nothing, and no failed call lacks its trace. A queue separates calls from the collector; what it cannot
//! take is dropped and counted.

mod collector; // requests and their retries
mod config;
mod spans; // from a call to its spans (pure)

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use http::{HeaderMap, HeaderName, HeaderValue};
use metrics::Counter;
use onrush_gateway::{CallRecord, CallSink};
use onrush_invoke::TraceContext;
use onrush_seams::{Entropy as _, OsEntropy};
use onrush_sql::{RequestRecord, RequestSink};
use onrush_stats::CallSample;
use onrush_system::LogLimit;
use onrush_types::{FunctionName, Label};
use onrush_worker::StepSink;
use opentelemetry_proto::tonic::trace::v1::Span;
use tokio::{
    sync::{Mutex, mpsc},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::warn;

pub use self::config::{CollectorUrl, TraceConfig};
use self::{
    collector::{Collector, SEND_TIMEOUT},
    spans::{build_request, build_spans, build_sql_span, build_step_spans},
};
use crate::metrics::traced_calls;

/// Maximum number of calls in one request, which keeps it below the 4 MiB that collectors usually accept.
const MAX_BATCH: usize = 512;

/// The pause between two requests, in which further calls are collected.
const BATCH_PAUSE: Duration = Duration::from_millis(500);

/// Decides which calls have a trace, and sends their spans.
pub(crate) struct TraceExporter {
    slow: Duration,
    /// One in this number of new traces is sampled.
    pub(crate) one_in: u32,
    node: Label,
    queue: mpsc::Sender<Vec<Span>>,
    waiting: Mutex<mpsc::Receiver<Vec<Span>>>,
    collector: Collector,
    sent: Counter,
    dropped: Counter,
    problem_log: LogLimit,
}

impl TraceExporter {
    /// `None` if no collector is set.
    pub(crate) fn new(config: &TraceConfig, node: &Label) -> Option<Arc<Self>> {
        let collector = Collector::new(config.collector.as_ref()?);
        let (queue, waiting) = mpsc::channel(config.queue.get());
        Some(Arc::new(Self {
            slow: config.slow,
            one_in: config.one_in,
            node: node.clone(),
            queue,
            waiting: Mutex::new(waiting),
            collector,
            sent: traced_calls("sent"),
            dropped: traced_calls("dropped"),
            problem_log: LogLimit::default(),
        }))
    }

    /// Sends traces until `stop`, and then what is left.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) -> anyhow::Result<()> {
        let mut waiting = self.waiting.lock().await;
        let mut calls = Vec::new();
        while stop.run_until_cancelled(waiting.recv_many(&mut calls, MAX_BATCH)).await.is_some() {
            self.send(&mut calls, &stop).await;
            if waiting.len() < MAX_BATCH {
                stop.run_until_cancelled(sleep(BATCH_PAUSE)).await;
            }
        }

        waiting.close();
        let flush = async {
            while waiting.recv_many(&mut calls, MAX_BATCH).await > 0 {
                self.send(&mut calls, &stop).await;
            }
        };
        if timeout(SEND_TIMEOUT, flush).await.is_err() {
            warn!("traces dropped: the collector did not accept them before the node stopped");
        }
        Ok(())
    }

    async fn send(&self, calls: &mut Vec<Vec<Span>>, stop: &CancellationToken) {
        let call_count = calls.len() as u64;
        let spans: Vec<_> = calls.drain(..).flatten().collect();
        let span_count = spans.len() as u64;

        let (rejected_spans, reason) = match self.collector.export(&build_request(&self.node, spans), stop).await {
            Ok(partial) => (u64::try_from(partial.rejected_spans).unwrap_or(0), partial.error_message),
            Err(status) => (span_count, status.to_string()),
        };
        // The collector does not say which spans it has rejected.
        let dropped_calls = (rejected_spans.min(span_count) * call_count).div_ceil(span_count.max(1));
        self.dropped.increment(dropped_calls);
        self.sent.increment(call_count - dropped_calls);

        let has_problem = rejected_spans > 0 || !reason.is_empty();
        if has_problem && let Some(suppressed) = self.problem_log.admit() {
            warn!(dropped_calls, reason, suppressed, "collector of traces reports a problem");
        }
    }
}

impl CallSink for TraceExporter {
    fn record(&self, call: &CallRecord<'_>) {
        let Some(trace) = call.trace else { return };
        if !(trace.is_sampled || call.outcome.is_error() || call.duration >= self.slow) {
            return;
        }
        let ended_at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        if self.queue.try_send(build_spans(call, trace, ended_at)).is_err() {
            self.dropped.increment(1);
        }
    }
}

/// The trace of a call, with new ids for a span below the function's.
fn continue_trace(traceparent: &HeaderValue) -> TraceContext {
    let mut headers = HeaderMap::from_iter([(HeaderName::from_static("traceparent"), traceparent.clone())]);
    TraceContext::start(&mut headers, 0, || OsEntropy.next_u64())
}

impl StepSink for TraceExporter {
    fn wants_steps(&self, traceparent: &HeaderValue, has_failed: bool, duration: Duration) -> bool {
        has_failed || duration >= self.slow || TraceContext::is_sampled(traceparent)
    }

    fn record_steps(&self, traceparent: &HeaderValue, function: &FunctionName, call: &CallSample) {
        let ended_at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let spans = build_step_spans(function, call, &continue_trace(traceparent), ended_at);
        if !spans.is_empty() && self.queue.try_send(spans).is_err() {
            self.dropped.increment(1);
        }
    }
}

impl RequestSink for TraceExporter {
    fn record_request(&self, request: &RequestRecord<'_>) {
        let trace = continue_trace(request.traceparent);
        if !(trace.is_sampled || request.has_unexpected_error() || request.duration >= self.slow) {
            return;
        }
        let ended_at = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        if self.queue.try_send(vec![build_sql_span(request, &trace, ended_at)]).is_err() {
            self.dropped.increment(1);
        }
    }
}

#[cfg(test)]
mod tests;
