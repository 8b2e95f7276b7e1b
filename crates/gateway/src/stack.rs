//! The path of a request through the gateway:
//!
//! 1. health checks;
//! 2. a function by its name, an asynchronous call, a webhook, an object by its signed URL, or a route with its
//!    filters;
//! 3. the call, unless a static file answers;
//! 4. the response.
//!
//! Calls by a function's name pass no filters and do not pay for them. The order of the filters is in
//! `onrush-filters`.

mod function_host; // NAME.localhost

use bytes::Bytes;
use http::{
    HeaderValue, Request, Response, StatusCode, Uri,
    header::{CACHE_CONTROL, CONTENT_TYPE},
    request::Parts,
    uri::PathAndQuery,
};
use hyper::body::Body as _;
use onrush_filters::{AnswerBody, FilterRejection};
use onrush_invoke::{FunctionPath, InvokeError, Reached, box_future};
use onrush_route_table::{FunctionUri, NoRoute, RouteEntry, choose_route};
use onrush_seams::{Entropy, WallClock};
use onrush_server::IncomingBody;
use onrush_store_api::SignedObjects;
use onrush_types::{Code, InvocationId, Origin};
use tokio::time::Instant;

use crate::{
    async_function::{answer_async_function, is_async_path},
    authorization::{CheckedToken, challenge, check_call_by_name, check_permission, remove_token},
    call::{FunctionCall, call_function},
    call_log::CallLogEntry,
    client_connection::ClientConnection,
    error::{error_response, id_header},
    error_page::{ErrorFormat, read_own_page, use_own_error_page},
    gateway::{ClusterContext, Gateway, ServedFunctions},
    headers,
    hot_file::answer_hot_file,
    metrics::{InFlightRequest, count_refusal},
    reply_body::{ReplyBody, track_response},
    route_call::{MatchedRoute, answer_challenge},
    signed_url::answer_signed_url,
    target::{ResolvedTarget, parse_reference, resolve_target},
    webhook::{answer_webhook, find_webhook},
};

/// A function that is called by its name.
struct NamedFunction {
    target: ResolvedTarget,
    uri: FunctionUri,
    token: Option<CheckedToken>,
}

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
    let function = match &gateway.functions {
        ServedFunctions::Standalone(target) => {
            if let Some(objects) = find_signed_objects(gateway, &parts.uri) {
                return Box::pin(answer_signed_url(gateway, objects, client, parts, body)).await;
            }
            let path = parts.uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
            Ok(NamedFunction { target: target.clone(), uri: FunctionUri::new(path), token: None })
        }
        ServedFunctions::Cluster(cluster) => match parts.uri.path() {
            "/healthz" => return function_host::announce(gateway, health_response(cluster.health.live(), "ok")),
            "/readyz" => return health_response(gateway.check_readiness(cluster), "ready"),
            _ => match find_named_function(gateway, cluster, client, &mut parts) {
                Some(function) => function,
                None => return answer_other_path(gateway, cluster, client, parts, body).await,
            },
        },
    };
    let (in_flight, mut log) = start_request(gateway, client, &parts);
    let NamedFunction { target, uri, token } = match function {
        Ok(function) => function,
        Err(error) => {
            let mut response = failure_response(gateway, &error, &mut log);
            response.headers_mut().extend(challenge(&error, &parts.headers));
            return track_response(response, in_flight, Some(log));
        }
    };
    let call = Box::new(FunctionCall { target, function_uri: uri, parts, body, route: None, token });
    match call_function(gateway, client, call, &mut log).await {
        Ok(reply) => reply.into_response(gateway, in_flight, log),
        Err(error) => track_response(failure_response(gateway, &error, &mut log), in_flight, Some(log)),
    }
}

/// The objects, if this URL is signed for one of them.
fn find_signed_objects<'g>(gateway: &'g Gateway, uri: &Uri) -> Option<&'g SignedObjects> {
    gateway.objects.as_ref().filter(|_| SignedObjects::is_signed(uri))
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

/// Answers a request that is not a call by a function's name. Its steps are boxed, so that they do not enlarge the
/// future of all requests.
async fn answer_other_path(
    gateway: &Gateway,
    cluster: &ClusterContext,
    client: &ClientConnection,
    parts: Parts,
    body: IncomingBody,
) -> Response<ReplyBody> {
    if let Some(calls) = cluster.calls.as_ref().filter(|_| is_async_path(parts.uri.path())) {
        return Box::pin(answer_async_function(gateway, cluster, calls, client, parts, body)).await;
    }
    if let Some(response) = answer_challenge(cluster, &parts) {
        return response;
    }
    if let Some(webhook) = find_webhook(cluster, &parts) {
        return Box::pin(answer_webhook(gateway, cluster, &webhook, client, parts, body)).await;
    }
    if let Some(objects) = find_signed_objects(gateway, &parts.uri) {
        return Box::pin(answer_signed_url(gateway, objects, client, parts, body)).await;
    }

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
        Ok(reply) => reply.into_response(gateway, in_flight, log),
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
            route.set_status(response.status());
            return track_response(response, in_flight, Some(log));
        }
    };
    route.set_status(response.status());
    route.seal_response(response.headers_mut());
    if route.shares_replies() {
        route.count_sharing(cluster, response.headers());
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

/// Resolves a path such as `/function/NAME/...` in the local catalog; `None` for other paths.
fn find_named_function(
    gateway: &Gateway,
    cluster: &ClusterContext,
    client: &ClientConnection,
    parts: &mut Parts,
) -> Option<Result<NamedFunction, InvokeError>> {
    let Parts { uri, headers, .. } = parts;
    let path = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let Some(path) = FunctionPath::parse(path) else {
        return function_host::find_function(gateway, cluster, client, parts);
    };
    let mut resolve = || {
        let reference = parse_reference(&path.reference, &client.default_namespace)?;
        // First, so that unauthorized clients do not learn which functions exist.
        check_permission(cluster, headers, &reference.function.namespace)?;
        check_call_by_name(&gateway.config, cluster, &reference.function)?;
        let token = remove_token(cluster, headers);
        let target = resolve_target(&cluster.catalog.borrow(), &reference)?;
        let inner = path.inner().map_err(|error| InvokeError::refused(Code::BadRequest, error.to_string()))?;
        Ok(NamedFunction { target, uri: FunctionUri::without_prefix(uri.path(), inner), token })
    };
    Some(resolve())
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

/// The response to a health check; `healthy` is the status if it succeeds.
fn health_response(result: Result<(), String>, healthy: &'static str) -> Response<ReplyBody> {
    let (status, json) = match result {
        Ok(()) => (StatusCode::OK, serde_json::json!({ "status": healthy })),
        Err(reason) => {
            let json = serde_json::json!({ "status": format!("not {healthy}"), "why": reason });
            (StatusCode::SERVICE_UNAVAILABLE, json)
        }
    };
    let mut response = Response::new(ReplyBody::complete(Bytes::from(json.to_string())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
