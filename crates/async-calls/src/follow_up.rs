//! Follow-up calls: callbacks and destinations. They are accepted in the batch that ends the original call, and have
//! their own retries.

mod document; // what a destination gets

use std::time::Duration;

use bytes::Bytes;
use http::HeaderName;
use onrush_catalog::Catalog;
use onrush_invoke::headers::depth::MAX_DEPTH;
use onrush_lambda::{alias_label, function_label};
use onrush_types::{CallDestination, FunctionName, InvocationId, Label, Qualifier};

pub(crate) use self::document::RESPONSE_NOT_STORED;
use self::document::ResultDocument;
use crate::{
    Config,
    bodies::{BodyName, BodyPart},
    changes::PreparedCall,
    event_config::{convert_qualifier, event_policy, parse_function_arn},
    record::{CallEnd, CallPolicy, CallRecord, EndedCall, IMMEDIATELY, StoredBody, StoredRequest, Target},
};

/// Stored header of a document with large bodies to fill in. Its value is the id of the call whose request is kept only
/// for this document, or empty.
pub(crate) const INCOMPLETE: HeaderName = HeaderName::from_static("x-onrush-incomplete");

/// Callback header: why the body is empty although the function's response was not.
const OMITTED: &str = "x-onrush-omitted";

/// Response headers that callbacks do not forward, because they do not describe the content.
const UNFORWARDED_HEADERS: [&str; 5] = ["content-length", "date", "server", "set-cookie", "via"];

/// What the follow-up calls depend on besides the call.
pub(crate) struct FollowUpContext<'a> {
    /// The request of the ended call; `None` if it is no longer stored.
    pub(crate) request: Option<&'a StoredRequest>,
    pub(crate) catalog: &'a Catalog,
    pub(crate) config: &'a Config,
}

/// A function that gets results.
struct FunctionDestination {
    name: Label,
    /// In Lambda's notation.
    qualifier: Option<String>,
    /// Set if the result is an event.
    arn: Option<String>,
}

/// The follow-up calls of an ended call. A call that exceeded the depth limit has none.
pub(crate) fn follow_up_calls(id: InvocationId, ended: &EndedCall, context: &FollowUpContext<'_>) -> Vec<PreparedCall> {
    let call = &ended.call;
    if matches!(call.target, Target::Url(_)) || ended.end == CallEnd::Cancelled || call.depth >= MAX_DEPTH {
        return Vec::new();
    }

    let callback = call.policy.callback.as_ref().map(|url| {
        let request = callback_request(id, ended, url);
        prepare(ended, Target::Url(url.clone()), request, context.config.url_policy())
    });
    let destination = ended.destination().and_then(|destination| call_destination(id, ended, destination, context));
    callback.into_iter().chain(destination).collect()
}

/// The large request bodies that can be deleted once this call has ended.
pub(crate) fn unused_requests(id: InvocationId, ended: &EndedCall, request: &StoredRequest) -> Vec<BodyName> {
    if ended.end.is_dead_letter() {
        return Vec::new();
    }
    let own = (matches!(request.body, StoredBody::Object(_)) && !keeps_request(ended)).then_some(id);
    let kept = request.header(&INCOMPLETE).and_then(|id| std::str::from_utf8(id).ok()?.parse().ok());
    let to_name = |id| BodyName { namespace: ended.call.function.namespace.clone(), id, part: BodyPart::Request };
    own.into_iter().chain(kept).map(to_name).collect()
}

/// Whether a finished call's request is kept until its destination has received it.
fn keeps_request(ended: &EndedCall) -> bool {
    ended.end == CallEnd::Finished && ended.call.policy.is_event && ended.destination().is_some()
}

fn call_destination(
    id: InvocationId,
    ended: &EndedCall,
    destination: &str,
    context: &FollowUpContext<'_>,
) -> Option<PreparedCall> {
    let request = document_request(id, ended, context.request);

    let function = match parse_function_arn(destination) {
        Some(named) => FunctionDestination {
            name: function_label(&named.name),
            qualifier: named.qualifier,
            arn: Some(destination.to_owned()),
        },
        // Invalid destinations were refused when the function was deployed.
        None => match destination.parse().ok()? {
            CallDestination::Url(url) => {
                let request = StoredRequest { uri: url.clone(), ..request };
                return Some(prepare(ended, Target::Url(url), request, context.config.url_policy()));
            }
            CallDestination::Function(name) => {
                let arn = context.request.and_then(|request| sibling_arn(request.event_arn.as_deref()?, name.as_str()));
                FunctionDestination { name, qualifier: None, arn }
            }
        },
    };
    Some(call_function(ended, function, request, context))
}

