//! The usual call: the request goes to a worker, and the client waits for the reply.

use http::{HeaderName, Method, Request};
use hyper::body::Body as _;
use onrush_filters::{RetryPolicy, ShareDecision};
use onrush_invoke::{Body, DeadlineExceeded, Invocation, InvokeError, Reached, Reply, WorkerTiming};
use onrush_seams::Entropy;
use tracing::Instrument;

use super::{
    CallReply, CallReplyBody, CallTime, FunctionCall, finish_reply, prepare_head, share_request, start_trace,
    stream_limit, take_permit,
};
use crate::{call_log::CallLogEntry, client_connection::ClientConnection, gateway::Gateway, request_body::RequestBody};

const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");

/// `early_share` is the decision of the filters, if they could make it without the body.
pub(super) async fn call_plainly(
    gateway: &Gateway,
    client: &ClientConnection,
    call: Box<FunctionCall<'_>>,
    time: CallTime,
    early_share: Option<ShareDecision>,
    log: &mut CallLogEntry,
) -> Result<CallReply, InvokeError> {
    let limit = stream_limit(gateway, call.target.streaming, time.deadline);
    let id = log.id();
    let FunctionCall { target, function_uri, mut parts, body, mut route, .. } = *call;
    let CallTime { max_timeout, timeout, deadline, call_deadline, .. } = time;
    let body_size = body.size_hint().exact();
    let check_refusals = || gateway.refusal_cache.check(&target.target, max_timeout, body_size);
    // A repeated refusal costs least before the body is read.
    let mut checked_demand = if route.is_none() { check_refusals()? } else { None };
    let body_limit = route.as_ref().and_then(|route| route.admitted.body_limit);
    prepare_head(&mut parts, function_uri, client, route.as_ref(), log)?;
    start_trace(gateway, &mut parts.headers, log);
    let RequestBody { body, upload } = RequestBody::read(body, gateway, body_limit, deadline).await?;
    let is_head = parts.method == Method::HEAD;
    let share =
        early_share.or_else(|| Some(route.as_ref()?.share(&share_request(&parts, &body, &target, max_timeout))));
    let (sharing, cache_bypass) = share.unwrap_or(ShareDecision::Disabled).into_options();
    let retry = route.as_ref().and_then(|route| route.filters.retry()).filter(|_| target.idempotent);
    // Routes that share replies or retry always ask, because that may succeed even in a flood.
    if route.is_some() && sharing.is_none() && retry.is_none() {
        checked_demand = check_refusals()?;
    }
    time.mark_request(&mut parts.headers);
    let request = Request::from_parts(parts, body);
    let span = tracing::debug_span!("call", invocation = %id, function = %target.target.function);
    let invocation =
        Invocation { id, target: target.target, deadline: call_deadline, attempt: 1, sharing, event: None, request };
    // Other connections read their requests first, so that calls run in a row while their code is in the processor's
    // cache. Under load this saves a tenth of a small call; a single call does not wait. Most shared calls run no code.
    if invocation.sharing.is_none() {
        tokio::task::yield_now().await;
    }
    log.set_reached(Reached::MaybeRan);
    let sent_at = log.now_if_timed();
    let outcome = match retry {
        None => deadline.bound(gateway.invoke.invoke(invocation).instrument(span)).await,
        Some(retry) => deadline.bound(Box::pin(invoke_with_retries(gateway, retry, invocation)).instrument(span)).await,
    };
    if let Some(sent_at) = sent_at {
        log.set_phases(time.admitted_at(), sent_at, worker_timing(&outcome));
    }
    upload.check_size()?;
    if let Ok(outcome) = &outcome {
        gateway.refusal_cache.record_outcome(checked_demand, outcome.as_ref().err());
    }
    let reply = time.check_outcome(outcome).map_err(|error| upload.explain_timeout(error, timeout))?;
    log.set_node(&reply.node);
    let permit = take_permit(&mut route);
    let (mut head, body) = finish_reply(gateway, id, reply, is_head, route).await?;
    head.headers.extend(cache_bypass.map(|reason| (CACHE_STATUS, reason)));
    Ok(CallReply { head, body: CallReplyBody::Http(body, limit), permit })
}

/// How long the call took on its worker, as far as that has reported it.
fn worker_timing(outcome: &Result<Result<Reply, InvokeError>, DeadlineExceeded>) -> WorkerTiming {
    match outcome {
        Ok(Ok(reply)) => reply.load.timing,
        Ok(Err(error)) => error.load.as_ref().map(|load| load.timing).unwrap_or_default(),
        Err(DeadlineExceeded) => WorkerTiming::default(),
    }
}

/// Calls an idempotent function until it succeeds or the policy ends the retries. A streamed request cannot be
/// repeated and is sent once.
async fn invoke_with_retries(gateway: &Gateway, retry: &RetryPolicy, first: Invocation) -> Result<Reply, InvokeError> {
    let Invocation { id, target, deadline, mut attempt, sharing, event, request } = first;
    let (parts, body) = request.into_parts();
    let Some(whole_body) = body.as_whole() else {
        let request = Request::from_parts(parts, body);
        return gateway.invoke.invoke(Invocation { id, target, deadline, attempt, sharing, event, request }).await;
    };
    let mut may_have_run = false;
    loop {
        let invocation = Invocation {
            id,
            target: target.clone(),
            deadline,
            attempt,
            sharing: sharing.clone(),
            event: event.clone(),
            request: Request::from_parts(parts.clone(), Body::whole(whole_body.clone())),
        };
        let outcome = gateway.invoke.invoke(invocation).await;
        let backoff = retry.next_backoff(attempt, &outcome, onrush_seams::OsEntropy.next_u64());
        may_have_run |= outcome.as_ref().map_or_else(|error| error.reached == Reached::MaybeRan, |_reply| true);
        let Some(backoff) = backoff.filter(|backoff| *backoff < deadline.remaining()) else {
            return outcome.map_err(|error| error.after_retries(may_have_run));
        };
        drop(outcome);
        tokio::time::sleep(backoff).await;
        attempt = attempt.saturating_add(1);
    }
}
