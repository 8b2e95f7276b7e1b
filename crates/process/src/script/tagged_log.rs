//! Assigns the lines of an engine to their calls.

use std::sync::Arc;

use onrush_runtime::GuestLog;
use onrush_types::{InvocationId, LogStream};

/// A line of a call starts with its id, between two of these.
const SEPARATOR: char = '\x1e';

/// Removes the id from each line that has one.
pub(crate) struct TaggedLog(pub(crate) Arc<dyn GuestLog>);

impl GuestLog for TaggedLog {
    fn line(&self, invocation: Option<InvocationId>, stream: LogStream, text: &str) {
        let parts = text.strip_prefix(SEPARATOR).and_then(|rest| rest.split_once(SEPARATOR));
        match parts.and_then(|(id, text)| Some((id.parse().ok()?, text))) {
            Some((id, text)) => self.0.line(Some(id), stream, text),
            None => self.0.line(invocation, stream, text),
        }
    }
}
