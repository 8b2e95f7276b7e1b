//! Answers a request from the cache, or with the reply to an identical one, before a call is prepared for it.
//!
//! The headers that the gateway adds for a direct client follow from the URI, or are not part of any key. So the key is
//! made without them, and a hit needs neither them nor an invocation. Requests from trusted proxies and those with a
//! body take the path of all calls, on which the cache answers, too.

use http::Method;
use hyper::body::Body as _;
use onrush_filters::ShareDecision;
use onrush_invoke::{Body, InvokeError, Reached, Reply};

use super::{CallReply, CallReplyBody, CallTime, FunctionCall, finish_reply, share_request, start_trace, take_permit};
use crate::{
    call_log::CallLogEntry, client_connection::ClientConnection, gateway::Gateway, headers, reply_body::StreamLimit,
};

/// What the cache has for a request.
pub(super) enum EarlyLookup {
    /// A fresh reply, or that of an execution which the request has waited for.
    Found(Reply),
    /// No such reply. The call goes on with this key; `None` if that needs the whole request.
    Miss(Option<ShareDecision>),
}

/// Looks for a fresh reply, or waits for a running execution. Changes the request's head only as
/// [`headers::rewrite_request`] and the filters would.
pub(super) async fn look_up(
    gateway: &Gateway,
    client: &ClientConnection,
    call: &mut FunctionCall<'_>,
    time: CallTime,
    log: &mut CallLogEntry,
) -> Result<EarlyLookup, InvokeError> {
    let Some(route) = &call.route else { return Ok(EarlyLookup::Miss(None)) };
    if client.is_trusted || !call.body.is_end_stream() || !route.filters.shares_without_added_headers() {
        return Ok(EarlyLookup::Miss(None));
    }
    headers::address_direct_request(&mut call.parts, &call.function_uri, client)?;
    route.filters.remove_credentials(&mut call.parts.headers);
    let share = route.share(&share_request(&call.parts, &Body::empty(), &call.target, time.max_timeout));
    let ShareDecision::Share(sharing) = &share else { return Ok(EarlyLookup::Miss(Some(share))) };
    let sent_at = log.now_if_timed();
    let mut reply = gateway.invoke.stored_reply(sharing, &call.parts);
    if reply.is_none()
        && let Some(execution) = gateway.invoke.join_execution(sharing, &mut call.parts, time.deadline)
    {
        log.set_reached(Reached::MaybeRan);
        reply = execution.await;
    }
    let Some(reply) = reply else { return Ok(EarlyLookup::Miss(Some(share))) };
    if let Some(sent_at) = sent_at {
        log.set_phases(time.admitted_at(), sent_at, reply.load.timing);
    }
    Ok(EarlyLookup::Found(reply))
}

/// Completes the reply like that of a call.
pub(super) async fn answer_early(
    gateway: &Gateway,
    mut call: Box<FunctionCall<'_>>,
    reply: Reply,
    limit: StreamLimit,
    log: &mut CallLogEntry,
) -> Result<CallReply, InvokeError> {
    start_trace(gateway, &mut call.parts.headers, log);
    log.set_reached(Reached::MaybeRan);
    log.set_node(&reply.node);
    let permit = take_permit(&mut call.route);
    let is_head = call.parts.method == Method::HEAD;
    let (head, body) = finish_reply(gateway, log.id(), reply, is_head, call.route.take()).await?;
    Ok(CallReply { head, body: CallReplyBody::Http(body, limit), permit })
}
