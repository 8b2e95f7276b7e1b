//! Logs of calls: a line for each call that the platform refuses, loses or times out, and on demand an access log of
//! all calls.

use std::{cell::OnceCell, convert::Infallible, io, net::IpAddr, sync::Arc, time::Duration};

use http::{HeaderMap, HeaderValue, Method, StatusCode, header::REFERER, request::Parts, uri::PathAndQuery};
use onrush_invoke::{BodyError, CallPhases, InvokeError, Reached, TIMING, TraceContext, WorkerTiming, to_micros_u32};
use onrush_route_table::RouteEntry;
use onrush_seams::{SystemClock, WallClock as _};
use onrush_stats::{AnswerSource, CallStats, EndedCall, FailedCall, RouteCounter, RouteRequest, redact_path};
use onrush_types::{CallOutcome, Code, FunctionName, InvocationId, Origin, VersionNumber, to_millis};
use tokio::time::Instant;

use self::{
    access_log::AccessLog,
    call_record::{CallRecord, CallSink},
    failure_log::{CallFailure, FailureLog, INTERVAL},
};
use crate::{
    Config,
    client_address::resolve_client_address,
    client_connection::{ClientConnection, RequestRecorders},
    error_page::ErrorFormat,
};

mod access_log; // writes lines in the background
pub(crate) mod call_record; // a call that has ended, as text or JSON (pure)
mod failure_log; // lines for failed calls, with a limit

/// The code of calls whose connection was closed before the reply was complete.
const CANCELLED: &str = "cancelled";

/// The logs of one gateway.
pub(crate) struct CallLogger {
    failures: FailureLog,
    access_log: Option<AccessLog>,
    sinks: Vec<Arc<dyn CallSink>>,
    stats: Option<Arc<CallStats>>,
}

impl CallLogger {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            failures: FailureLog::new(config.failure_log_rate),
            access_log: AccessLog::start(config.access_log, config.access_log_queue, io::stderr()),
            sinks: Vec::new(),
            stats: None,
        }
    }

    pub(crate) fn add_sink(&mut self, sink: Arc<dyn CallSink>) {
        self.sinks.push(sink);
    }

    pub(crate) fn set_stats(&mut self, stats: Arc<CallStats>) {
        self.stats = Some(stats);
    }

    /// Whether records of all calls are needed.
    fn records_calls(&self) -> bool {
        self.access_log.is_some() || !self.sinks.is_empty()
    }

    /// Logs once per second how many lines were left out. Runs until it is dropped.
    pub(crate) async fn report_omissions(&self) -> Infallible {
        let mut ticks = tokio::time::interval(INTERVAL);
        loop {
            ticks.tick().await;
            self.log_omissions();
        }
    }

    fn log_omissions(&self) {
        self.failures.report_suppressed();
        let dropped = self.access_log.as_ref().map_or(0, AccessLog::take_dropped);
        if dropped > 0 {
            tracing::warn!(dropped, "access log lines dropped: standard error is read too slowly");
        }
    }

    /// Writes what is left when the gateway stops.
    pub(crate) async fn flush(&self) {
        self.log_omissions();
        if let Some(access_log) = &self.access_log {
            access_log.flush().await;
        }
    }
}

/// A request that the statistics of its route have yet to count.
struct UncountedRequest {
    counter: Arc<RouteCounter>,
    referrer: Option<HeaderValue>,
    exception: Box<str>,
}

/// What the logs say about one call. Dropped, and then recorded, after the last byte of the reply, or when the client
/// disconnects.
pub(crate) struct CallLogEntry {
    recorders: Arc<RequestRecorders>,
    id: InvocationId,
    started: Instant,
    client: IpAddr,
    uses_tls: bool,
    method: Method,
    path: Option<PathAndQuery>,
    /// Its route names the later segments of the path like credentials.
    public_segments: usize,
    function: Option<FunctionName>,
    route: Option<UncountedRequest>,
    version: Option<VersionNumber>,
    node: Option<Arc<str>>,
    /// How far the call has got.
    reached: Reached,
    status: Option<StatusCode>,
    time_to_head: Option<Duration>,
    phases: CallPhases,
    /// Boxed, because most gateways have no traces.
    trace: Option<Box<TraceContext>>,
    /// The client wants to know how long the phases took.
    wants_timing: bool,
    /// What the client has asked for, in case the call fails.
    pub(crate) error_format: ErrorFormat,
    /// What has made the response.
    pub(crate) source: AnswerSource,
    response_bytes: u64,
    /// The `content-length` of a stream. After that many bytes, HTTP/1.1 drops the stream without reading its end.
    pub(crate) declared_bytes: Option<u64>,
    code: Option<&'static str>,
    /// The message of an error of the platform.
    reason: Box<str>,
    is_complete: bool,
}

