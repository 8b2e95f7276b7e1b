//! Conversions of asynchronous calls and dead letters.

use onrush_async_calls::record::{StoredBody, StoredRequest};
use onrush_async_calls::{
    Backlog, FlowKey, KeyBacklog, LetterFilter,
    record::{CallEnd, CallRecord, StoredCall, Target},
};
use onrush_proto::v1;
use onrush_stats::DrainEstimate;
use onrush_types::InvocationId;

use crate::{
    ApiError,
    operations::CallPage,
    parse::{call_id, field, optional_namespace},
};

/// A call without its request and its reply.
pub(crate) fn call_to_wire(id: InvocationId, call: &StoredCall) -> v1::AsyncCall {
    let CallRecord { function, target, attempts, accepted_ms, due_ms, history, policy, .. } = call.record();
    let ended = call.ended();
    let last_failure = history.last().map(|note| note.why.clone()).unwrap_or_default();
    let url = match target {
        Target::Function(_) => String::new(),
        Target::Url(url) => url.clone(),
    };
    v1::AsyncCall {
        id: id.to_string(),
        namespace: function.namespace.to_string(),
        function: function.name.to_string(),
        state: call.state().to_owned(),
        attempts: *attempts,
        accepted_ms: *accepted_ms,
        // Calls that are due at once have no time.
        due_ms: ended.is_none().then_some((*due_ms).max(*accepted_ms)),
        ended_ms: ended.map(|ended| ended.ended_ms),
        status: ended.and_then(|ended| ended.answer.as_ref()).map(|answer| answer.status.into()),
        reason: ended
            .filter(|ended| ended.end.is_dead_letter())
            .map(|ended| ended.end.name())
            .unwrap_or_default()
            .into(),
        why: ended.map_or(last_failure, |ended| ended.why.clone()),
        failures: history.iter().map(|note| v1::FailedAttempt { at_ms: note.at_ms, why: note.why.clone() }).collect(),
        url,
        key: policy.flow.as_ref().and_then(FlowKey::of_client).unwrap_or_default().to_owned(),
    }
}

pub(crate) fn backlog_to_wire((backlog, drain): (Backlog, Option<DrainEstimate>)) -> v1::Backlog {
    let keys = backlog.keys.into_iter().map(|KeyBacklog { key, calls }| v1::KeyBacklog { key, calls }).collect();
    v1::Backlog {
        calls: backlog.calls,
        keys,
        more: backlog.has_more_keys,
        drain_seconds: drain.map(|drain| drain.seconds),
        exceeds_max_age: drain.is_some_and(|drain| drain.exceeds_max_age),
    }
}

/// A page of calls.
pub(crate) fn page_to_wire(page: &CallPage) -> v1::ListCallsReply {
    let calls = page.calls.iter().map(|(id, call)| call_to_wire(*id, call)).collect();
    v1::ListCallsReply { calls, next: page.next.clone().unwrap_or_default() }
}

/// Which dead letters a request is about.
pub(crate) fn letter_filter(wire: &v1::DeadLetterFilter, after: String) -> Result<LetterFilter, ApiError> {
    let v1::DeadLetterFilter { namespace, function, id, reason } = wire;
    if namespace.is_empty() && !function.is_empty() {
        return Err(ApiError::bad_request("namespace: required with a function"));
    }
    let unknown = || {
        let why = "reason: must be \"retries_exhausted\", \"too_old\", \"permanent\" or \"function_gone\"";
        ApiError::bad_request(format!("{why}, not {reason:?}"))
    };
    let parse_end = || CallEnd::from_name(reason).filter(|end| end.is_dead_letter()).ok_or_else(unknown);
    Ok(LetterFilter {
        namespace: optional_namespace(namespace)?,
        function: (!function.is_empty()).then(|| field("function", function)).transpose()?,
        id: (!id.is_empty()).then(|| call_id(id)).transpose()?,
        end: (!reason.is_empty()).then(parse_end).transpose()?,
        after: Some(after).filter(|after| !after.is_empty()),
    })
}

pub(crate) const fn held_work_to_wire(held: onrush_async_calls::HeldWork) -> v1::HeldWork {
    v1::HeldWork { calls: held.calls, runs: held.runs, triggers: held.triggers, more: held.has_more }
}

/// The request of a call. `body` is the part of its body to show.
pub(crate) fn stored_request_to_wire(request: StoredRequest, body: bytes::Bytes) -> v1::StoredCallRequest {
    let mut headers = std::collections::BTreeMap::<String, String>::new();
    for (name, value) in request.headers {
        let value = String::from_utf8_lossy(&value);
        headers.entry(name).and_modify(|known| *known = format!("{known}, {value}")).or_insert_with(|| value.into());
    }
    let uri = request.uri.parse::<http::Uri>().ok();
    let path = uri.and_then(|uri| uri.path_and_query().map(ToString::to_string)).unwrap_or_else(|| "/".to_owned());
    let body_bytes = if let StoredBody::Object(large) = request.body { large.size } else { body.len() as u64 };
    v1::StoredCallRequest { method: request.method, path, headers, body, body_bytes }
}
