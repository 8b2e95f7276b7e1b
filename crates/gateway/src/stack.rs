//! The path of a request through the gateway:
//!
//! 1. its [`RequestKind`];
//! 2. on a route, the filters;
//! 3. for a function, its `CallKind`, and the call;
//! 4. the response.
//!
//! Calls by a function's name pass no filters and do not pay for them. The order of the filters is in
//! `onrush-filters`.

mod function_host; // NAME.localhost
mod request_kind; // what a request is for

use http::{Request, Response, StatusCode, request::Parts};
use hyper::body::Body as _;
use onrush_filters::{AnswerBody, FilterRejection};
use onrush_invoke::{InvokeError, Reached, box_future};
use onrush_route_table::{NoRoute, RouteEntry, choose_route};
use onrush_seams::{Entropy, WallClock};
use onrush_server::IncomingBody;
use onrush_types::{Code, InvocationId, Origin};
use tokio::time::Instant;

pub(crate) use self::request_kind::{NamedFunction, RequestKind};
use crate::{
    async_function::answer_async_function,
    authorization::challenge,
    call::{FunctionCall, call_function},
    call_log::CallLogEntry,
    client_connection::ClientConnection,
    error::{error_response, id_header},
    error_page::{ErrorFormat, read_own_page, use_own_error_page},
    gateway::{ClusterContext, Gateway, ServedFunctions},
    headers,
    hot_file::answer_hot_file,
    metrics::{InFlightRequest, count_refusal},
    picture::answer_picture_url,
    reply_body::{ReplyBody, track_response},
    route_call::MatchedRoute,
    signed_url::answer_signed_url,
    webhook::answer_webhook,
};

pub(crate) async fn answer_request(
    gateway: &Gateway,
    client: &ClientConnection,
    request: Request<IncomingBody>,
) -> Response<ReplyBody> {
    let (mut parts, body) = request.into_parts();
    if !body.is_end_stream()
        && let Some(error) = headers::unknown_transfer_coding(&parts.headers)
    {
        return refuse_transfer_coding(gateway, client, &parts, &error);
    }
    // The rarer kinds are boxed, so that they do not enlarge the future of all requests.
    match RequestKind::choose(gateway, client, &mut parts) {
        RequestKind::Answered(response) => response,
        RequestKind::Named(function) => answer_by_name(gateway, client, function, parts, body).await,
        RequestKind::AsyncCall(cluster, calls) => {
            Box::pin(answer_async_function(gateway, cluster, calls, client, parts, body)).await
        }
        RequestKind::Webhook(cluster, webhook) => {
            Box::pin(answer_webhook(gateway, cluster, &webhook, client, parts, body)).await
        }
        RequestKind::SignedObject(objects) => Box::pin(answer_signed_url(gateway, objects, client, parts, body)).await,
        RequestKind::Picture(cluster, service) => {
            Box::pin(answer_picture_url(gateway, cluster, service, client, Request::from_parts(parts, body))).await
        }
        RequestKind::Route(cluster) => find_route_and_answer(gateway, cluster, client, parts, body).await,
    }
}

pub(crate) async fn answer_by_name(
    gateway: &Gateway,
    client: &ClientConnection,
    function: Result<NamedFunction, InvokeError>,
    parts: Parts,
    body: IncomingBody,
) -> Response<ReplyBody> {
    let (in_flight, mut log) = start_request(gateway, client, &parts);
    let NamedFunction { target, uri, token } = match function {
        Ok(function) => function,
        Err(error) => {
            let mut response = failure_response(gateway, &error, &mut log);
            response.headers_mut().extend(challenge(&error, &parts.headers));
            return track_response(response, in_flight, Some(log));
        }
    };
    let call = FunctionCall::new(target, uri, parts, body, None, token);
    match call_function(gateway, client, call, &mut log).await {
        Ok(reply) => reply.into_response(gateway, in_flight, log),
        Err(error) => track_response(failure_response(gateway, &error, &mut log), in_flight, Some(log)),
    }
}

/// The response to a body that cannot be decoded: 501 (RFC 9112, section 6.1).
fn refuse_transfer_coding(
    gateway: &Gateway,
    client: &ClientConnection,
    parts: &Parts,
    error: &InvokeError,
) -> Response<ReplyBody> {
    let (in_flight, mut log) = start_request(gateway, client, parts);
    let mut response = failure_response(gateway, error, &mut log);
    *response.status_mut() = StatusCode::NOT_IMPLEMENTED;
    track_response(response, in_flight, Some(log))
}

async fn find_route_and_answer(
    gateway: &Gateway,
    cluster: &ClusterContext,
    client: &ClientConnection,
    parts: Parts,
    body: IncomingBody,
) -> Response<ReplyBody> {
    let table = cluster.routes.current_table().await;
    let choice = choose_route(&table, &parts);
    if let Ok(route) = &choice
        && let Some(response) = answer_hot_file(gateway, cluster, client, route, &parts)
    {
        // Files are written in a row, like stored replies.
        gateway.ready_replies.yield_in_turn().await;
        return response;
    }
    let route = choice.map(|choice| MatchedRoute::new(&table, choice, &parts));
    drop(table);
    box_future(|| answer_by_route(gateway, cluster, client, route, parts, body)).await
}

