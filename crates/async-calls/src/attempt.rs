//! One attempt of a call: sends the stored request to its function or URL, and stores the response.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, header::CONTENT_LENGTH};
use onrush_invoke::{
    Body, CallTarget, Deadline, EVENT_FAILED, EVENT_OUTCOME, EventCall, Invocation, Invoke, InvokeError, LoadReport,
    Reached, Reply,
    headers::{
        ATTEMPT, INVOCATION,
        depth::{DEPTH, check_depth},
        remove_reply_headers,
    },
};
use onrush_kv::StoreError;
use onrush_seams::{Entropy as _, OsEntropy};
use onrush_types::{Code, InvocationId, Label, Origin, Qualifier, to_millis};

use crate::{
    CallQueue,
    attempt_host::report::{AttemptReport, LEASE, MAX_REPORT_BYTES, REPORT, SentLease},
    bodies::{BodyName, BodyPart, load_body},
    follow_up::INCOMPLETE,
    outcome::{AttemptOutcome, Loss},
    record::{CallRecord, Lease, StoredBody, StoredRequest, StoredResponse, Target, restore_headers, store_headers},
};

/// The id of the call, for functions of OpenFaaS.
const CALL_ID: HeaderName = HeaderName::from_static("x-call-id");

/// Time limit for a streamed response. A streaming function's own timeout covers only the response head.
pub(crate) const MAX_STREAM_TIME: Duration = Duration::from_mins(15);

/// Maximum total size of the response headers that are stored.
const MAX_RESPONSE_HEADERS: usize = 32 << 10;

/// Sends attempts to functions and URLs.
pub(crate) struct AttemptRunner {
    pub(crate) queue: Arc<CallQueue>,
    pub(crate) invoke: Arc<dyn Invoke>,
}

/// The result of an attempt, as its sender sees it.
#[derive(Debug)]
pub(crate) struct EndedAttempt {
    pub(crate) outcome: AttemptOutcome,
    /// The load of the worker that responded.
    pub(crate) load: Option<LoadReport>,
}

impl From<AttemptOutcome> for EndedAttempt {
    fn from(outcome: AttemptOutcome) -> Self {
        Self { outcome, load: None }
    }
}

/// How an attempt ends for its sender.
#[derive(Debug)]
pub(crate) enum AttemptEnd {
    Ended(EndedAttempt),
    /// The attempt continues, and the holder of this lease writes its result.
    TakenOver(Lease),
}

impl From<AttemptOutcome> for AttemptEnd {
    fn from(outcome: AttemptOutcome) -> Self {
        Self::Ended(outcome.into())
    }
}

/// A version of a function, and how long its response may take.
struct ResolvedFunction {
    target: CallTarget,
    timeout: Duration,
    limit: Duration,
}

impl AttemptRunner {
    /// How long an attempt may take.
    pub(crate) fn time_limit(&self, call: &CallRecord) -> Duration {
        match &call.target {
            // A running attempt continues even if its function has been removed or capped.
            Target::Function(qualifier) => self.resolve(call, qualifier).map_or(MAX_STREAM_TIME, |found| found.limit),
            Target::Url(_) => self.queue.config.callback_timeout,
        }
    }

    /// Runs the attempt that was started at `revision`.
    pub(crate) async fn run(
        self: Arc<Self>,
        id: InvocationId,
        call: CallRecord,
        mut request: StoredRequest,
        revision: u64,
    ) -> AttemptEnd {
        if let (Target::Function(_), Err(refusal)) = (&call.target, check_depth(call.depth)) {
            return AttemptOutcome::Undeliverable { reason: refusal.why }.into();
        }

        let body = match self.load_request(&mut request).await {
            Ok(body) => body,
            Err(error) => return unreadable_body(&error).into(),
        };

        match &call.target {
            Target::Function(qualifier) => self.call_function(id, &call, qualifier, &request, body, revision).await,
            Target::Url(_) => self.call_url(id, &call, request, body).await.into(),
        }
    }

    /// Loads the request body. For a destination's document, this fills in the large bodies.
    async fn load_request(&self, request: &mut StoredRequest) -> Result<Body, StoreError> {
        if let (Some(_), StoredBody::Inline(document)) = (request.header(&INCOMPLETE), &request.body) {
            // Boxed, because it would enlarge the future of all attempts.
            request.body = StoredBody::Inline(Box::pin(self.queue.complete_document(document)).await?);
            request.headers.retain(|(name, _)| name != INCOMPLETE.as_str());
        }
        load_body(&self.queue.deps.bodies, &request.body).await
    }

