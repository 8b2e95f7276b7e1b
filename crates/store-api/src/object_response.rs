//! Objects as HTTP responses.

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode,
    header::{
        CONTENT_DISPOSITION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
        X_CONTENT_TYPE_OPTIONS,
    },
    request::Parts,
};
use onrush_invoke::Body;
use onrush_kv::StoreError;
use onrush_types::Code;
use serde::Serialize;

use crate::{ObjectInfo, ObjectStore, media_type::is_harmless, selection::Selection, signed_url::forbidden};

/// The media type of objects that were stored without one.
pub(crate) const DEFAULT_TYPE: &str = "application/octet-stream";

/// Tells the sender of a stream how much it has stored.
const OBJECT_SIZE: HeaderName = HeaderName::from_static("object-size");

/// The response to `GET` or `HEAD`: the object, a part of it, or what its client should know instead.
pub(crate) async fn object_response(
    store: &dyn ObjectStore,
    object: &ObjectInfo,
    request: &Parts,
) -> Result<Response<Body>, StoreError> {
    // A service worker could answer requests for the objects beside it with pages that have no sandbox.
    if request.headers.contains_key("service-worker") {
        return Err(forbidden("an object cannot be a service worker: let a function serve the script"));
    }
    let validators = object.validators();
    let selection = Selection::new(request, &validators, object.size)?;
    let mut response = selection.response(&validators, object.size);
    // Also with 304, which updates a cached copy of equal bytes whose type may have been another.
    restrict_browsers(object, response.headers_mut());
    if !selection.has_content() {
        return Ok(response);
    }

    describe(object, response.headers_mut());
    if request.method == Method::HEAD {
        response.headers_mut().insert(CONTENT_LENGTH, object.size.into());
    } else {
        let part = if let Selection::Part(part) = selection { Some(part) } else { None };
        *response.body_mut() = store.read(object, part).await?;
    }
    Ok(response)
}

/// Whether a response has the object, or confirms the client's copy.
pub(crate) fn is_cacheable(response: &Response<Body>) -> bool {
    response.status().is_success() || response.status() == StatusCode::NOT_MODIFIED
}

/// The response to a stored object.
pub(crate) fn stored_response(object: &ObjectInfo) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    set_header(response.headers_mut(), ETAG, &format!("\"{}\"", object.digest));
    response.headers_mut().insert(OBJECT_SIZE, object.size.into());
    response
}

fn describe(object: &ObjectInfo, headers: &mut HeaderMap) {
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(DEFAULT_TYPE));
    set_header(headers, CONTENT_TYPE, &object.content_type);
    let stored = &object.headers;
    headers.extend(stored.content_disposition.clone().map(|value| (CONTENT_DISPOSITION, value)));
    headers.extend(stored.content_encoding.clone().map(|value| (CONTENT_ENCODING, value)));
}

/// Users may store any file, and a browser shows it under the cluster's own address. So it must neither guess the type
/// nor run scripts with access to that address.
fn restrict_browsers(object: &ObjectInfo, headers: &mut HeaderMap) {
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if !is_harmless(&object.content_type) {
        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
}

pub(crate) fn json_response(document: &impl Serialize) -> Result<Response<Body>, StoreError> {
    let json = serde_json::to_vec(document).map_err(|error| StoreError::new(Code::Internal, error.to_string()))?;
    let mut response = Response::new(Body::whole(json));
    set_header(response.headers_mut(), CONTENT_TYPE, "application/json");
    Ok(response)
}

/// Leaves out a value that is not valid in a header.
pub(crate) fn set_header(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = http::HeaderValue::from_bytes(value.as_bytes()) {
        headers.insert(name, value);
    }
}
