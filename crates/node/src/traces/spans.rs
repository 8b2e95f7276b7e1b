//! The spans of a call. They follow OpenTelemetry's conventions for HTTP servers, FaaS and database clients.

use std::time::Duration;

use onrush_gateway::CallRecord;
use onrush_invoke::{TraceContext, WorkerTiming};
use onrush_sql::RequestRecord;
use onrush_stats::{CallSample, StepKind};
use onrush_types::{FunctionName, Label};
use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value::Value},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans, Span, Status, span::SpanKind, status::StatusCode},
};

/// The span of the whole call, and one for each phase that took time. `ended_at` is the time since the Unix epoch.
pub(super) fn build_spans(call: &CallRecord<'_>, trace: &TraceContext, ended_at: Duration) -> Vec<Span> {
    let start = to_nanos(ended_at.saturating_sub(call.duration));
    let is_error = call.outcome.is_error();
    let status = is_error.then(|| Status {
        message: call.code.unwrap_or("the function replied with a status from 500").to_owned(),
        code: StatusCode::Error.into(),
    });
    let whole = Span {
        trace_id: trace.trace.to_be_bytes().to_vec(),
        span_id: trace.call.to_be_bytes().to_vec(),
        parent_span_id: if trace.parent == 0 { Vec::new() } else { trace.parent.to_be_bytes().to_vec() },
        name: call.function.map_or_else(|| call.method.to_string(), ToString::to_string),
        kind: SpanKind::Server.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: to_nanos(ended_at),
        attributes: attributes(call),
        status,
        ..Span::default()
    };
    let phases = call.phases;
    // How the time to choose a node and reach it is divided is not known.
    let half_sent = phases.sent_us() / 2;
    let mut time = start;
    let mut next = |name: &str, micros: u32, id: u64| {
        let begin = time;
        time += u64::from(micros) * 1_000;
        Span {
            trace_id: whole.trace_id.clone(),
            span_id: id.to_be_bytes().to_vec(),
            parent_span_id: whole.span_id.clone(),
            name: name.to_owned(),
            kind: SpanKind::Internal.into(),
            start_time_unix_nano: begin,
            end_time_unix_nano: time,
            ..Span::default()
        }
    };
    // The ids of the phases follow that of the call, which is random.
    let id = |number: u64| trace.call.wrapping_add(number).max(1);
    let mut spans = vec![next("filters", phases.filters_us, id(1)), next("received", phases.received_us, id(2))];
    // A worker that has not answered has not told its times either.
    if call.code.is_some() && call.outcome.has_run() && phases.worker == WorkerTiming::default() {
        spans.push(next("unanswered", phases.answered_us, trace.instance));
    } else {
        spans.push(next("sent", half_sent, id(3)));
        spans.push(next("queued", phases.worker.queued_us, id(4)));
        spans.push(next("instance", phases.worker.instance_us, trace.instance));
    }
    // The function's spans have the last one as their parent, however short the call was.
    let parent = spans.pop();
    spans.retain(|span| span.end_time_unix_nano > span.start_time_unix_nano);
    spans.extend(parent);
    spans.push(whole);
    spans
}

/// A span for each request of a call that has just ended. Those to databases have their own, with more detail.
pub(super) fn build_step_spans(
    function: &FunctionName,
    call: &CallSample,
    trace: &TraceContext,
    ended_at: Duration,
) -> Vec<Span> {
    let call_start = to_nanos(ended_at.saturating_sub(Duration::from_micros(call.duration_us)));
    let text = |key: &str, value: &str| attribute(key, Value::StringValue(value.to_owned()));
    let steps = call.steps.listed.iter().filter(|step| step.kind != StepKind::Sql);
    let spans = (0..).zip(steps).map(|(number, step)| Span {
        trace_id: trace.trace.to_be_bytes().to_vec(),
        span_id: trace.call.wrapping_add(number).max(1).to_be_bytes().to_vec(),
        parent_span_id: if trace.parent == 0 { Vec::new() } else { trace.parent.to_be_bytes().to_vec() },
        name: format!("{} {}", step.kind.name(), step.detail),
        kind: SpanKind::Client.into(),
        start_time_unix_nano: call_start + step.start_us * 1_000,
        end_time_unix_nano: call_start + (step.start_us + step.duration_us) * 1_000,
        attributes: vec![text("faas.name", &function.to_string()), text("onrush.outcome", &step.outcome)],
        status: step.is_error().then(|| Status { message: step.outcome.clone(), code: StatusCode::Error.into() }),
        ..Span::default()
    });
    spans.collect()
}

