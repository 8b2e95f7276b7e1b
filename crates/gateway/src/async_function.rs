//! `/async-function/`: asynchronous calls by the name of a function, and by their id what became of them.

use std::time::Duration;

use http::{Method, Request, Response, request::Parts, uri::PathAndQuery};
use onrush_async_calls::{
    CallQueue, NewCall, accepted_response,
    record::{CallEnd, StoredCall},
};
use onrush_invoke::{Body, Deadline, FunctionPath, InvokeError};
use onrush_kv::StoreError;
use onrush_route_table::FunctionUri;
use onrush_server::IncomingBody;
use onrush_types::{Code, CodedError, InvocationId, Permission};

use crate::{
    authorization::{authenticate, challenge, check_call_by_name, check_permission, remove_token},
    call_log::CallLogEntry,
    caller::read_call_options,
    client_connection::ClientConnection,
    gateway::{ClusterContext, Gateway},
    headers,
    reply_body::{ReplyBody, track_response},
    request_body::RequestBody,
    signed_url::to_reply_body,
    stack::{failure_response, start_request},
    target::parse_reference,
    upgrade_offer::{UpgradeOffer, refuse_other_protocols},
};

const PREFIX: &str = "/async-function/";

/// How long a small body may take. For others, the minimum rate of request bodies applies.
const BODY_TIMEOUT: Duration = Duration::from_mins(5);

/// Whether a path is served here.
pub(crate) fn is_async_path(path: &str) -> bool {
    path.starts_with(PREFIX)
}

/// The path that tells what became of a call.
pub(crate) fn status_path(id: InvocationId) -> String {
    format!("{PREFIX}{id}")
}

pub(crate) async fn answer_async_function(
    gateway: &Gateway,
    cluster: &ClusterContext,
    calls: &CallQueue,
    client: &ClientConnection,
    mut parts: Parts,
    body: IncomingBody,
) -> Response<ReplyBody> {
    let (in_flight, mut log) = start_request(gateway, client, &parts);
    let answered = match parts.method {
        Method::GET | Method::HEAD => find_call(cluster, calls, &parts).await,
        Method::DELETE => cancel_call(cluster, calls, &parts).await,
        _ => accept_call(gateway, cluster, calls, client, &mut parts, body, &mut log).await,
    };
    let response = match answered {
        Ok(response) => {
            let mut response = response.map(|body| to_reply_body(gateway, body));
            if !response.headers().contains_key(headers::NODE) {
                response.headers_mut().insert(headers::NODE, cluster.node.clone());
            }
            response
        }
        Err(error) => {
            let mut response = failure_response(gateway, &error, &mut log);
            response.headers_mut().extend(challenge(&error, &parts.headers));
            response
        }
    };
    track_response(response, in_flight, Some(log))
}

async fn accept_call(
    gateway: &Gateway,
    cluster: &ClusterContext,
    calls: &CallQueue,
    client: &ClientConnection,
    parts: &mut Parts,
    body: IncomingBody,
    log: &mut CallLogEntry,
) -> Result<Response<Body>, InvokeError> {
    // The rest of the path has the form of a synchronous call.
    let path = parts.uri.path_and_query().map_or("/", PathAndQuery::as_str).replacen("/async-", "/", 1);
    let invalid = || InvokeError::refused(Code::BadRequest, "expected /async-function/NAME[.NAMESPACE][@QUALIFIER]");
    let path = FunctionPath::parse(&path).ok_or_else(invalid)?;
    let function = parse_reference(&path.reference, &client.default_namespace)?;
    check_permission(cluster, &parts.headers, &function.function.namespace)?;
    check_call_by_name(&gateway.config, cluster, &function.function)?;
    let token = remove_token(cluster, &mut parts.headers);
    log.set_function(&function.function);
    let inner = path.inner().map_err(|error| InvokeError::refused(Code::BadRequest, error.to_string()))?;
    let uri = FunctionUri::without_prefix(&parts.uri.path().replacen("/async-", "/", 1), inner);
    let options = read_call_options(cluster, token.as_ref(), None, &parts.headers)?;
    refuse_other_protocols(&parts.method, UpgradeOffer::read(&parts.headers).as_ref())?;
    headers::rewrite_request(parts, uri, client, log.client_address())?;
    let RequestBody { body, upload } =
        RequestBody::read(body, gateway, None, Deadline::after(BODY_TIMEOUT)).await?.verified(&parts.headers)?;
    let mut request = Request::new(body);
    *request.method_mut() = parts.method.clone();
    *request.uri_mut() = parts.uri.clone();
    *request.headers_mut() = std::mem::take(&mut parts.headers);
    let accepted = calls.accept(NewCall { id: log.id(), function, request, event: None, options }).await;
    upload.check_size()?;
    let id = accepted.map_err(to_refusal)?;
    Ok(accepted_response(id, &status_path(id)))
}

async fn find_call(cluster: &ClusterContext, calls: &CallQueue, parts: &Parts) -> Result<Response<Body>, InvokeError> {
    let (id, call) = find_permitted(cluster, calls, parts).await?;
    Ok(calls.respond(id, &call).await)
}

async fn cancel_call(
    cluster: &ClusterContext,
    calls: &CallQueue,
    parts: &Parts,
) -> Result<Response<Body>, InvokeError> {
    let (id, _) = find_permitted(cluster, calls, parts).await?;
    let call = calls.cancel(id).await.map_err(convert_error)?.ok_or_else(|| unknown_call(id))?;
    if call.ended().is_some_and(|ended| ended.end != CallEnd::Cancelled) {
        return Err(InvokeError::refused(Code::Conflict, format!("the call {id} has ended already")));
    }
    Ok(accepted_response(id, &status_path(id)))
}

/// The call in a path, if the client may call functions in its namespace. Others do not learn whether it exists.
async fn find_permitted(
    cluster: &ClusterContext,
    calls: &CallQueue,
    parts: &Parts,
) -> Result<(InvocationId, StoredCall), InvokeError> {
    let principal = authenticate(cluster, &parts.headers)?;
    let id = parts.uri.path().strip_prefix(PREFIX).and_then(|id| id.parse::<InvocationId>().ok());
    let expected = "expected the id of a call, as in /async-function/ID; functions are called with POST";
    let id = id.ok_or_else(|| InvokeError::refused(Code::BadRequest, expected))?;
    let call = calls.find(id).await.map_err(convert_error)?.ok_or_else(|| unknown_call(id))?;
    let namespace = &call.record().function.namespace;
    if principal.is_some_and(|principal| !principal.may(Some(namespace), Permission::Invoke)) {
        return Err(unknown_call(id));
    }
    Ok((id, call))
}

fn unknown_call(id: InvocationId) -> InvokeError {
    let why = format!("there is no asynchronous call {id} in your namespaces, or it ended too long ago");
    InvokeError::refused(Code::NotFound, why)
}

fn convert_error(error: StoreError) -> InvokeError {
    InvokeError::refused(error.code(), error.to_string())
}

/// The error for a call that was not accepted.
pub(crate) fn to_refusal(error: CodedError) -> InvokeError {
    InvokeError::refused(error.code, error.why)
}