impl CallLogEntry {
    /// Boxed, because the entry moves with the response through every layer of the server.
    pub(crate) fn start(
        config: &Config,
        client: &ClientConnection,
        id: InvocationId,
        started: Instant,
        parts: &Parts,
    ) -> Box<Self> {
        Box::new(Self {
            recorders: Arc::clone(&client.recorders),
            id,
            started,
            client: resolve_client_address(config, client, &parts.headers),
            uses_tls: client.uses_tls(),
            method: parts.method.clone(),
            path: parts.uri.path_and_query().cloned(),
            public_segments: usize::MAX,
            function: None,
            route: None,
            version: None,
            node: None,
            reached: Reached::NotSent,
            status: None,
            time_to_head: None,
            phases: CallPhases::default(),
            trace: None,
            wants_timing: parts.headers.get(TIMING).is_some_and(|value| value.as_bytes() == b"1"),
            error_format: ErrorFormat::of_request(&parts.headers),
            source: AnswerSource::Call,
            response_bytes: 0,
            declared_bytes: None,
            code: None,
            reason: Box::default(),
            is_complete: false,
        })
    }

    pub(crate) const fn id(&self) -> InvocationId {
        self.id
    }

    /// The client's address, as far as trusted proxies report it.
    pub(crate) const fn client_address(&self) -> IpAddr {
        self.client
    }

    /// The called function, once it is known.
    pub(crate) const fn function(&self) -> Option<&FunctionName> {
        self.function.as_ref()
    }

    pub(crate) fn set_function(&mut self, function: &FunctionName) {
        self.function = Some(function.clone());
    }

    /// The request is counted for this route when its response has a head, or when its client leaves before that.
    pub(crate) fn set_route(&mut self, route: &RouteEntry, headers: &HeaderMap) {
        self.public_segments = route.public_segments;
        self.route = route.counter_in(self.recorders.logger.stats.as_deref()).map(|counter| UncountedRequest {
            counter: Arc::clone(counter),
            referrer: headers.get(REFERER).cloned(),
            exception: Box::default(),
        });
    }

    pub(crate) fn set_version(&mut self, version: VersionNumber) {
        self.version = Some(version);
    }

    pub(crate) fn set_reached(&mut self, reached: Reached) {
        self.reached = reached;
    }

    pub(crate) fn set_node(&mut self, node: &Arc<str>) {
        self.node = Some(Arc::clone(node));
    }

    pub(crate) fn set_trace(&mut self, trace: TraceContext) {
        self.trace = Some(Box::new(trace));
    }

    /// The time, if the client or a record needs the phases of this call. Other calls do not read the clock for them.
    pub(crate) fn now_if_timed(&self) -> Option<Instant> {
        (self.wants_timing || self.recorders.logger.records_calls()).then(Instant::now)
    }

    /// A worker has answered, or failed to. The filters had admitted the request at `admitted_at`, and it was sent at
    /// `sent_at`.
    pub(crate) fn set_phases(&mut self, admitted_at: Option<Instant>, sent_at: Instant, worker: WorkerTiming) {
        let admitted_at = admitted_at.unwrap_or(self.started);
        let micros = |from: Instant, to: Instant| to_micros_u32(to.saturating_duration_since(from));
        self.phases = CallPhases {
            filters_us: micros(self.started, admitted_at),
            received_us: micros(admitted_at, sent_at),
            answered_us: to_micros_u32(sent_at.elapsed()),
            worker,
        };
    }

    /// The head of the response is complete, except for its timing.
    pub(crate) fn finish_head(&mut self, status: StatusCode, headers: &mut HeaderMap) {
        let time_to_head = self.started.elapsed();
        self.status = Some(status);
        self.time_to_head = Some(time_to_head);
        self.count_for_route();
        if self.wants_timing {
            self.phases.write_to(headers, time_to_head);
        }
    }

    pub(crate) fn add_response_bytes(&mut self, bytes: u64) {
        self.response_bytes += bytes;
    }

    /// The last byte of the reply was sent.
    pub(crate) fn set_complete(&mut self) {
        self.is_complete = true;
    }

    /// The call has failed without a reply.
    pub(crate) fn record_error(&mut self, error: &InvokeError) {
        self.set_error(error);
        self.reached = error.reached;
        if error.origin == Origin::Platform {
            self.reason = error.message().into();
            let event = match error.reached {
                Reached::NotSent => "call refused",
                Reached::MaybeRan => "call failed",
            };
            self.log_failure(event, error.message(), is_platform_fault(error.code));
        }
    }

    /// The client is not told why its function has failed. The function's own log lacks what only the gateway finds,
    /// such as an invalid header.
    pub(crate) fn log_hidden_reason(&mut self, error: &InvokeError) {
        self.set_error(error);
        self.log_failure("function failed", error.message(), false);
    }

    /// The reply has ended early.
    pub(crate) fn record_body_error(&mut self, error: &BodyError) {
        self.code = Some(error.code.name());
        if error.code != Code::FunctionFailed {
            self.reason = error.message.as_str().into();
            self.log_failure("reply incomplete", &error.message, is_platform_fault(error.code));
        }
    }

