//! Answers a request from the cache before a call is prepared for it.
//!
//! The headers that the gateway adds for a direct client follow from the URI, or are not part of any key. So the key is
//! made without them, and a hit needs neither them nor an invocation. Requests from trusted proxies and those with a
//! body take the path of all calls, on which the cache answers, too.

use std::time::Duration;

use http::Method;
use hyper::body::Body as _;
use onrush_filters::ShareDecision;
use onrush_invoke::{Body, InvokeError, Reached, Reply};

use super::{
    CallReply, CallReplyBody, CallTime, FunctionCall, finish_reply, share_request, start_trace, stream_limit,
    take_permit,
};
use crate::{call_log::CallLogEntry, client_connection::ClientConnection, gateway::Gateway, headers};

/// What the cache has for a request.
pub(super) enum EarlyLookup {
    /// A fresh reply.
    Hit(Reply),
    /// Nothing that can be served at once. The call goes on with this key; `None` if that needs the whole request.
    Miss(Option<ShareDecision>),
}

/// Looks for a fresh reply. Changes the request only as [`headers::rewrite_request`] and the filters would.
pub(super) fn look_up(
    gateway: &Gateway,
    client: &ClientConnection,
    call: &mut FunctionCall<'_>,
    timeout: Duration,
) -> Result<EarlyLookup, InvokeError> {
    let Some(route) = &call.route else { return Ok(EarlyLookup::Miss(None)) };
    if client.is_trusted || !call.body.is_end_stream() || !route.filters.shares_without_added_headers() {
        return Ok(EarlyLookup::Miss(None));
    }
    headers::address_direct_request(&mut call.parts, &call.function_uri, client)?;
    route.filters.remove_credentials(&mut call.parts.headers);
    let share = route.filters.share(&share_request(&call.parts, &Body::empty(), &call.target, timeout));
    let reply = match &share {
        ShareDecision::Share(sharing) => gateway.invoke.stored_reply(sharing, &call.parts),
        ShareDecision::Disabled | ShareDecision::Bypass(_) => None,
    };
    Ok(reply.map_or(EarlyLookup::Miss(Some(share)), EarlyLookup::Hit))
}

/// Completes a hit like the reply of a call.
pub(super) async fn answer_hit(
    gateway: &Gateway,
    mut call: Box<FunctionCall<'_>>,
    reply: Reply,
    time: CallTime,
    log: &mut CallLogEntry,
) -> Result<CallReply, InvokeError> {
    start_trace(gateway, &mut call.parts.headers, log);
    log.set_reached(Reached::MaybeRan);
    log.set_node(&reply.node);
    if let Some(sent_at) = log.now_if_timed() {
        log.set_phases(time.admitted_at(), sent_at, reply.load.timing);
    }
    let limit = stream_limit(gateway, call.target.streaming, time.deadline);
    let permit = take_permit(&mut call.route);
    let is_head = call.parts.method == Method::HEAD;
    let (head, body) = finish_reply(gateway, log.id(), reply, is_head, call.route.take()).await?;
    Ok(CallReply { head, body: CallReplyBody::Http(body, limit), permit })
}