async fn answer_by_route(
    gateway: &Gateway,
    cluster: &ClusterContext,
    client: &ClientConnection,
    route: Result<MatchedRoute, NoRoute>,
    parts: Parts,
    body: IncomingBody,
) -> Response<ReplyBody> {
    let (in_flight, mut log) = start_request(gateway, client, &parts);
    log.error_format = log.error_format.for_route();
    let mut route = match route {
        Ok(route) => route,
        Err(no_route) => {
            let mut response = failure_response(gateway, &no_route.error, &mut log);
            no_route.complete_response(&mut response);
            return track_response(response, in_flight, Some(log));
        }
    };
    let result = route.call(gateway, cluster, client, parts, body, &mut log).await;
    let mut response = match result {
        Ok(reply) => {
            if route.shares_replies() {
                route.count_sharing(cluster, reply.headers(), &mut log);
            }
            reply.into_response(gateway, in_flight, log)
        }
        Err(FilterRejection::Refused { error, header, by }) => {
            if let Some(filter) = by {
                count_refusal(filter);
            }
            let mut response = route_failure_response(gateway, cluster, route.entry(), error, &mut log).await;
            if let Some((name, value)) = header.map(|header| *header) {
                response.headers_mut().insert(name, value);
            }
            track_response(response, in_flight, Some(log))
        }
        Err(FilterRejection::Answered(response)) => {
            let mut response = Box::pin(add_filter_body(gateway, cluster, route.entry(), *response)).await;
            response.headers_mut().insert(headers::INVOCATION, id_header(log.id()));
            response.headers_mut().insert(headers::NODE, cluster.node.clone());
            return track_response(response, in_flight, Some(log));
        }
    };
    route.seal_response(response.headers_mut());
    if route.shares_replies() {
        // A stored reply is ready at once. Written in a row with others, it shares the wake-up of its reader, and the
        // kernel's code stays in the processor's cache. Under load this saves another tenth.
        gateway.ready_replies.yield_in_turn().await;
    }
    response
}

/// Completes the response of a filter, with the site's own page if the filter names one.
async fn add_filter_body(
    gateway: &Gateway,
    cluster: &ClusterContext,
    route: &RouteEntry,
    mut response: Response<()>,
) -> Response<ReplyBody> {
    let body = response.extensions_mut().remove::<AnswerBody>().unwrap_or_default();
    let page = match &body.page {
        Some(path) => read_own_page(gateway, cluster, route, &[path]).await,
        None => None,
    };
    let content = page.map(|page| body.fill(&page)).unwrap_or(body.content);
    response.map(|()| ReplyBody::complete(content))
}

/// The response to an error on a route, whose clients may be untrusted.
async fn route_failure_response(
    gateway: &Gateway,
    cluster: &ClusterContext,
    route: &RouteEntry,
    mut error: InvokeError,
    log: &mut CallLogEntry,
) -> Response<ReplyBody> {
    let is_public =
        cluster.authenticator.is_some() && route.filters.as_ref().is_ok_and(|filters| filters.replaces_cluster_auth());
    if is_public && error.code == Code::FunctionFailed && error.origin == Origin::Function {
        log.log_hidden_reason(&error);
        error = InvokeError::function(error.code, "the function failed; its log or the gateway's has the reason");
    }
    let mut response = failure_response(gateway, &error, log);
    if log.error_format == ErrorFormat::Page {
        Box::pin(use_own_error_page(gateway, cluster, route, &mut response)).await;
    }
    response
}

/// Starts the metrics and the log entry of a request.
pub(crate) fn start_request(
    gateway: &Gateway,
    client: &ClientConnection,
    parts: &Parts,
) -> (InFlightRequest, Box<CallLogEntry>) {
    let started = Instant::now();
    let id = new_invocation_id();
    let log = CallLogEntry::start(&gateway.config, client, id, started, parts);
    (InFlightRequest::start(&client.recorders, started), log)
}

/// Logs an error and creates its response.
pub(crate) fn failure_response(gateway: &Gateway, error: &InvokeError, log: &mut CallLogEntry) -> Response<ReplyBody> {
    log.record_error(error);
    let mut response = error_response(error, log.id(), gateway.mode());
    log.error_format.apply(&mut response, error, log.id());
    // If the function may have run, this is not known to be the node that failed.
    if let (ServedFunctions::Cluster(cluster), Reached::NotSent) = (&gateway.functions, error.reached) {
        response.headers_mut().insert(headers::NODE, cluster.node.clone());
    }
    response
}

/// Creates a UUID of version 7. `uuid` itself would ask the operating system for random numbers each time, which is
/// noticeable on the hot path.
fn new_invocation_id() -> InvocationId {
    let mut random = [0; 10];
    random[..8].copy_from_slice(&onrush_seams::OsEntropy.next_u64().to_le_bytes());
    random[8..].copy_from_slice(&onrush_seams::OsEntropy.next_u64().to_le_bytes()[..2]);
    let now = onrush_seams::SystemClock.now_ms();
    InvocationId(uuid::Builder::from_unix_timestamp_millis(now, &random).into_uuid())
}