    fn set_error(&mut self, error: &InvokeError) {
        self.code = Some(error.code.name());
        self.node = self.node.take().or_else(|| error.worker.clone());
        if let (Some(route), Some(exception)) = (&mut self.route, find_exception(error)) {
            route.exception = exception.into();
        }
    }

    fn count_for_route(&mut self) {
        let (Some(route), Some(stats)) = (self.route.take(), &self.recorders.logger.stats) else { return };
        let request = RouteRequest {
            client: self.client,
            method: self.method.as_str(),
            path: self.path.as_ref().map_or("", PathAndQuery::as_str),
            referrer: route.referrer.as_ref().map(HeaderValue::as_bytes).unwrap_or_default(),
            status: self.status.map(|status| status.as_u16()),
            code: self.code,
            exception: &route.exception,
            // The random half.
            chance: self.id.0.as_u64_pair().1,
        };
        stats.count_route_request(&route.counter, &request);
    }

    fn log_failure(&self, event: &'static str, reason: &str, is_platform_fault: bool) {
        let failure = CallFailure { event, reason, reached: self.reached, is_platform_fault };
        let path = OnceCell::new();
        self.recorders.logger.failures.log(&failure, || self.to_record(path.get_or_init(|| self.redacted_path())));
    }

    fn describe_failure(&self) -> FailedCall<'_> {
        FailedCall {
            id: self.id,
            version: self.version.unwrap_or_default(),
            method: self.method.as_str(),
            path: self.path.as_ref().map_or("", PathAndQuery::path),
            public_segments: self.public_segments,
            node: self.node.as_deref(),
            reason: &self.reason,
        }
    }

    fn redacted_path(&self) -> String {
        self.path.as_ref().map(|path| redact_path(path.path(), self.public_segments)).unwrap_or_default()
    }

    fn to_record<'a>(&'a self, redacted_path: &'a str) -> CallRecord<'a> {
        let duration = self.started.elapsed();
        let duration_ms = to_millis(duration);
        CallRecord {
            started_ms: SystemClock.now_ms().saturating_sub(duration_ms),
            client: self.client,
            uses_tls: self.uses_tls,
            method: &self.method,
            path: redacted_path,
            status: self.status,
            function: self.function.as_ref(),
            version: self.version,
            node: self.node.as_deref(),
            duration,
            time_to_head: self.time_to_head,
            phases: self.phases,
            trace: self.trace.as_deref(),
            response_bytes: self.response_bytes,
            invocation: self.id,
            code: self.code,
            outcome: self.outcome(),
        }
    }

    fn outcome(&self) -> CallOutcome {
        match self.code.map(Code::from_name) {
            None => CallOutcome::of_reply(self.status.map_or(0, |status| status.as_u16())),
            Some(Some(code)) => CallOutcome::of_error(code, self.reached == Reached::MaybeRan),
            Some(None) => CallOutcome::Cancelled,
        }
    }

    /// Whether the response has a body that the server sends.
    fn has_response_body(&self) -> bool {
        let has_no_body = matches!(self.status, Some(StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED));
        !has_no_body && !self.is_head()
    }

    pub(crate) fn is_head(&self) -> bool {
        self.method == Method::HEAD
    }
}

impl Drop for CallLogEntry {
    fn drop(&mut self) {
        self.count_for_route();
        let is_complete = self.is_complete || self.declared_bytes == Some(self.response_bytes);
        let is_answered = self.status.is_some() && (is_complete || !self.has_response_body());
        if self.code.is_none() && !is_answered {
            self.code = Some(CANCELLED);
            self.log_failure("call cancelled", "the connection was closed before the reply was complete", false);
        }
        // Requests for unknown paths and for objects have no function.
        if let (Some(stats), Some(function)) = (&self.recorders.logger.stats, &self.function) {
            let duration = self.time_to_head.unwrap_or_else(|| self.started.elapsed());
            let call =
                EndedCall { outcome: self.outcome(), duration, bytes_sent: self.response_bytes, source: self.source };
            stats.record_call(function, call, || self.describe_failure());
        }
        if self.recorders.logger.records_calls() {
            let path = self.redacted_path();
            let record = self.to_record(&path);
            if let Some(access_log) = &self.recorders.logger.access_log {
                access_log.record(&record);
            }
            for sink in &self.recorders.logger.sinks {
                sink.record(&record);
            }
        }
    }
}

/// The class and the place of a script's uncaught exception, as `describeUncaught` of its library words them. Other
/// messages may contain the function's data.
fn find_exception(error: &InvokeError) -> Option<&str> {
    let message = Some(error).filter(|error| error.code == Code::FunctionFailed)?.message();
    let (summary, _) = message.split_once("; the function's log has the message")?;
    Some(summary.split_once("uncaught ")?.1)
}

/// Whether operators should look at an error. Others are answers to faulty or excessive requests.
fn is_platform_fault(code: Code) -> bool {
    code.properties().http >= 500
}
