//! The HTTP interface of keys and objects. Functions reach it at `$ONRUSH_STATE_URL`, operators at the API's `/v1/`.
//!
//! | request | |
//! |---|---|
//! | `GET keys/STORE/KEY` | the value, with its revision as `etag` |
//! | `PUT keys/STORE/KEY?ttl=30s` | stores the body |
//! | `POST keys/STORE/KEY?add=1` | adds to a counter and returns its new value |
//! | `DELETE keys/STORE/KEY` | deletes the key |
//! | `POST keys/STORE` | changes several keys, all or nothing |
//! | `GET keys/STORE?prefix=P&after=KEY&limit=N` | keys in order, as JSON |
//! | `GET keys/STORE?values=true`, `GET keys/STORE?key=A&key=B` | the same with their values; the named keys |
//! | `GET objects/STORE/KEY` | the object, with its sha256 as `etag` |
//! | `PUT objects/STORE/KEY?ttl=30d` | stores the body with its `content-type` and some other headers |
//! | `POST objects/STORE/KEY?sign=GET&for=24h` | a URL that permits the method without a token |
//! | `DELETE objects/STORE/KEY` | deletes the object |
//! | `GET objects/STORE?prefix=P&after=KEY&limit=N` | objects in order, as JSON |
//!
//! Reads are linearizable unless they say `consistency=local` or `cache_ttl=30s`.
//! Conditions and ranges are those of RFC 9110.

use http::{HeaderMap, Method, Request, Response, StatusCode, header};
use onrush_invoke::{Body, headers::depth::header_depth};
use onrush_kv::StoreError;
use onrush_types::Code;

use crate::{
    StateAccess,
    error::error_response,
    keys, objects,
    query::{Parameters, StateKind, StatePath, bad_request},
};

/// Answers a request of this caller.
pub async fn answer(access: &StateAccess, request: Request<Body>) -> Response<Body> {
    match try_answer(access, request).await {
        Ok(response) => response,
        Err(error) => error_response(&error),
    }
}

async fn try_answer(access: &StateAccess, request: Request<Body>) -> Result<Response<Body>, StoreError> {
    let unknown = || StoreError::new(Code::NotFound, "unknown path: expected keys/STORE/KEY or objects/STORE/KEY");
    let path = StatePath::parse(request.uri().path())?.ok_or_else(unknown)?;
    let parameters = Parameters::parse(request.uri().query());
    match path.kind {
        StateKind::Keys => keys::answer(access, access.store(&path.store)?, path.key, parameters, request).await,
        StateKind::Objects => {
            let store = access.object_store(&path.store)?;
            let chained = continue_chain(access, header_depth(request.headers()));
            objects::answer(chained.as_ref().unwrap_or(access), store, path.key, parameters, request).await
        }
    }
}

/// The access whose changes continue a chain of calls; none if the request is not part of one.
fn continue_chain(access: &StateAccess, depth: u32) -> Option<StateAccess> {
    let objects = access.state.objects.as_ref().filter(|_| depth > 0)?.at_depth(depth)?;
    let mut chained = access.clone();
    chained.state.objects = Some(objects);
    Some(chained)
}

/// The response to a method that a path does not have.
pub(crate) fn method_not_allowed(allowed: &'static str) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
    response.headers_mut().insert(header::ALLOW, header::HeaderValue::from_static(allowed));
    response
}

/// Whether a request only reads.
pub(crate) fn is_read(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD)
}

/// Refuses a `PUT` whose body is not the whole new content. Storing that body would destroy the old content.
pub(crate) fn refuse_partial_put(headers: &HeaderMap) -> Result<(), StoreError> {
    match ["content-range", "x-amz-copy-source"].into_iter().find(|name| headers.contains_key(*name)) {
        Some(name) => Err(bad_request(format!("{name} is not supported: send the whole content in one request"))),
        None => Ok(()),
    }
}
