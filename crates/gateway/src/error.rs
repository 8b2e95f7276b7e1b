//! Converts errors to responses. All of them have the same form and tell whether the platform or the function failed.

use std::time::Duration;

use bytes::Bytes;
use http::{
    HeaderValue, Response, StatusCode,
    header::{CONTENT_TYPE, RETRY_AFTER},
};
use onrush_invoke::InvokeError;
use onrush_types::{Code, InvocationId, Origin, to_millis};
use serde::Serialize;

use crate::{
    headers::{ERROR_ORIGIN, INVOCATION},
    reply_body::ReplyBody,
};

/// `Retry-After` of retryable errors that do not specify one.
const DEFAULT_RETRY_AFTER: Duration = Duration::from_secs(1);

/// Decides the status of a failed function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GatewayMode {
    /// The gateway is in front of the functions: 502.
    Cluster,
    /// To its clients, the gateway is the function: 500.
    Standalone,
}

#[derive(Serialize)]
struct ErrorBody<'a> {
    code: &'static str,
    message: &'a str,
    invocation: InvocationId,
    origin: Origin,
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u64>,
}

/// The response to a call that failed.
pub(crate) fn error_response(error: &InvokeError, invocation: InvocationId, mode: GatewayMode) -> Response<ReplyBody> {
    let properties = error.code.properties();
    let retry_after = error.retry_after.or(properties.retryable.then_some(DEFAULT_RETRY_AFTER));
    let body = ErrorBody {
        code: properties.name,
        message: error.message(),
        invocation,
        origin: error.origin,
        outcome: error.is_outcome_unknown().then_some("unknown"),
        retry_after_ms: retry_after.map(to_millis),
    };
    let json = serde_json::to_vec(&body).unwrap_or_default();
    let mut response = Response::new(ReplyBody::complete(Bytes::from(json)));
    *response.status_mut() = status(error.code, mode);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(ERROR_ORIGIN, HeaderValue::from_static(error.origin.name()));
    headers.insert(INVOCATION, id_header(invocation));
    if let Some(wait) = retry_after {
        headers.insert(RETRY_AFTER, HeaderValue::from(whole_seconds(wait)));
    }
    response
}

fn status(code: Code, mode: GatewayMode) -> StatusCode {
    let number = match (code, mode) {
        (Code::FunctionFailed, GatewayMode::Standalone) => 500,
        (code, _) => code.properties().http,
    };
    StatusCode::from_u16(number).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Rounds up, because a client that retries slightly too early is refused again.
fn whole_seconds(wait: Duration) -> u64 {
    wait.as_secs() + u64::from(wait.subsec_nanos() > 0)
}

/// An invocation id as a header value.
pub(crate) fn id_header(id: InvocationId) -> HeaderValue {
    let mut buffer = uuid::Uuid::encode_buffer();
    let text = id.0.hyphenated().encode_lower(&mut buffer);
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static("invalid"))
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use onrush_invoke::Reached;
    use serde_json::Value;

    use super::*;

    async fn respond(error: InvokeError, mode: GatewayMode) -> (http::response::Parts, Value) {
        let (parts, body) = error_response(&error, InvocationId::new(), mode).into_parts();
        let bytes = body.collect().await.unwrap().to_bytes();
        (parts, serde_json::from_slice(&bytes).unwrap())
    }

    #[tokio::test]
    async fn a_response_has_the_errors_status_code_and_origin() {
        for code in Code::ALL {
            let (parts, body) = respond(InvokeError::refused(code, "why \"so\""), GatewayMode::Cluster).await;
            assert_eq!(parts.status.as_u16(), code.properties().http);
            assert_eq!(body["code"], code.name());
            assert_eq!(body["message"], "why \"so\"");
            assert_eq!(body["origin"], "platform");
            assert_eq!(parts.headers[ERROR_ORIGIN], "platform");
            assert_eq!(body["invocation"], parts.headers[INVOCATION].to_str().unwrap());
            assert_eq!(parts.headers.contains_key(RETRY_AFTER), code.properties().retryable, "{code}");
            assert!(body.get("outcome").is_none());
        }
    }

    #[tokio::test]
    async fn a_failed_function_is_502_in_a_cluster_and_500_standalone() {
        let trap = || InvokeError::function(Code::FunctionFailed, "trap");
        let (parts, body) = respond(trap(), GatewayMode::Cluster).await;
        assert_eq!((parts.status.as_u16(), &body["origin"]), (502, &Value::from("function")));
        assert!(body.get("outcome").is_none(), "the failure of the function is a known outcome");
        assert_eq!(respond(trap(), GatewayMode::Standalone).await.0.status, 500);
    }

    #[tokio::test]
    async fn an_unknown_outcome_is_reported_and_retry_after_is_rounded_up() {
        let lost = InvokeError::interrupted(Code::OutcomeUnknown, "connection reset");
        assert_eq!(respond(lost, GatewayMode::Cluster).await.1["outcome"], "unknown");
        let late = InvokeError::deadline(Reached::NotSent, "late");
        assert!(respond(late, GatewayMode::Cluster).await.1.get("outcome").is_none());
        for (wait, seconds) in [(1, "1"), (1_000, "1"), (1_001, "2")] {
            let error = InvokeError::refused(Code::RateLimited, "slow").retry_after(Duration::from_millis(wait));
            let (parts, body) = respond(error, GatewayMode::Cluster).await;
            assert_eq!(parts.headers[RETRY_AFTER], seconds);
            assert_eq!(body["retry_after_ms"], wait);
        }
    }
}