/// The span of a request to a database. It has neither values nor the statement's text, nor the server's message.
pub(super) fn build_sql_span(request: &RequestRecord<'_>, trace: &TraceContext, ended_at: Duration) -> Span {
    let text = |key: &str, value: &str| attribute(key, Value::StringValue(value.to_owned()));
    let operation = request.request.operation();
    let mut attributes = vec![
        text("db.system.name", "postgresql"),
        text("db.namespace", &request.database.to_string()),
        text("db.operation.name", &operation),
        text("faas.name", request.function.as_str()),
    ];
    attributes.extend(request.error.map(|error| text("error.type", error.code.name())));
    attributes.extend(request.error.and_then(|error| Some(text("db.response.status_code", error.sqlstate()?))));
    Span {
        trace_id: trace.trace.to_be_bytes().to_vec(),
        span_id: trace.call.to_be_bytes().to_vec(),
        parent_span_id: if trace.parent == 0 { Vec::new() } else { trace.parent.to_be_bytes().to_vec() },
        name: format!("{operation} {}", request.database.name),
        kind: SpanKind::Client.into(),
        start_time_unix_nano: to_nanos(ended_at.saturating_sub(request.duration)),
        end_time_unix_nano: to_nanos(ended_at),
        attributes,
        status: request.error.map(|error| Status { message: error.code.to_string(), code: StatusCode::Error.into() }),
        ..Span::default()
    }
}

fn attributes(call: &CallRecord<'_>) -> Vec<KeyValue> {
    let text = |key: &str, value: String| attribute(key, Value::StringValue(value));
    let mut attributes = vec![
        text("faas.trigger", "http".to_owned()),
        text("faas.invocation_id", call.invocation.to_string()),
        text("http.request.method", call.method.to_string()),
        text("url.scheme", if call.uses_tls { "https" } else { "http" }.to_owned()),
        text("url.path", call.path.to_owned()),
        text("client.address", call.client.to_string()),
    ];
    attributes.extend(call.function.map(|function| text("faas.name", function.to_string())));
    attributes.extend(call.version.map(|version| text("faas.version", version.to_string())));
    attributes.extend(call.node.map(|node| text("onrush.node", node.to_owned())));
    attributes.extend(call.code.map(|code| text("error.type", code.to_owned())));
    let status = call.status.map(|status| Value::IntValue(status.as_u16().into()));
    attributes.extend(status.map(|status| attribute("http.response.status_code", status)));
    attributes
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value: Some(value) }), ..KeyValue::default() }
}

/// A message with spans that this node has recorded.
pub(super) fn build_request(node: &Label, spans: Vec<Span>) -> ExportTraceServiceRequest {
    let attributes = [("service.name", "onrush"), ("service.version", env!("CARGO_PKG_VERSION"))];
    let attributes = attributes.into_iter().chain([("service.instance.id", node.as_str())]);
    let attributes = attributes.map(|(key, value)| attribute(key, Value::StringValue(value.to_owned())));
    let scope = InstrumentationScope { name: "onrush".to_owned(), ..InstrumentationScope::default() };
    let spans = ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() };
    let resource = Resource { attributes: attributes.collect(), ..Resource::default() };
    let spans = ResourceSpans { resource: Some(resource), scope_spans: vec![spans], ..ResourceSpans::default() };
    ExportTraceServiceRequest { resource_spans: vec![spans] }
}

fn to_nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
