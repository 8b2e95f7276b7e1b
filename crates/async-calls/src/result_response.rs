//! The status or result of a call as an HTTP response, shared by the gateway and the API.

use http::{
    HeaderName, HeaderValue, Response, StatusCode,
    header::{CONTENT_TYPE, LOCATION, RETRY_AFTER},
};
use onrush_invoke::{
    Body,
    headers::{INVOCATION, NODE},
};
use onrush_types::{Code, CodedError, InvocationId};
use serde_json::json;

use crate::{
    CallQueue,
    accept::to_coded_error,
    record::{CallEnd, EndedCall, StoredCall, restore_headers},
};

/// Response header: the state of the call.
pub const CALL_STATE: HeaderName = HeaderName::from_static("x-onrush-call-state");

/// Response headers of OpenFaaS: the id of a call, and when it was accepted, in nanoseconds since the Unix epoch.
const CALL_ID: HeaderName = HeaderName::from_static("x-call-id");
const START_TIME: HeaderName = HeaderName::from_static("x-start-time");

/// The 202 response for an accepted call. `status_path` is where this listener serves the call's status.
pub fn accepted_response(id: InvocationId, status_path: &str) -> Response<Body> {
    let mut response = json_response(StatusCode::ACCEPTED, &json!({ "id": id }));
    // The id of a call contains the time of its request.
    let started = id.0.get_timestamp().map(|time| time.to_unix());
    let started = started.map(|(seconds, nanos)| format!("{seconds}{nanos:09}"));
    let id = Some(id.to_string());
    let location = Some(status_path.to_owned());
    for (name, text) in [(INVOCATION, id.clone()), (CALL_ID, id), (LOCATION, location), (START_TIME, started)] {
        if let Some(value) = text.and_then(|text| HeaderValue::from_bytes(text.as_bytes()).ok()) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

impl CallQueue {
    /// Returns the function's response if the call has ended with one, whatever its status. Otherwise returns a JSON
    /// document: status 202 while the call is waiting or running, or an error with the reason.
    pub async fn respond(&self, id: InvocationId, call: &StoredCall) -> Response<Body> {
        let mut response = match call.ended() {
            None => pending_response(id, call.state()),
            Some(ended) => {
                self.reply_response(ended).await.unwrap_or_else(|error| error_response(id, error.code, &error.why))
            }
        };

        let headers = response.headers_mut();
        headers.insert(CALL_STATE, HeaderValue::from_static(call.state()));
        if let Ok(id) = HeaderValue::from_str(&id.to_string()) {
            headers.insert(INVOCATION, id);
        }
        response
    }

    async fn reply_response(&self, ended: &EndedCall) -> Result<Response<Body>, CodedError> {
        let Some(answer) = &ended.answer else {
            let (code, why) = match ended.end == CallEnd::Cancelled {
                true => (Code::Conflict, "the call was cancelled"),
                false => (Code::FunctionFailed, ended.why.as_str()),
            };
            return Err(CodedError { code, why: why.to_owned() });
        };

        let body = self.read_body(&answer.body).await.map_err(to_coded_error)?;
        let mut response = Response::new(body);
        *response.status_mut() = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::BAD_GATEWAY);
        *response.headers_mut() = restore_headers(&answer.headers);
        if let Ok(node) = HeaderValue::from_str(&answer.node) {
            response.headers_mut().insert(NODE, node);
        }
        Ok(response)
    }
}

fn pending_response(id: InvocationId, state: &str) -> Response<Body> {
    let mut response = json_response(StatusCode::ACCEPTED, &json!({ "id": id, "state": state }));
    response.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    response
}

fn error_response(id: InvocationId, code: Code, why: &str) -> Response<Body> {
    let status = StatusCode::from_u16(code.properties().http).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    json_response(status, &json!({ "code": code.name(), "message": why, "invocation": id }))
}

fn json_response(status: StatusCode, document: &serde_json::Value) -> Response<Body> {
    let mut response = Response::new(Body::whole(document.to_string()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use onrush_catalog::{CatalogStore as _, fake::FakeStore};
    use onrush_kv::fake::FakeKeyValueStore;

    use super::*;
    use crate::{
        Config,
        fake::{call_record, queue},
        record::{StoredBody, StoredResponse},
    };

    fn ended(end: CallEnd, answer: Option<(u16, StoredBody)>) -> StoredCall {
        let answer = answer.map(|(status, body)| StoredResponse {
            status,
            headers: vec![("x-a".to_owned(), Bytes::from_static(b"b"))],
            body,
            is_event_error: false,
            node: "node-1".to_owned(),
        });
        let why = "no reply within 1s".to_owned();
        StoredCall::Ended(Box::new(EndedCall { call: call_record("mail"), end, ended_ms: 1, answer, why }))
    }

    #[test]
    fn an_accepted_call_has_an_id_and_a_start() {
        let id: InvocationId = "0190163d-8694-739b-aea5-966c26f8ad91".parse().unwrap();
        let response = accepted_response(id, "/v1/calls/1");
        assert_eq!(response.status(), 202);
        for (name, value) in [
            ("x-call-id", "0190163d-8694-739b-aea5-966c26f8ad91"),
            ("x-onrush-invocation", "0190163d-8694-739b-aea5-966c26f8ad91"),
            ("location", "/v1/calls/1"),
            ("x-start-time", "1718360049300000000"),
        ] {
            assert_eq!(response.headers()[name], value);
        }
    }

    #[tokio::test]
    async fn a_client_gets_the_reply_or_learns_why_there_is_none() {
        let queue = queue(Config::default(), &Arc::new(FakeKeyValueStore::default()), FakeStore::new().watch());
        let reply = || StoredBody::Inline(Bytes::from_static(b"done"));
        for (call, status, state, text) in [
            (StoredCall::Live(Box::new(call_record("mail"))), 202, "waiting", "waiting"),
            (ended(CallEnd::Finished, Some((201, reply()))), 201, "finished", "done"),
            (ended(CallEnd::RetriesExhausted, Some((500, reply()))), 500, "dead", "done"),
            (ended(CallEnd::Finished, Some((200, StoredBody::TooLarge))), 413, "finished", "too_large"),
            (ended(CallEnd::TooOld, None), 502, "dead", "no reply within 1s"),
            (ended(CallEnd::Cancelled, None), 409, "cancelled", "was cancelled"),
        ] {
            let response = queue.respond(InvocationId::new(), &call).await;
            assert_eq!(response.status(), status);
            assert_eq!(response.headers()[CALL_STATE], state);
            assert!(response.headers().contains_key(INVOCATION));
            let body = response.into_body().collect(1 << 10).await.unwrap();
            assert!(String::from_utf8_lossy(&body).contains(text), "{body:?}");
        }
    }
}
