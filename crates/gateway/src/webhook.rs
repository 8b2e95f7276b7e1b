//! Webhooks: `POST /webhook/NAME[.NAMESPACE]`. The signature of the sender replaces a token.

use std::time::Duration;

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, header, request::Parts, uri::PathAndQuery,
};
use onrush_async_calls::{Event, Webhook, WebhookResponse, accepted_response};
use onrush_invoke::{Body, Deadline, InvokeError, Reached, headers::depth::header_depth};
use onrush_route_table::FunctionUri;
use onrush_server::IncomingBody;

use crate::{
    async_function::{status_path, to_refusal},
    call_log::CallLogEntry,
    client_connection::ClientConnection,
    gateway::{ClusterContext, Gateway},
    headers,
    reply_body::{ReplyBody, track_response},
    request_body::RequestBody,
    signed_url::to_reply_body,
    stack::{failure_response, start_request},
};

/// How long the body may take.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// Response header of the endpoint verification of Standard Webhooks.
const CHALLENGE_RESPONSE: HeaderName = HeaderName::from_static("webhook-challenge-response");

/// The webhook that a request is for. If there is none with this name, a route can have the path.
pub(crate) fn find_webhook(cluster: &ClusterContext, parts: &Parts) -> Option<Webhook> {
    let webhooks = cluster.webhooks.as_ref().filter(|_| parts.method == Method::POST)?;
    webhooks.find(parts.uri.path())
}

pub(crate) async fn answer_webhook(
    gateway: &Gateway,
    cluster: &ClusterContext,
    webhook: &Webhook,
    client: &ClientConnection,
    parts: Parts,
    body: IncomingBody,
) -> Response<ReplyBody> {
    let (in_flight, mut log) = start_request(gateway, client, &parts);
    let response = match receive(gateway, webhook, client, parts, body, &mut log).await {
        Ok(response) => {
            let mut response = response.map(|body| to_reply_body(gateway, body));
            response.headers_mut().insert(headers::NODE, cluster.node.clone());
            response
        }
        Err(error) => failure_response(gateway, &error, &mut log),
    };
    track_response(response, in_flight, Some(log))
}

async fn receive(
    gateway: &Gateway,
    webhook: &Webhook,
    client: &ClientConnection,
    mut parts: Parts,
    body: IncomingBody,
    log: &mut CallLogEntry,
) -> Result<Response<Body>, InvokeError> {
    log.set_function(webhook.function());
    let query = parts.uri.query().map(str::to_owned);
    // A destination of another call can be this webhook.
    let depth = header_depth(&parts.headers);
    let uri = FunctionUri::new(PathAndQuery::from_static("/"));
    headers::rewrite_request(&mut parts, uri, client, log.client_address())?;
    let body = read_body(gateway, &parts.headers, body, webhook.max_body()).await;
    let body = body.inspect_err(|error| webhook.report_refusal(error.message()))?;

    let event = Event { depth, query, headers: parts.headers, body, ..Event::default() };
    Ok(to_response(webhook.receive(log.id(), event).await.map_err(to_refusal)?))
}

async fn read_body(
    gateway: &Gateway,
    headers: &HeaderMap,
    body: IncomingBody,
    limit: usize,
) -> Result<Bytes, InvokeError> {
    let deadline = Deadline::after(BODY_TIMEOUT);
    let RequestBody { body, .. } =
        RequestBody::read(body, gateway, Some(limit as u64), deadline).await?.verified(headers)?;
    // The signature is that of the whole body.
    let body = deadline.bound(body.collect(limit)).await.map_err(|_| {
        InvokeError::deadline(Reached::NotSent, format!("the body was not complete within {BODY_TIMEOUT:?}"))
    })?;
    body.map_err(|error| InvokeError::refused(error.code, error.message))
}

fn to_response(answer: WebhookResponse) -> Response<Body> {
    match answer {
        WebhookResponse::Accepted(id) => accepted_response(id, &status_path(id)),
        WebhookResponse::Acknowledged(id) => {
            let mut response = accepted_response(id, &status_path(id)).map(|_| Body::empty());
            *response.status_mut() = StatusCode::OK;
            response.headers_mut().remove(header::CONTENT_TYPE);
            response
        }
        WebhookResponse::SlackChallenge(text) => {
            let mut response = Response::new(Body::whole(text));
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
            response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
            response
        }
        WebhookResponse::StandardChallenge(text) => {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NO_CONTENT;
            response
                .headers_mut()
                .extend(HeaderValue::from_bytes(text.as_bytes()).ok().map(|value| (CHALLENGE_RESPONSE, value)));
            response
        }
    }
}
