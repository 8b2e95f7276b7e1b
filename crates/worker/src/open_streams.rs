//! Bounds the event streams and upgraded connections that functions hold themselves. Each keeps a permit for as long as
//! its client stays, so together they would leave none for other calls.

use std::{collections::HashMap, sync::Arc, time::Duration};

use http::{
    HeaderMap, HeaderName, Method, Response, StatusCode,
    header::{ACCEPT, CONTENT_TYPE},
};
use onrush_invoke::{Body, GuardedBody, Invocation, InvokeError, Reached, UPGRADE};
use onrush_types::Code;
use parking_lot::Mutex;

use crate::{function_table::FunctionState, limits::AdmissionLimits};

/// One in this many permits of a function, a namespace and the node is kept for other calls.
const RESERVED_FRACTION: usize = 8;

const RETRY_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum StreamHolder {
    Function(u64),
    Namespace(u64),
    Node,
}

/// The holders for which a call's stream would count, each with its permits.
#[derive(Clone, Copy)]
pub(crate) struct StreamScope([(StreamHolder, usize); 3]);

type StreamCounts = HashMap<StreamHolder, usize>;

pub(crate) struct OpenStreams {
    limits: AdmissionLimits,
    counts: Arc<Mutex<StreamCounts>>,
}

/// Counts a stream until its body ends.
struct StreamGuard {
    scope: StreamScope,
    counts: Arc<Mutex<StreamCounts>>,
}

impl OpenStreams {
    pub(crate) fn new(limits: AdmissionLimits) -> Self {
        Self { limits, counts: Arc::default() }
    }

    /// Refuses a call that asks for a stream beyond the limit. `None` for calls that are never refused: only `GET` is
    /// safe to refuse after it has run, and streams of other methods end by themselves. `max_calls` returns how many
    /// calls of the version may run on this node.
    pub(crate) fn check_request(
        &self,
        call: &Invocation,
        function: &FunctionState,
        max_calls: impl FnOnce() -> usize,
    ) -> Result<Option<StreamScope>, InvokeError> {
        if call.request.method() != Method::GET || function.namespace.is_background() {
            return Ok(None);
        }
        let scope = StreamScope([
            (StreamHolder::Function(function.id), max_calls().min(self.limits.function_permits)),
            (StreamHolder::Namespace(function.namespace.id), self.limits.namespace_permits),
            (StreamHolder::Node, self.limits.capacity.permits),
        ]);
        let headers = call.request.headers();
        if names_event_stream(headers, &ACCEPT) || headers.contains_key(UPGRADE) {
            // Only the function's own limit: a function without streams probably hands its clients to the gateway.
            check_limits(&scope.0[..1], &self.counts.lock(), Reached::NotSent)?;
        }
        Ok(Some(scope))
    }

    /// Counts the response if it is a stream, or refuses it beyond the limit.
    pub(crate) fn count_response(
        &self,
        scope: Option<StreamScope>,
        response: Response<Body>,
    ) -> Result<Response<Body>, InvokeError> {
        let Some(scope) = scope.filter(|_| is_open_stream(&response)) else { return Ok(response) };
        let mut counts = self.counts.lock();
        check_limits(&scope.0, &counts, Reached::MaybeRan)?;
        for (holder, _) in scope.0 {
            *counts.entry(holder).or_default() += 1;
        }
        drop(counts);
        let guard = StreamGuard { scope, counts: Arc::clone(&self.counts) };
        Ok(response.map(|body| Body::stream(GuardedBody::new(body, guard))))
    }
}

fn is_open_stream(response: &Response<Body>) -> bool {
    let headers = response.headers();
    let is_events = || names_event_stream(headers, &CONTENT_TYPE) && !headers.contains_key("grip-hold");
    response.body().whole_len().is_none() && (response.status() == StatusCode::SWITCHING_PROTOCOLS || is_events())
}

fn names_event_stream(headers: &HeaderMap, name: &HeaderName) -> bool {
    const EVENT_STREAM: &[u8] = b"text/event-stream";
    let prefix = headers.get(name).and_then(|value| value.as_bytes().get(..EVENT_STREAM.len()));
    prefix.is_some_and(|prefix| prefix.eq_ignore_ascii_case(EVENT_STREAM))
}

fn check_limits(holders: &[(StreamHolder, usize)], counts: &StreamCounts, reached: Reached) -> Result<(), InvokeError> {
    for &(holder, permits) in holders {
        let limit = (permits - permits.div_ceil(RESERVED_FRACTION)).max(1);
        if counts.get(&holder).is_some_and(|count| *count >= limit) {
            return Err(refusal(holder, limit, reached));
        }
    }
    Ok(())
}

/// Not `overloaded`, which gateways would repeat for the function's other calls.
fn refusal(holder: StreamHolder, limit: usize, reached: Reached) -> InvokeError {
    let holder = match holder {
        StreamHolder::Function(_) => "the function has reached its",
        StreamHolder::Namespace(_) => "the function's namespace has reached its",
        StreamHolder::Node => "all functions together have reached their",
    };
    let message = format!(
        "{holder} limit of {limit} open streams on this node; retry later, or use `channels`, with which the gateway \
         holds the clients"
    );
    let mut error = InvokeError::refused(Code::Unavailable, message).retry_after(RETRY_AFTER);
    error.reached = reached;
    error
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        for (holder, _) in self.scope.0 {
            if let Some(count) = counts.remove(&holder).filter(|count| *count > 1) {
                counts.insert(holder, count - 1);
            }
        }
    }
}
