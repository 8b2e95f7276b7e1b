//! Calls a function, from its request to the head of the reply.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header::CONTENT_LENGTH, request::Parts};
use onrush_filters::{Admitted, ConcurrencyPermit, FilterStack, ReplyContext, ShareDecision, ShareRequest};
use onrush_invoke::{
    Body, BodyError, Deadline, InvokeError, Reply, TraceContext,
    headers::depth::{DEPTH, next_depth},
};
use onrush_route_table::{FunctionUri, RouteEntry};
use onrush_seams::Entropy;
use onrush_server::IncomingBody;
use onrush_types::{Code, InvocationId};

pub(crate) use self::files::file_request;
use self::{
    call_time::CallTime,
    credentials::ConnectionCredentials,
    early_reply::answer_early,
    hold::{HeldClient, call_and_hold},
    kind::CallKind,
    plain::call_plainly,
    socket_origin::check_socket_origin,
    upgrade::{UpgradedConnection, call_with_upgrade},
};
use crate::{
    authorization::CheckedToken,
    call_log::CallLogEntry,
    client_connection::ClientConnection,
    error::id_header,
    gateway::Gateway,
    headers,
    metrics::InFlightRequest,
    refusal_shaper::RefusedCall,
    reply_body::{BufferedBody, ReplyBody, StreamLimit, buffer_available, track_response},
    target::ResolvedTarget,
    upgrade_offer::UpgradeOffer,
};

mod async_request; // answers before the call has ended
mod call_time; // the timeout of a call
mod credentials; // ends lasting connections with their tokens
mod early_reply; // answers with a stored or shared reply, without a call
mod files; // answers with a static file, without a call
pub(crate) mod hold; // clients that a function hands to the gateway
mod kind; // chooses among these
mod plain; // the client waits for the reply of a worker
mod socket_origin; // keeps pages of other sites from using a client's cookies
mod upgrade; // WebSockets and other protocols after an upgrade

/// A request for a function. Passed in a box, because each asynchronous function would keep a copy.
pub(crate) struct FunctionCall<'a> {
    pub(crate) target: ResolvedTarget,
    pub(crate) function_uri: FunctionUri,
    pub(crate) parts: Parts,
    pub(crate) body: IncomingBody,
    pub(crate) upgrade: Option<UpgradeOffer>,
    /// `None` for a call by the function's name.
    pub(crate) route: Option<RouteContext<'a>>,
    /// `None` unless the call needs a token of the cluster.
    pub(crate) token: Option<CheckedToken>,
}

impl<'a> FunctionCall<'a> {
    pub(crate) fn new(
        target: ResolvedTarget,
        function_uri: FunctionUri,
        parts: Parts,
        body: IncomingBody,
        route: Option<RouteContext<'a>>,
        token: Option<CheckedToken>,
    ) -> Box<Self> {
        let upgrade = UpgradeOffer::read(&parts.headers);
        Box::new(Self { target, function_uri, parts, body, upgrade, route, token })
    }

    fn wants_websocket(&self) -> bool {
        self.upgrade.as_ref().is_some_and(UpgradeOffer::is_websocket)
    }
}

/// The route of a call, with its filters.
pub(crate) struct RouteContext<'a> {
    pub(crate) entry: &'a RouteEntry,
    pub(crate) filters: &'a FilterStack,
    pub(crate) reply_context: &'a mut ReplyContext,
    pub(crate) admitted: Admitted<'a>,
}

impl RouteContext<'_> {
    /// Whether and how the request may share a reply with identical ones.
    fn share(&self, request: &ShareRequest<'_>) -> ShareDecision {
        let mut decision = self.filters.share(request);
        self.filters.offer_compression(self.reply_context, &mut decision);
        decision
    }
}

/// The reply to a call.
pub(crate) struct CallReply {
    head: http::response::Parts,
    body: CallReplyBody,
    permit: Option<ConcurrencyPermit>,
}