    async fn call_url(
        &self,
        id: InvocationId,
        call: &CallRecord,
        mut request: StoredRequest,
        body: Body,
    ) -> AttemptOutcome {
        let config = &self.queue.config;
        // The URL may point to a function, so the depth is passed on.
        request.headers.push((DEPTH.to_string(), call.depth.to_string().into()));

        let max_bytes = config.max_reply.max(config.max_body).0;
        let body = match body.collect(usize::try_from(max_bytes).unwrap_or(usize::MAX)).await {
            Ok(body) => body,
            Err(error) => return AttemptOutcome::Refused { reason: error.message, retry_after: None },
        };

        let now_ms = self.queue.deps.clock.now_ms();
        let callbacks = &self.queue.deps.callbacks;
        callbacks.send(&call.function.namespace, id, &request, body, now_ms, config.callback_timeout).await
    }

    async fn call_function(
        &self,
        id: InvocationId,
        call: &CallRecord,
        qualifier: &Qualifier,
        request: &StoredRequest,
        body: Body,
        revision: u64,
    ) -> AttemptEnd {
        let resolved = match self.resolve(call, qualifier) {
            Ok(resolved) => resolved,
            Err(outcome) => return outcome.into(),
        };
        let Some(mut http_request) = build_request(id, call, request, body) else {
            return AttemptOutcome::Undeliverable { reason: "the stored request is not valid".to_owned() }.into();
        };

        let lease = call.lease.and_then(|lease| SentLease { sender: lease.node, revision }.to_header());
        let is_hosted = lease.is_some();
        if let Some(lease) = lease {
            http_request.headers_mut().insert(&LEASE, lease);
        }

        let invocation = Invocation {
            id,
            target: resolved.target,
            deadline: Deadline::after(resolved.timeout),
            attempt: 1,
            sharing: None,
            event: request.event_arn.clone().map(|arn| Box::new(EventCall { arn })),
            request: http_request,
        };

        let exchange = async {
            match self.invoke.invoke(invocation).await {
                Ok(reply) if is_hosted && reply.response.headers().contains_key(&REPORT) => read_report(reply).await,
                Ok(Reply { response, node, load }) => {
                    let outcome = self.queue.store_reply(id, &call.function.namespace, response, &node).await;
                    AttemptEnd::Ended(EndedAttempt { outcome, load: Some(load) })
                }
                Err(error) => AttemptEnd::Ended(convert_error(&error)),
            }
        };

        let late = |_| AttemptOutcome::Failed { reason: format!("no reply within {:?}", resolved.limit) }.into();
        tokio::time::timeout(resolved.limit, exchange).await.unwrap_or_else(late)
    }

    /// Resolves the version for each attempt, so that retries reach a version that fixes the failure.
    fn resolve(&self, call: &CallRecord, qualifier: &Qualifier) -> Result<ResolvedFunction, AttemptOutcome> {
        let catalog = self.queue.deps.catalog.borrow();
        let function = catalog.functions.get(&call.function);
        if let Some(refusal) = function.and_then(|function| function.paused()) {
            return Err(AttemptOutcome::Refused { reason: refusal.why, retry_after: None });
        }

        let version = function.and_then(|function| function.resolve(qualifier, || OsEntropy.next_u64()));
        let (Some(function), Some(version)) = (function, version) else {
            let reason =
                format!("function {} with version or alias {qualifier} does not exist any more", call.function);
            return Err(AttemptOutcome::FunctionGone { reason });
        };

        let mut target = CallTarget::new(version.function.clone(), version.number, version.revision);
        target.fallback.earlier_version = function.follows_newest(qualifier);
        let limits = &version.spec.limits;
        let limit = if limits.streaming { MAX_STREAM_TIME.max(limits.timeout) } else { limits.timeout };
        Ok(ResolvedFunction { target, timeout: limits.timeout, limit })
    }
}

