//! The response to an HTTP/1.1 request whose head cannot be parsed.
//!
//! hyper answers such a request itself, without a body and without calling the service, and has no hook for it. So the
//! stream recognizes that response, which is the only one without a request, and sends one in the form of all errors.

use std::{fmt::Display, time::Duration};

use bytes::Bytes;
use http::StatusCode;
use onrush_system::LogLimit;
use onrush_types::{Code, InvocationId, Origin};

use crate::PeerAddress;

/// Minimum time between two log lines of a listener, because any client can cause them.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The refusal of a malformed head.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HeadRefusal {
    status: StatusCode,
    id: InvocationId,
}

impl HeadRefusal {
    /// The refusal and its response, if these bytes are hyper's own response.
    pub(crate) fn replace(written: &[u8]) -> Option<(Self, Bytes)> {
        let head = std::str::from_utf8(written).ok()?.strip_suffix("\r\n\r\n")?;
        let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?.parse::<StatusCode>().ok()?;
        let (code, message) = explain(status)?;
        let id = InvocationId::new();
        let origin = Origin::Platform.name();
        let code = code.properties().name;
        let body = serde_json::json!({ "code": code, "message": message, "invocation": id, "origin": origin });
        let body = body.to_string();

        let kept: Vec<_> = head.split("\r\n").filter(|line| !line.starts_with("content-length:")).collect();
        let response = format!(
            "{}\r\ncontent-type: application/json\r\nx-onrush-error-origin: {origin}\r\nx-onrush-invocation: {id}\r\n\
             content-length: {}\r\n\r\n{body}",
            kept.join("\r\n"),
            body.len()
        );
        Some((Self { status, id }, response.into()))
    }
}

fn explain(status: StatusCode) -> Option<(Code, &'static str)> {
    match status {
        StatusCode::BAD_REQUEST => Some((
            Code::BadRequest,
            "malformed request: its request line or a header is not valid HTTP/1.1; in a URL, percent-encode spaces, \
             quotes (%22), < (%3C) and > (%3E)",
        )),
        StatusCode::URI_TOO_LONG => Some((Code::TooLarge, "the URL is longer than 64 KiB; send the data in the body")),
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => Some((
            Code::TooLarge,
            "the URL and the headers exceed the settings max-header-bytes or max-headers; send fewer or smaller \
             headers and cookies",
        )),
        _ => None,
    }
}

/// Logs the refusals of a listener at a limited rate.
pub(crate) struct RefusalLog(LogLimit);

impl RefusalLog {
    pub(crate) fn new() -> Self {
        Self(LogLimit::new(1, LOG_INTERVAL))
    }

    pub(crate) fn record(&self, refusal: HeadRefusal, peer: PeerAddress, error: &dyn Display) {
        let Some(suppressed) = self.0.admit() else { return };
        let HeadRefusal { status, id } = refusal;
        let status = status.as_u16();
        tracing::info!(invocation = %id, peer = %peer.0, status, %error, suppressed, "malformed request refused");
    }
}
