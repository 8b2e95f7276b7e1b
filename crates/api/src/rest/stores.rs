//! Stores: keys and objects, over the HTTP interface that functions use too.

mod parameters;

use std::sync::Arc;

use axum::{
    Json,
    body::Body as HttpBody,
    extract::{FromRequest, FromRequestParts as _, Request, State},
    response::Response,
};
use onrush_store_api::documents::{AtomicRequest, AtomicResult, ListedKeys, ListedObjects, SignedUrl};
use serde::Deserialize;

use self::parameters::{
    CacheTtl, Checksum, EtagConditions, Grant, IfModifiedSince, IfUnmodifiedSince, Page, Range, ReadConsistency,
    StoredHeaders, Ttl, Values,
};
use super::{
    calls::{forbid_scripts, request_body},
    endpoint::endpoints,
    input::PathParams,
    openapi::schemas::Errors,
    output::JsonResult,
};
use crate::{
    Api, ApiError, convert,
    operations::{StoreKind, StoreTarget},
    views::StoreView,
};

endpoints! {
    list_stores => ReadStores,
    list_keys => ReadStores,
    get_key => ReadStores,
    set_key => ChangeStore,
    add_to_key => ChangeStore,
    delete_key => ChangeStore,
    change_keys => ChangeStore,
    list_objects => ReadStores,
    get_object => ReadStores,
    put_object => ChangeStore,
    delete_object => ChangeStore,
    sign_object_url => ChangeStore,
}

#[derive(Deserialize)]
struct StorePath {
    store: String,
    #[serde(default)]
    key: String,
}

/// A request for keys or objects. `onrush-store-api` reads its method, parameters and headers.
struct StoreRequest {
    api: Arc<Api>,
    path: StorePath,
    request: Request,
}

impl FromRequest<Arc<Api>> for StoreRequest {
    type Rejection = ApiError;

    async fn from_request(request: Request, api: &Arc<Api>) -> Result<Self, ApiError> {
        let (mut head, body) = request.into_parts();
        let PathParams(path) = PathParams::from_request_parts(&mut head, api).await?;
        Ok(Self { api: Arc::clone(api), path, request: Request::from_parts(head, body) })
    }
}

impl StoreRequest {
    async fn answer(self, kind: StoreKind) -> Result<Response, ApiError> {
        let Self { api, path: StorePath { store, key }, request } = self;
        let response = api.answer_store_request(StoreTarget { kind, store, key }, request.map(request_body)).await?;
        let (mut head, body) = response.into_parts();
        forbid_scripts(&mut head.headers);
        Ok(Response::from_parts(head, HttpBody::new(body)))
    }
}

/// Lists the key-value stores of all namespaces, by name.
#[utoipa::path(get, path = "/v1/stores", responses((status = 200, body = Vec<StoreView>), Errors<503>))]
async fn list_stores(State(api): State<Arc<Api>>) -> JsonResult<Vec<StoreView>> {
    let stores = api.stores(None).await?;
    Ok(Json(stores.iter().map(|store| convert::store_to_wire(store).into()).collect()))
}

/// Lists the keys of a store in order, or reads several keys.
#[utoipa::path(
    get, path = "/v1/keys/{store}",
    params(Page, Values, ReadConsistency, CacheTtl),
    responses((status = 200, body = ListedKeys), Errors<400, 404, 503>),
)]
async fn list_keys(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Keys).await
}

/// Changes several keys, all or nothing, and returns a result for each entry.
#[utoipa::path(
    post, path = "/v1/keys/{store}",
    request_body = AtomicRequest,
    responses((status = 200, body = Vec<AtomicResult>), Errors<400, 412, 413, 502, 503>),
)]
async fn change_keys(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Keys).await
}

/// Returns the value of a key.
#[utoipa::path(
    get, path = "/v1/keys/{store}/{*key}",
    params(ReadConsistency, CacheTtl, EtagConditions, Range),
    responses(
        (status = 200, description = "The value", body = Value, content_type = "*/*",
            headers(("etag" = String, description = "Changes with each write"))),
        Errors<400, 404, 412, 503>,
    ),
)]
async fn get_key(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Keys).await
}

/// Stores a value.
#[utoipa::path(
    put, path = "/v1/keys/{store}/{*key}",
    params(Ttl, EtagConditions, Checksum),
    request_body(content = Value, content_type = "application/octet-stream"),
    responses(
        (status = 204, headers(("etag" = String, description = "Changes with each write"))),
        Errors<400, 412, 413, 502, 503>,
    ),
)]
async fn set_key(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Keys).await
}

/// Adds to a counter, which starts at 0, and returns its new value.
#[utoipa::path(
    post, path = "/v1/keys/{store}/{*key}",
    params(("add" = Option<i64>, Query, description = "The number to add, which may be negative"), Ttl, EtagConditions),
    responses(
        (status = 200, body = String, headers(("etag" = String, description = "Changes with each write"))),
        Errors<400, 412, 413, 502, 503>,
    ),
)]
async fn add_to_key(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Keys).await
}

/// Deletes a key, if it exists.
#[utoipa::path(
    delete, path = "/v1/keys/{store}/{*key}",
    params(EtagConditions),
    responses(
        (status = 204, headers(("etag" = String, description = "Changes with each write"))),
        Errors<400, 412, 413, 502, 503>,
    ),
)]
async fn delete_key(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Keys).await
}

/// Lists the objects of a store, in the order of their keys.
#[utoipa::path(
    get, path = "/v1/objects/{store}",
    params(Page, ReadConsistency),
    responses((status = 200, body = ListedObjects), Errors<400, 404, 503>),
)]
async fn list_objects(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Objects).await
}

/// Returns the content of an object.
#[utoipa::path(
    get, path = "/v1/objects/{store}/{*key}",
    params(ReadConsistency, EtagConditions, IfUnmodifiedSince, IfModifiedSince, Range),
    responses(
        (status = 200, description = "The content", body = Value, content_type = "*/*",
            headers(("etag" = String, description = "Changes with each write"))),
        Errors<400, 404, 412, 503>,
    ),
)]
async fn get_object(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Objects).await
}

/// Stores an object.
#[utoipa::path(
    put, path = "/v1/objects/{store}/{*key}",
    params(Ttl, EtagConditions, IfUnmodifiedSince, Checksum, StoredHeaders),
    request_body(content = Value, content_type = "application/octet-stream"),
    responses(
        (status = 204, headers(("etag" = String, description = "Changes with each write"))),
        Errors<400, 412, 413, 502, 503>,
    ),
)]
async fn put_object(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Objects).await
}

/// Deletes an object.
#[utoipa::path(
    delete, path = "/v1/objects/{store}/{*key}",
    params(EtagConditions, IfUnmodifiedSince),
    responses((status = 204), Errors<400, 404, 412, 502, 503>),
)]
async fn delete_object(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Objects).await
}

/// Returns a URL that permits a GET or a PUT of the object without a token.
#[utoipa::path(
    post, path = "/v1/objects/{store}/{*key}",
    params(Grant, Ttl),
    responses((status = 200, body = SignedUrl), Errors<400, 503>),
)]
async fn sign_object_url(request: StoreRequest) -> Result<Response, ApiError> {
    request.answer(StoreKind::Objects).await
}

#[cfg(test)]
mod tests;
