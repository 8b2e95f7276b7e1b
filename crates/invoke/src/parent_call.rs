//! What a call passes on to the work that its function starts.

use http::{HeaderMap, HeaderValue};
use tokio::time::Instant;

use crate::{
    Deadline,
    headers::{
        depth::{header_depth, raise_depth},
        is_in_attempt,
    },
    trace_context::TRACEPARENT,
};

/// The running call to which a function's request belongs. The default stands for a request outside of any call.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParentCall {
    /// The depth of the calls that it causes.
    pub depth: u32,
    /// Synchronous calls end with their parent at the latest.
    pub deadline: Option<Deadline>,
    /// Its `traceparent`.
    pub trace: Option<HeaderValue>,
    /// What the call caches may be older than any purge since then.
    pub started: Option<CallStart>,
    /// Its synchronous calls are cancelled with it; see [`is_in_attempt`].
    pub is_in_attempt: bool,
}

/// When the call of a request started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallStart {
    /// The call is known, and this time identifies it.
    Exact(Instant),
    /// The request belongs to one of several calls, of which the first started at this time.
    Earliest(Instant),
}

impl CallStart {
    /// The call did not start before this time.
    pub const fn instant(self) -> Instant {
        let (Self::Exact(instant) | Self::Earliest(instant)) = self;
        instant
    }
}

impl ParentCall {
    /// The call whose function gets these headers.
    pub fn new(headers: &HeaderMap, deadline: Deadline) -> Self {
        Self {
            depth: header_depth(headers),
            deadline: Some(deadline),
            trace: headers.get(TRACEPARENT).cloned(),
            started: Some(CallStart::Exact(Instant::now())),
            is_in_attempt: is_in_attempt(headers),
        }
    }

    /// Adds depth and trace to a request of the function. A higher depth stays, and so does the function's own span.
    pub fn propagate(&self, headers: &mut HeaderMap) {
        raise_depth(headers, self.depth);
        if let Some(trace) = &self.trace {
            headers.entry(TRACEPARENT).or_insert_with(|| trace.clone());
        }
    }
}
