//! Builds the calls that schedules and announced events accept atomically with their own rows.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use onrush_kv::{StoreError, Write};
use onrush_types::{FunctionName, InvocationId, Label, ScheduleSpec, TriggerSpec};
use serde_json::{Value, json};

use crate::{
    CallQueue,
    accept::hash_text,
    changes::{PreparedCall, accept_writes},
    metrics,
    record::{CallRecord, IMMEDIATELY, OrderPosition, StoredBody, StoredRequest, Target},
};

/// Request header of functions: the name of the trigger.
pub(crate) const TRIGGER: &str = "x-onrush-trigger";
/// Request header of functions: the time for which the call was scheduled.
const SCHEDULED: &str = "x-onrush-scheduled";
/// Request header of functions: the cron expression of the schedule.
const CRON: &str = "x-onrush-cron";

/// What a trigger sends to its function.
pub(crate) struct TriggeredRequest {
    pub(crate) method: String,
    pub(crate) headers: Vec<(String, Bytes)>,
    pub(crate) body: Bytes,
}

impl TriggeredRequest {
    /// A JSON document about an event.
    pub(crate) fn event(document: &Value) -> Self {
        let headers = vec![content_type("application/json")];
        Self { method: "POST".to_owned(), headers, body: document.to_string().into() }
    }

    /// The request of a schedule for one of its ticks.
    pub(crate) fn scheduled(name: &Label, spec: &ScheduleSpec, tick_ms: u64) -> Self {
        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(tick_ms);
        let time = humantime::format_rfc3339_millis(time).to_string();
        let mut request = match &spec.body {
            None => Self::event(&json!({ "schedule": name, "time": time })),
            Some(body) => {
                let is_json = serde_json::from_str::<Value>(body).is_ok();
                let kind = if is_json { "application/json" } else { "text/plain; charset=utf-8" };
                Self { method: String::new(), headers: vec![content_type(kind)], body: body.clone().into() }
            }
        };
        request.method = spec.method.clone().unwrap_or_else(|| "POST".to_owned());
        request.headers.push((SCHEDULED.to_owned(), time.into()));
        // A header cannot have the line breaks that may separate the fields.
        let cron = spec.cron.as_ref().map(|cron| cron.split_whitespace().collect::<Vec<_>>().join(" "));
        request.headers.extend(cron.map(|cron| (CRON.to_owned(), cron.into())));
        request
    }
}

fn content_type(kind: &'static str) -> (String, Bytes) {
    ("content-type".to_owned(), Bytes::from_static(kind.as_bytes()))
}

/// The position of a tick among a queueing schedule's calls. Ticks are ordered and fire once, so they serve as tickets.
pub(super) fn schedule_order(namespace: &Label, name: &Label, tick_ms: u64) -> OrderPosition {
    OrderPosition { key: hash_text(&["schedule", namespace.as_str(), name.as_str()]), ticket: tick_ms }
}

/// The URI that a function sees.
pub(crate) fn function_uri(function: &FunctionName, spec: &TriggerSpec) -> String {
    format!("http://{function}{}", spec.path)
}

impl CallQueue {
    /// A call that is due immediately.
    pub(crate) fn prepare_triggered(
        &self,
        function: &FunctionName,
        name: &Label,
        spec: &TriggerSpec,
        request: TriggeredRequest,
        order: Option<OrderPosition>,
    ) -> PreparedCall {
        let TriggeredRequest { method, mut headers, body } = request;
        headers.push((TRIGGER.to_owned(), name.to_string().into()));
        let uri = function_uri(function, spec);
        let request = StoredRequest { method, uri, headers, event_arn: None, body: StoredBody::Inline(body) };

        let call = CallRecord {
            function: function.clone(),
            target: Target::Function(spec.qualifier.clone()),
            policy: self.policy_of_function(function),
            accepted_ms: self.deps.clock.now_ms(),
            due_ms: IMMEDIATELY,
            lease: None,
            attempts: 0,
            refusals: 0,
            order,
            depth: 0,
            bytes: request.stored_bytes(),
            history: Vec::new(),
        };
        PreparedCall::new(InvocationId::new(), call, request)
    }

    /// Accepts a call atomically with other writes, and returns its id.
    pub(crate) async fn accept_prepared(
        &self,
        call: &PreparedCall,
        mut writes: Vec<Write>,
    ) -> Result<InvocationId, StoreError> {
        writes.extend(accept_writes(call, &self.config.retention()));
        let counters = self.write_admitted(&call.call.function.namespace, || writes.clone()).await?;
        self.usage.record(&call.call.function, &counters);
        metrics::count_accepted();
        Ok(call.id)
    }
}
