//! The AWS Lambda API under its own paths: SDKs, tools and scripts work with `endpoint_url` = a node's API listener.
//!
//! Knows: the effect of each operation on functions, and its response. `onrush-lambda` has the wire format.
//! Does not know: deploys and calls; those are the same operations that REST and gRPC use.
mod account;
mod aliases;
mod code;
mod configuration;
mod create;
mod events;
mod functions;
mod invoke;
mod listing;
mod log_tail;
mod package;
mod policy;
mod reply;
mod request;
mod revision;
mod settings;
mod stored_documents;
mod tags;
mod unsupported;
mod urls;
mod versions;

use std::sync::Arc;

use axum::{
    extract::{Request, State},
    response::Response,
    routing,
};
use http::{HeaderName, HeaderValue, uri::PathAndQuery};
use onrush_api::{
    Api,
    frontend::{SignedApi, fingerprint},
};
use onrush_lambda::{KeyRing, LambdaError, LambdaOperation};
use onrush_types::InvocationId;

use self::request::LambdaRequest;
pub use self::settings::LAMBDA_VARIABLES;

const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");

/// Why a private cluster without keys refuses signed requests.
const NO_KEYS: &str = "this cluster does not accept signatures: start its nodes with --aws-keys FILE, and sign with a \
                       key that `onrush token create --aws --keys FILE` makes";

/// The response of an operation, or its error.
type LambdaResult = Result<Response, LambdaError>;

/// The Lambda API, which checks signatures if there are keys.
pub(crate) fn signed_api(keys: Option<Arc<KeyRing>>) -> SignedApi {
    SignedApi {
        refusal: keys.is_none().then_some(NO_KEYS),
        handler: routing::any(move |State(api): State<Arc<Api>>, request: Request| handle(api, keys.clone(), request)),
        owns_path: onrush_lambda::is_for_lambda,
        is_signed: |uri, headers| onrush_lambda::is_signed(headers, uri.query().unwrap_or_default()),
    }
}

async fn handle(api: Arc<Api>, keys: Option<Arc<KeyRing>>, request: Request) -> Response {
    let id = InvocationId::new();
    let is_change = !request.method().is_safe() && !crate::frontends::is_call(request.method(), request.uri().path());
    let target = format!("{} {}", request.method(), request.uri().path_and_query().map_or("/", PathAndQuery::as_str));
    let mut response = match LambdaRequest::read(&api, keys.as_deref(), id, request).await {
        // SDKs give up after a minute and send the request again, so a slow change would otherwise never be made.
        Ok(request) if is_change => {
            let sent = fingerprint(&[target.as_bytes(), &request.body]);
            api.answer_to_end(sent, answer(Arc::clone(&api), request)).await
        }
        Ok(request) => answer(api, request).await,
        Err(error) => reply::error_response(&error),
    };
    if let Ok(id) = HeaderValue::from_str(&id.to_string()) {
        response.headers_mut().insert(REQUEST_ID, id);
    }
    response
}

async fn answer(api: Arc<Api>, request: LambdaRequest) -> Response {
    Box::pin(execute(&api, request)).await.unwrap_or_else(|error| reply::error_response(&error))
}

async fn execute(api: &Arc<Api>, request: LambdaRequest) -> LambdaResult {
    use LambdaOperation as Op;
    match request.path.operation {
        Op::Invoke | Op::InvokeWithResponseStream | Op::InvokeAsync => invoke::invoke(api, request).await,
        Op::CreateFunction => create::create(api, &request).await,
        Op::UpdateFunctionCode => create::update_code(api, &request).await,
        Op::UpdateFunctionConfiguration => functions::update_configuration(api, &request).await,
        Op::GetFunction => functions::get(api, &request).await,
        Op::GetFunctionConfiguration => functions::get_configuration(api, &request).await,
        Op::DeleteFunction => functions::delete(api, &request).await,
        Op::ListFunctions => listing::functions(api, &request).await,
        Op::PublishVersion => versions::publish(api, &request).await,
        Op::ListVersionsByFunction => listing::versions(api, &request).await,
        Op::CreateAlias => aliases::create(api, &request).await,
        Op::UpdateAlias => aliases::update(api, &request).await,
        Op::GetAlias => aliases::get(api, &request).await,
        Op::DeleteAlias => aliases::delete(api, &request).await,
        Op::ListAliases => aliases::list(api, &request).await,
        Op::PutFunctionConcurrency => account::put_concurrency(api, &request).await,
        Op::GetFunctionConcurrency => account::get_concurrency(api, &request).await,
        Op::DeleteFunctionConcurrency => account::delete_concurrency(api, &request).await,
        Op::GetAccountSettings => account::settings(api).await,
        Op::CreateFunctionUrlConfig => urls::create(api, &request).await,
        Op::UpdateFunctionUrlConfig => urls::update(api, &request).await,
        Op::GetFunctionUrlConfig => urls::get(api, &request).await,
        Op::DeleteFunctionUrlConfig => urls::delete(api, &request).await,
        Op::ListFunctionUrlConfigs => urls::list(api, &request).await,
        Op::PutFunctionEventInvokeConfig => events::put(api, &request, false).await,
        Op::UpdateFunctionEventInvokeConfig => events::put(api, &request, true).await,
        Op::GetFunctionEventInvokeConfig => events::get(api, &request).await,
        Op::DeleteFunctionEventInvokeConfig => events::delete(api, &request).await,
        Op::ListFunctionEventInvokeConfigs => events::list(api, &request).await,
        Op::TagResource => tags::add(api, &request).await,
        Op::UntagResource => tags::remove(api, &request).await,
        Op::ListTags => tags::list(api, &request).await,
        Op::AddPermission => policy::add(api, &request).await,
        Op::GetPolicy | Op::GetResourcePolicy => policy::get(api, &request).await,
        Op::RemovePermission => policy::remove(api, &request).await,
        Op::DownloadCode => code::download(api, &request).await,
        Op::Unsupported(operation) => unsupported::respond(api, &request, operation).await,
    }
}

#[cfg(test)]
mod tests;
