//! Requests for objects.

use http::{
    HeaderMap, Method, Request, Response, StatusCode,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue},
};
use onrush_invoke::Body;
use onrush_kv::StoreError;
use onrush_types::{Code, StoreName};
use tokio_util::sync::CancellationToken;

use crate::{
    NewObject, ObjectHeaders, ObjectInfo, ObjectName, ObjectPage, ObjectStore, Preconditions, StateAccess,
    documents::{ListedObject, ListedObjects},
    error::precondition_failed,
    http_api::{is_read, method_not_allowed, refuse_partial_put},
    keys::expiry,
    media_type::may_be_list,
    object_headers::CUSTOM_METADATA,
    object_response::{is_cacheable, json_response, object_response, stored_response},
    query::{Parameters, bad_request, parse_key},
    selection::check_list_conditions,
    sign_request::sign,
    upload_type::choose_type,
    verify_body,
};

/// Maximum length of a media type.
pub(crate) const MAX_TYPE_BYTES: usize = 255;

/// Names a header of a download that the upload did not have.
const DEFAULTED_HEADER: &str = "defaulted-header";

/// What is decided about an upload beside its headers.
#[derive(Default)]
pub(crate) struct UploadTerms<'a> {
    /// The signed media type or pattern.
    pub(crate) media_type: Option<&'a str>,
    pub(crate) max_bytes: Option<u64>,
    pub(crate) expires_ms: Option<u64>,
    /// See [`NewObject::abandoned`].
    pub(crate) abandoned: CancellationToken,
}

pub(crate) async fn answer(
    access: &StateAccess,
    store: StoreName,
    key: Option<String>,
    mut parameters: Parameters,
    request: Request<Body>,
) -> Result<Response<Body>, StoreError> {
    let missing = || StoreError::new(Code::Unavailable, "this node has no object store");
    let objects = access.state.objects.as_deref().ok_or_else(missing)?;
    let Some(key) = key else {
        if !is_read(request.method()) {
            return Ok(method_not_allowed("GET, HEAD"));
        }
        let listed = list(objects, &store, parameters).await?;
        return Ok(check_list_conditions(request.headers())?.unwrap_or(listed));
    };
    let key = parse_key(&key)?;
    let name = ObjectName { store, key };
    let (parts, body) = request.into_parts();
    match parts.method {
        Method::GET | Method::HEAD => {
            let consistency = parameters.take_consistency()?;
            parameters.finish("consistency")?;
            let object = objects.head(&name, consistency).await?.ok_or_else(|| not_found(&name))?;
            let mut response = object_response(objects, &object, &parts).await?;
            // By default, caches revalidate: another object may be stored under the key at any time.
            let stored = object.headers.cache_control.filter(|_| is_cacheable(&response));
            if stored.is_none() {
                response.headers_mut().insert(DEFAULTED_HEADER, CACHE_CONTROL.into());
            }
            response.headers_mut().insert(CACHE_CONTROL, stored.unwrap_or(HeaderValue::from_static("no-cache")));
            response.headers_mut().extend(object.headers.custom_metadata.map(|value| (CUSTOM_METADATA, value)));
            Ok(response)
        }
        Method::PUT => {
            let terms = UploadTerms { expires_ms: expiry(access, &mut parameters)?, ..UploadTerms::default() };
            parameters.finish("ttl")?;
            upload(objects, &name, terms, &parts.headers, body).await
        }
        Method::DELETE => {
            parameters.finish("none for DELETE")?;
            delete(objects, &name, &parts.headers).await
        }
        Method::POST => sign(objects, &*access.state.clock, name, parameters, &parts.headers),
        _ => Ok(method_not_allowed("GET, HEAD, PUT, POST, DELETE")),
    }
}

/// Stores the body of a `PUT`, with or without a signed URL.
pub(crate) async fn upload(
    objects: &dyn ObjectStore,
    name: &ObjectName,
    terms: UploadTerms<'_>,
    request_headers: &HeaderMap,
    body: Body,
) -> Result<Response<Body>, StoreError> {
    refuse_partial_put(request_headers)?;
    let conditions = Preconditions::for_write(request_headers)?;
    let headers = ObjectHeaders::from_request(request_headers)?;
    let body = verify_body(request_headers, body)?;
    let UploadTerms { media_type, max_bytes, expires_ms, abandoned } = terms;
    let (content_type, body) = choose_type(media_type, read_content_type(request_headers)?, body).await?;

    let object = NewObject { content_type, headers, body, max_bytes, expires_ms, abandoned };
    match objects.put_if(name, object, &conditions).await {
        Err(StoreError::Conflict(_)) => Ok(conflict_response(name, &conditions)),
        stored => Ok(stored_response(&stored?)),
    }
}

async fn delete(
    objects: &dyn ObjectStore,
    name: &ObjectName,
    headers: &HeaderMap,
) -> Result<Response<Body>, StoreError> {
    let conditions = Preconditions::for_write(headers)?;
    match objects.delete_if(name, &conditions).await {
        Ok(true) => {
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NO_CONTENT;
            Ok(response)
        }
        Ok(false) => Err(not_found(name)),
        Err(StoreError::Conflict(_)) => Ok(conflict_response(name, &conditions)),
        Err(error) => Err(error),
    }
}

pub(crate) fn not_found(name: &ObjectName) -> StoreError {
    let ObjectName { store, key } = name;
    StoreError::new(Code::NotFound, format!("store {store} has no object {key:?}"))
}

fn conflict_response(name: &ObjectName, conditions: &Preconditions) -> Response<Body> {
    let ObjectName { store, key } = name;
    let state =
        if *conditions == Preconditions::absent() { "already exists" } else { "was stored or deleted meanwhile" };
    precondition_failed(&format!("object {key:?} of store {store} {state}"))
}

/// The media type of an upload, if its client sent one.
fn read_content_type(headers: &HeaderMap) -> Result<Option<&str>, StoreError> {
    let Some(value) = headers.get(CONTENT_TYPE) else { return Ok(None) };
    let text = value.to_str().map(str::trim).ok().filter(|text| text.len() <= MAX_TYPE_BYTES);
    let invalid = || bad_request(format!("invalid content-type: expected up to {MAX_TYPE_BYTES} characters of ASCII"));
    let text = text.ok_or_else(invalid)?;
    if may_be_list(text) || headers.get_all(CONTENT_TYPE).iter().any(|other| other != value) {
        return Err(bad_request("invalid content-type: expected one media type, not several"));
    }
    Ok(Some(text).filter(|text| !text.is_empty()))
}

async fn list(
    objects: &dyn ObjectStore,
    store: &StoreName,
    mut parameters: Parameters,
) -> Result<Response<Body>, StoreError> {
    let consistency = parameters.take_consistency()?;
    let range = parameters.into_list_range()?;
    let ObjectPage { objects, has_more } = objects.list(store, &range, consistency).await?;
    let objects = objects.into_iter().map(|(key, object)| {
        let ObjectInfo { digest, size, content_type, modified_ms, expires_ms, .. } = object;
        ListedObject { key: key.to_string(), size, content_type, digest: digest.to_string(), modified_ms, expires_ms }
    });
    json_response(&ListedObjects { objects: objects.collect(), more: has_more })
}

#[cfg(test)]
mod tests;
