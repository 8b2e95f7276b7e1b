//! Words the lines with which both engines name the request of a stack trace.

use std::sync::Arc;

use onrush_runtime::GuestLog;
use onrush_stats::{RefusedRequest, redact_path};
use onrush_types::{InvocationId, LogStream};

/// Precedes `STATUS METHOD PATH` (`library/runtime/request-line.js`).
const MARK: char = '\x1f';

/// Removes credentials from the paths in those lines, and passes other lines on unchanged.
pub(crate) struct RequestLog(pub(crate) Arc<dyn GuestLog>);

impl GuestLog for RequestLog {
    fn line(&self, invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        self.0.line(invocation, stream, self.describe_request(text).as_deref().unwrap_or(text));
    }

    fn count_refusal(&self, request: RefusedRequest<'_>) {
        self.0.count_refusal(request);
    }
}

impl RequestLog {
    fn describe_request(&self, text: &str) -> Option<String> {
        let (status, request) = text.strip_prefix(MARK)?.split_once(' ')?;
        let (method, path) = request.split_once(' ')?;
        Some(format!("    in {method} {}, status {status}", redact_path(path, self.0.count_public_segments(path))))
    }
}