impl CallQueue {
    /// Receives the response of a function, and stores its body if that is large.
    pub(crate) async fn store_reply(
        &self,
        id: InvocationId,
        namespace: &Label,
        response: http::Response<Body>,
        node: &str,
    ) -> AttemptOutcome {
        let (mut head, body) = response.into_parts();
        let is_event_error = head.headers.get(EVENT_OUTCOME).is_some_and(|outcome| *outcome == EVENT_FAILED);
        remove_reply_headers(&mut head.headers);

        let Self { config, deps, .. } = self;
        let keep = if head.status.as_u16() < 400 { config.keep_results } else { config.keep_dead_letters };
        let expires_ms = deps.clock.now_ms().saturating_add(to_millis(keep));
        let name = BodyName { namespace: namespace.clone(), id, part: BodyPart::Reply };
        let body = match self.store_needed_body(&name, body, config.max_reply.0, expires_ms).await {
            Ok(body) => body,
            Err(error) if error.code() == Code::TooLarge => StoredBody::TooLarge,
            Err(error) if matches!(error.code(), Code::Unavailable | Code::Overloaded) => {
                return AttemptOutcome::Unstored {
                    reason: format!("the reply of node {node} cannot be stored: {error}"),
                };
            }
            Err(error) => return AttemptOutcome::Failed { reason: error.to_string() },
        };

        let headers = limit_headers(store_headers(&head.headers));
        let status = head.status.as_u16();
        AttemptOutcome::Responded(StoredResponse { status, headers, body, is_event_error, node: node.to_owned() })
    }
}

/// Reads the report that the attempt's host sends as the response body.
async fn read_report(reply: Reply) -> AttemptEnd {
    let report = reply.response.into_body().collect(MAX_REPORT_BYTES).await;
    match report.ok().and_then(|bytes| AttemptReport::decode(&bytes)) {
        Some(AttemptReport::Ended(outcome)) => AttemptEnd::Ended(EndedAttempt { outcome, load: Some(reply.load) }),
        Some(AttemptReport::TakenOver(holder)) => AttemptEnd::TakenOver(holder),
        None => AttemptOutcome::Lost(Loss::Worker).into(),
    }
}

/// Keeps the leading headers that fit into a record.
pub(crate) fn limit_headers(mut headers: Vec<(String, Bytes)>) -> Vec<(String, Bytes)> {
    let mut bytes = 0;
    headers.retain(|(name, value)| {
        bytes += name.len() + value.len();
        bytes <= MAX_RESPONSE_HEADERS
    });
    headers
}

/// The request as the function sees it.
fn build_request(id: InvocationId, call: &CallRecord, stored: &StoredRequest, body: Body) -> Option<Request<Body>> {
    let mut headers: HeaderMap = restore_headers(&stored.headers);
    let id = HeaderValue::from_str(&id.to_string()).ok()?;
    headers.insert(INVOCATION, id.clone());
    headers.entry(CALL_ID).or_insert(id);
    headers.insert(ATTEMPT, HeaderValue::from(call.attempts));
    headers.insert(DEPTH, HeaderValue::from(call.depth + 1));
    // Over gRPC and NATS the header does not frame the body, so it can have any value.
    if headers.contains_key(CONTENT_LENGTH) {
        headers.insert(CONTENT_LENGTH, HeaderValue::from(stored.body.size()));
    }

    let mut request = Request::new(body);
    *request.method_mut() = stored.method.parse().ok()?;
    *request.uri_mut() = stored.uri.parse().ok()?;
    *request.headers_mut() = headers;
    Some(request)
}

/// The outcome of an attempt that got no response.
pub(crate) fn convert_error(error: &InvokeError) -> EndedAttempt {
    let reason = error.message().to_owned();
    let outcome = match (error.reached, error.origin, error.code) {
        // A retry would be refused too.
        (Reached::NotSent, _, Code::BadRequest | Code::TooLarge) => AttemptOutcome::Undeliverable { reason },
        (Reached::NotSent, ..) => AttemptOutcome::Refused { reason, retry_after: error.retry_after },
        (Reached::MaybeRan, Origin::Platform, Code::OutcomeUnknown) => AttemptOutcome::Lost(Loss::Worker),
        (Reached::MaybeRan, ..) => AttemptOutcome::Failed { reason },
    };
    EndedAttempt { outcome, load: error.load.as_deref().copied() }
}

fn unreadable_body(error: &StoreError) -> AttemptOutcome {
    let reason = format!("the body cannot be read: {error}");
    match error.code() {
        Code::NotFound | Code::TooLarge => AttemptOutcome::Undeliverable { reason },
        _ => AttemptOutcome::Refused { reason, retry_after: None },
    }
}
