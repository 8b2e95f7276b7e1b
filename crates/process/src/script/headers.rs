//! The headers between the node and the engine. The engine's HTTP client adds and drops headers, and decodes bodies, by
//! itself. These undo that, so that a script sends and gets the same on each engine.

use http::{
    HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri,
    header::{
        ACCEPT, ACCEPT_ENCODING, ACCEPT_LANGUAGE, CONTENT_ENCODING, CONTENT_LENGTH, HOST, LOCATION, TRANSFER_ENCODING,
        USER_AGENT,
    },
};
use onrush_invoke::{Body, BodyError, InvokeError, announced_length};
use onrush_runtime::CallStopped;
use onrush_types::Code;

/// Of a response to a call: why the call has failed, as the name of a form's field.
const FAILURE: HeaderName = HeaderName::from_static("x-onrush-failure");

/// Of a request: the script has asked for the node itself. Without it, a redirect could lead to the script's stores.
const FOR_NODE: HeaderName = HeaderName::from_static("x-onrush-for-node");

/// Of a request: the length of a body that is a stream.
const STREAM_LENGTH: HeaderName = HeaderName::from_static("x-onrush-content-length");

/// Of a response to a request: its `content-encoding`.
const CODING: HeaderName = HeaderName::from_static("x-onrush-content-encoding");

/// Of a response to a request: `fetch` fails, with the body as its reason.
const FETCH_ERROR: HeaderName = HeaderName::from_static("x-onrush-fetch-error");

/// The value of a header that the request does not have.
const ABSENT: &str = "x-onrush-absent";

/// The error that the engine has sent instead of a response.
pub(crate) fn find_failure(headers: &HeaderMap) -> Option<InvokeError> {
    let (why, _) = form_urlencoded::parse(headers.get(FAILURE)?.as_bytes()).next()?;
    Some(InvokeError::function(Code::FunctionFailed, why))
}

/// Turns a request of the engine into one below `$ONRUSH_STATE_URL`. Returns whether it is for another host.
pub(crate) fn restore_request<B>(request: &mut Request<B>) -> bool {
    let headers = request.headers_mut();
    for name in [ACCEPT, ACCEPT_ENCODING, ACCEPT_LANGUAGE, USER_AGENT] {
        if headers.get(&name).is_some_and(|value| value == ABSENT) {
            headers.remove(name);
        }
    }
    headers.remove(HOST);
    if headers.remove(FOR_NODE).is_some() {
        return false;
    }

    let url: String = form_urlencoded::byte_serialize(request.uri().to_string().as_bytes()).collect();
    // If the URL is too long now, the node answers that there is none.
    let uri = format!("/v1/cache/fetch?url={url}").parse();
    *request.uri_mut() = uri.unwrap_or_else(|_| Uri::from_static("/v1/cache/fetch"));
    true
}

/// Gives a streamed body the `content-length` that the script has declared. It fails if it has another length.
pub(crate) async fn restore_length(request: &mut Request<Body>) -> Result<(), BodyError> {
    let headers = request.headers_mut();
    let (Some(_), Some(declared)) = (headers.remove(TRANSFER_ENCODING), headers.remove(STREAM_LENGTH)) else {
        return Ok(());
    };
    headers.insert(CONTENT_LENGTH, declared);
    let Some(length) = announced_length(headers) else { return Ok(()) };

    let body = std::mem::take(request.body_mut()).expect_length(length, Code::BadRequest)?;
    // An HTTP client does not read a body that is announced as empty.
    *request.body_mut() = if length == 0 { Body::whole(Box::pin(body.collect(0)).await?) } else { body };
    Ok(())
}

/// The response that makes the script's `fetch` throw.
pub(crate) fn fail_fetch(status: StatusCode, reason: String) -> Response<Body> {
    let mut response = Response::new(Body::from(reason));
    response.headers_mut().insert(FETCH_ERROR, HeaderValue::from_static("true"));
    *response.status_mut() = status;
    response
}

/// The response to a request of a call that has timed out or was cancelled.
pub(crate) fn refuse_stopped(is_outgoing: bool) -> Response<Body> {
    let message = CallStopped.to_string();
    if is_outgoing {
        return fail_fetch(StatusCode::GATEWAY_TIMEOUT, message);
    }
    let document = serde_json::json!({ "code": Code::DeadlineExceeded.name(), "message": message });
    let mut response = Response::new(Body::from(document.to_string()));
    *response.status_mut() = StatusCode::GATEWAY_TIMEOUT;
    response
}

/// Keeps the engine from decoding a response.
pub(crate) fn hide_coding(headers: &mut HeaderMap) {
    for coding in headers.get_all(CONTENT_ENCODING).iter().cloned().collect::<Vec<_>>() {
        headers.append(CODING, coding);
    }
    headers.remove(CONTENT_ENCODING);
}

/// Percent-encodes the bytes of a redirect's target that are not ASCII. The engine would take them for Latin-1.
pub(crate) fn encode_location(response: &mut Response<Body>) {
    let is_redirect = response.status().is_redirection();
    let location = response.headers_mut().get_mut(LOCATION);
    let Some(location) = location.filter(|location| is_redirect && !location.as_bytes().is_ascii()) else { return };
    let encode = |byte: &u8| if byte.is_ascii() { char::from(*byte).to_string() } else { format!("%{byte:02X}") };
    if let Ok(encoded) = HeaderValue::try_from(location.as_bytes().iter().map(encode).collect::<String>()) {
        *location = encoded;
    }
}