enum CallReplyBody {
    Http(BufferedBody, StreamLimit),
    /// The function has accepted an upgrade of the connection.
    Upgraded(UpgradedConnection),
    /// The gateway holds the client, and the call has ended.
    Held(Box<HeldClient>),
}

impl CallReply {
    pub(crate) const fn headers(&self) -> &http::HeaderMap {
        &self.head.headers
    }

    pub(crate) fn into_response(
        self,
        gateway: &Gateway,
        mut in_flight: InFlightRequest,
        mut log: Box<CallLogEntry>,
    ) -> Response<ReplyBody> {
        let body = match self.body {
            CallReplyBody::Http(BufferedBody::Complete(bytes), _) => ReplyBody::complete(bytes),
            CallReplyBody::Http(BufferedBody::Partial { frames, rest }, limit) => {
                ReplyBody::stream(frames, rest, limit, &gateway.tasks)
            }
            CallReplyBody::Held(client) => return client.into_response(gateway, self.head, in_flight, log),
            CallReplyBody::Upgraded(connection) => {
                let mut head = self.head;
                log.finish_head(head.status, &mut head.headers);
                gateway.tasks.spawn(connection.relay_bytes(gateway.drain.clone(), self.permit, log));
                let response = Response::from_parts(head, ReplyBody::complete(Bytes::new()));
                return track_response(response, in_flight, None);
            }
        };
        in_flight.permit = self.permit;
        track_response(Response::from_parts(self.head, body), in_flight, Some(log))
    }
}

/// Calls the function. The [`RefusalShaper`](crate::refusal_shaper::RefusalShaper) may delay a refusal.
pub(crate) async fn call_function(
    gateway: &Gateway,
    client: &ClientConnection,
    call: Box<FunctionCall<'_>>,
    log: &mut CallLogEntry,
) -> Result<CallReply, InvokeError> {
    log.set_function(&call.target.target.function);
    log.set_version(call.target.target.version);
    let time = CallTime::start(&call, gateway.mode())?;
    check_socket_origin(client, &call, log)?;
    let credentials = ConnectionCredentials::of_call(&call);
    let mut result = if call.target.with_channels.is_some() {
        onrush_invoke::box_future(|| call_and_hold(gateway, client, call, time, log)).await
    } else {
        process_call(gateway, client, call, time, log).await
    };
    if let (Ok(reply), Some(credentials)) = (&mut result, credentials) {
        credentials.limit_connection(gateway, reply);
    }
    if let Err(error) = &result {
        log.set_reached(error.reached);
        if let Some(function) = log.function() {
            let refused = RefusedCall {
                namespace: &function.namespace,
                client_address: log.client_address(),
                deadline: time.deadline,
                connection_permits: &client.delayed_refusals,
            };
            gateway.refusal_shaper.wait_until_due(error, &refused, &gateway.drain).await;
        }
    }
    result
}

/// Turns the head of a client's request into the head that the function gets.
fn prepare_head(
    parts: &mut Parts,
    function_uri: FunctionUri,
    client: &ClientConnection,
    route: Option<&RouteContext<'_>>,
    log: &CallLogEntry,
) -> Result<(), InvokeError> {
    // Not on routes, where any client could claim a depth that suppresses the events of the call.
    let depth = if route.is_none() { next_depth(&parts.headers)? } else { None };
    headers::rewrite_request(parts, function_uri, client, log.client_address())?;
    if let Some(depth) = depth {
        parts.headers.insert(DEPTH, depth);
    }
    if let Some(route) = route {
        route.filters.shape(parts);
    }
    Ok(())
}

/// Answers a call of any kind.
async fn process_call(
    gateway: &Gateway,
    client: &ClientConnection,
    mut call: Box<FunctionCall<'_>>,
    time: CallTime,
    log: &mut CallLogEntry,
) -> Result<CallReply, InvokeError> {
    match CallKind::choose(gateway, client, &mut call, time, log).await? {
        CallKind::Ready(reply, limit) => answer_early(gateway, call, reply, limit, log).await,
        CallKind::Upgrade(upgrade) => Box::pin(call_with_upgrade(gateway, client, call, time, upgrade, log)).await,
        CallKind::Async(request) => Box::pin(request.answer(gateway, client, call, time, log)).await,
        CallKind::Plain(share) => call_plainly(gateway, client, call, time, share, log).await,
    }
}

