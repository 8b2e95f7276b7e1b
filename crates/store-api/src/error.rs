//! Errors as HTTP responses.

use http::{Response, StatusCode, header};
use onrush_invoke::Body;
use onrush_kv::StoreError;
use onrush_types::Code;
use serde_json::json;

/// The response for an error, in the form of all errors of the API. A condition that does not hold is 412, with the
/// present revision as `etag`.
pub fn error_response(error: &StoreError) -> Response<Body> {
    let code = error.code();
    let document = json!({ "code": code.name(), "message": error.to_string() }).to_string();
    let mut response = Response::new(Body::whole(document));
    let status = match error {
        StoreError::Conflict(_) => StatusCode::PRECONDITION_FAILED,
        StoreError::Failed { .. } => {
            StatusCode::from_u16(code.properties().http).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
        }
    };
    *response.status_mut() = status;
    // For the API's audit log, because several codes share a status.
    response.extensions_mut().insert(code);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
    if code.properties().retryable {
        headers.insert(header::RETRY_AFTER, 1.into());
    }
    if let StoreError::Conflict(conflict) = error
        && let Some(revision) = conflict.revision
        && let Ok(tag) = format!("\"{revision}\"").parse()
    {
        headers.insert(header::ETAG, tag);
    }
    response
}

/// 412, without a revision.
pub(crate) fn precondition_failed(reason: &str) -> Response<Body> {
    let mut response =
        error_response(&StoreError::new(Code::Conflict, format!("the condition does not hold: {reason}")));
    *response.status_mut() = StatusCode::PRECONDITION_FAILED;
    response
}