/// A destination that does not exist still gets a call, which becomes a dead letter.
fn call_function(
    ended: &EndedCall,
    destination: FunctionDestination,
    request: StoredRequest,
    context: &FollowUpContext<'_>,
) -> PreparedCall {
    let FunctionDestination { name, qualifier: named, arn } = destination;
    let name = FunctionName::new(ended.call.function.namespace.clone(), name);
    let function = context.catalog.functions.get(&name);
    let qualifier = function.and_then(|function| convert_qualifier(function, named.as_deref()));
    let qualifier = qualifier.or_else(|| Some(Qualifier::Alias(alias_label(named.as_deref()?)))).unwrap_or_default();

    let version = function.and_then(|function| function.reachable(&qualifier).pop());
    let own = version.map(|version| version.spec.async_policy.clone()).unwrap_or_default();
    let configured = function.filter(|_| arn.is_some()).map(|function| event_policy(function, named.as_deref()));
    let policy = context.config.call_policy(&own, &configured.unwrap_or_default());

    let policy = CallPolicy { is_event: arn.is_some(), ..policy };
    let request = StoredRequest { uri: format!("http://{name}/"), event_arn: arn, ..request };
    let mut next = prepare(ended, Target::Function(qualifier), request, policy);
    next.call.function = name;
    next
}

/// The request that carries a call's result document. The caller sets the URI.
fn document_request(id: InvocationId, ended: &EndedCall, request: Option<&StoredRequest>) -> StoredRequest {
    let document = match ended.call.policy.is_event {
        true => ResultDocument::of_event(id, ended, request),
        false => ResultDocument::of_call(id, ended),
    };

    let mut headers = vec![("content-type".to_owned(), Bytes::from_static(b"application/json"))];
    if document.has_large_bodies() {
        let is_large = request.is_some_and(|request| matches!(request.body, StoredBody::Object(_)));
        let kept = if is_large && keeps_request(ended) { id.to_string() } else { String::new() };
        headers.push((INCOMPLETE.to_string(), kept.into()));
    }

    let body = StoredBody::Inline(document.encode());
    StoredRequest { method: "POST".to_owned(), uri: String::new(), headers, event_arn: None, body }
}

/// A call that is due immediately.
fn prepare(ended: &EndedCall, target: Target, request: StoredRequest, policy: CallPolicy) -> PreparedCall {
    let call = CallRecord {
        function: ended.call.function.clone(),
        target,
        policy,
        accepted_ms: ended.ended_ms,
        due_ms: IMMEDIATELY,
        lease: None,
        attempts: 0,
        refusals: 0,
        order: None,
        depth: ended.call.depth + 1,
        bytes: request.stored_bytes(),
        history: Vec::new(),
    };
    PreparedCall::new(InvocationId::new(), call, request)
}

/// The function's response, with the headers that OpenFaaS clients expect.
fn callback_request(id: InvocationId, ended: &EndedCall, url: &str) -> StoredRequest {
    let EndedCall { call, answer, .. } = ended;
    let seconds = Duration::from_millis(ended.ended_ms.saturating_sub(call.accepted_ms)).as_secs_f64();
    let status = answer.as_ref().map_or(500, |answer| answer.status);

    let is_forwarded = |(name, _): &&(String, Bytes)| !UNFORWARDED_HEADERS.contains(&name.as_str());
    let mut headers: Vec<(String, Bytes)> =
        answer.iter().flat_map(|answer| &answer.headers).filter(is_forwarded).cloned().collect();
    headers.extend(
        [
            ("x-call-id", id.to_string()),
            ("x-function-name", call.function.name.to_string()),
            ("x-function-status", status.to_string()),
            ("x-duration-seconds", format!("{seconds:.6}")),
            ("x-start-time", call.accepted_ms.saturating_mul(1_000_000).to_string()),
        ]
        .map(|(name, value)| (name.to_owned(), value.into())),
    );

    let body = match answer.as_ref().map(|answer| &answer.body) {
        None => StoredBody::Inline(ended.why.clone().into()),
        Some(StoredBody::TooLarge) => {
            headers.retain(|(name, _)| !name.starts_with("content-"));
            headers.push((OMITTED.to_owned(), RESPONSE_NOT_STORED.into()));
            StoredBody::Inline(Bytes::new())
        }
        Some(body) => body.clone(),
    };
    StoredRequest { method: "POST".to_owned(), uri: url.to_owned(), headers, event_arn: None, body }
}

/// The ARN of function `name` in the same account and region as `arn`.
fn sibling_arn(arn: &str, name: &str) -> Option<String> {
    let (prefix, _) = arn.split_once(":function:")?;
    Some(format!("{prefix}:function:{name}"))
}

#[cfg(test)]
mod tests;