fn share_request<'r>(
    parts: &'r Parts,
    body: &'r Body,
    target: &'r ResolvedTarget,
    timeout: Duration,
) -> ShareRequest<'r> {
    let ResolvedTarget { target, digest, idempotent, .. } = target;
    ShareRequest { parts, body, target, digest, idempotent: *idempotent, timeout }
}

/// Begins or continues a trace, if the gateway has any.
fn start_trace(gateway: &Gateway, headers: &mut HeaderMap, log: &mut CallLogEntry) {
    if let Some(one_in) = gateway.trace_one_in {
        log.set_trace(TraceContext::start(headers, one_in, || onrush_seams::OsEntropy.next_u64()));
    }
}

/// Moves the permit of `concurrency-limit` to the reply, where it is held until the last byte.
fn take_permit(route: &mut Option<RouteContext<'_>>) -> Option<ConcurrencyPermit> {
    route.as_mut().and_then(|route| route.admitted.permit.take())
}

/// The time limit of a reply's body.
fn stream_limit(gateway: &Gateway, streaming: bool, deadline: Deadline) -> StreamLimit {
    if streaming {
        StreamLimit::Idle(gateway.config.stream_idle_timeout)
    } else {
        StreamLimit::Deadline(deadline.instant())
    }
}

/// Applies the route's filters to a reply, and checks and completes its head.
async fn finish_reply(
    gateway: &Gateway,
    id: InvocationId,
    mut reply: Reply,
    is_head: bool,
    route: Option<RouteContext<'_>>,
) -> Result<(http::response::Parts, BufferedBody), InvokeError> {
    headers::remove_reply_headers(reply.response.headers_mut());
    let response = match route {
        Some(RouteContext { filters, reply_context, .. }) if filters.changes_replies() => {
            Box::pin(filters.answer(reply_context, reply.response)).await
        }
        _ => reply.response,
    };
    let (mut head, body) = Response::into_parts(response);
    let body = buffer_available(body, gateway.config.whole_body_bytes).await.map_err(to_invoke_error)?;
    check_reply_head(&head, &body, is_head)?;
    add_platform_headers(&mut head, id, &reply.node);
    Ok((head, body))
}

/// Adds the invocation's id and the node that ran it.
fn add_platform_headers(head: &mut http::response::Parts, id: InvocationId, node: &str) {
    head.headers.insert(headers::INVOCATION, id_header(id));
    if let Ok(node) = HeaderValue::from_str(node) {
        head.headers.insert(headers::NODE, node);
    }
    // The function's HTTP version does not apply to the client's connection.
    head.version = http::Version::HTTP_11;
    head.extensions.clear();
}

/// Refuses heads that would break the client's connection.
fn check_reply_head(head: &http::response::Parts, body: &BufferedBody, is_head: bool) -> Result<(), InvokeError> {
    let invalid = |message: String| Err(InvokeError::function(Code::FunctionFailed, message));
    if head.status.is_informational() {
        return invalid(format!("the function answered {}, which is not a final status", head.status.as_u16()));
    }
    let has_no_body = is_head || matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    if let (Some(declared), BufferedBody::Complete(bytes), false) =
        (head.headers.get(CONTENT_LENGTH), body, has_no_body)
        && declared.as_bytes() != bytes.len().format_into(&mut std::fmt::NumBuffer::new()).as_bytes()
    {
        let declared = String::from_utf8_lossy(declared.as_bytes());
        return invalid(format!("the function declared content-length {declared} and sent {} bytes", bytes.len()));
    }
    Ok(())
}

fn to_invoke_error(error: BodyError) -> InvokeError {
    match error.code {
        Code::FunctionFailed => InvokeError::function(error.code, error.message),
        _ => error.into(),
    }
}
