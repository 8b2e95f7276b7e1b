//! Requests with signed URLs: `/objects/STORE.NAMESPACE/KEY?until=SECONDS&sig=SIGNATURE`. The signature is the
//! permission, so they need no token. They call no function, so neither filters nor limits of routes apply.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use http::{Request, Response, header::ORIGIN, request::Parts};
use onrush_invoke::{Body, Deadline, InvokeError, Reached};
use onrush_kv::StoreError;
use onrush_server::IncomingBody;
use onrush_store_api::SignedObjects;
use onrush_types::Code;

use crate::{
    client_connection::ClientConnection,
    error::id_header,
    gateway::{Gateway, ServedFunctions},
    headers,
    reply_body::{ReplyBody, StreamLimit, track_response},
    request_body::RequestBody,
    stack::{failure_response, start_request},
};

/// How long a small upload may take, which is received before it is stored. For others, the minimum rate of request
/// bodies applies.
const SMALL_UPLOAD_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) async fn answer_signed_url(
    gateway: &Gateway,
    objects: &SignedObjects,
    client: &ClientConnection,
    parts: Parts,
    body: IncomingBody,
) -> Response<ReplyBody> {
    let (in_flight, mut log) = start_request(gateway, client, &parts);
    let origins = &gateway.config.object_origins;
    if let Some(preflight) = origins.answer_preflight(&parts) {
        return track_response(preflight.map(|()| ReplyBody::complete(Bytes::new())), in_flight, Some(log));
    }
    let origin = parts.headers.get(ORIGIN).cloned();
    let mut response = match serve_object(gateway, objects, parts, body).await {
        Ok(response) => {
            let mut response = response.map(|body| to_reply_body(gateway, body));
            response.headers_mut().insert(headers::INVOCATION, id_header(log.id()));
            if let ServedFunctions::Cluster(cluster) = &gateway.functions {
                response.headers_mut().insert(headers::NODE, cluster.node.clone());
            }
            response
        }
        Err(error) => failure_response(gateway, &error, &mut log),
    };
    origins.set_headers(origin.as_ref(), response.headers_mut());
    track_response(response, in_flight, Some(log))
}

async fn serve_object(
    gateway: &Gateway,
    objects: &SignedObjects,
    parts: Parts,
    body: IncomingBody,
) -> Result<Response<Body>, InvokeError> {
    // Before the body is read.
    let grant = objects.authorize(&parts.method, &parts.uri).map_err(convert_error)?;
    let deadline = Deadline::after(SMALL_UPLOAD_TIMEOUT);
    let received = RequestBody::read(body, gateway, grant.max_bytes(), deadline).await;
    let RequestBody { body, .. } = received.map_err(|error| match error.code {
        Code::DeadlineExceeded => {
            InvokeError::deadline(Reached::NotSent, format!("the upload took longer than {SMALL_UPLOAD_TIMEOUT:?}"))
        }
        _ => error,
    })?;
    objects.answer(&grant, Request::from_parts(parts, body)).await.map_err(convert_error)
}

/// The body of a response that no function has sent.
pub(crate) fn to_reply_body(gateway: &Gateway, body: Body) -> ReplyBody {
    match body.as_whole() {
        Some(bytes) => ReplyBody::complete(bytes),
        None => {
            let limit = StreamLimit::Idle(gateway.config.stream_idle_timeout);
            ReplyBody::stream(VecDeque::new(), body, limit, &gateway.tasks)
        }
    }
}

pub(crate) fn convert_error(error: StoreError) -> InvokeError {
    InvokeError::refused(error.code(), error.to_string())
}
