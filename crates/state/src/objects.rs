//! Requests for objects.

use std::time::Duration;

use http::{
    HeaderMap, HeaderName, Method, Request, Response, StatusCode,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue, IF_MATCH, IF_NONE_MATCH},
};
use humantime::format_rfc3339_seconds;
use onrush_invoke::Body;
use onrush_kv::{Key, KeyRange, StoreError};
use onrush_types::{Code, StoreName};
use serde::Serialize;
use serde_json::json;

use crate::{
    NewObject, ObjectCondition, ObjectInfo, ObjectName, ObjectPage, ObjectStore, StateAccess,
    error::error_response,
    http_api::{is_read, method_not_allowed},
    keys::{expiry, take_consistency},
    object_response::{DEFAULT_TYPE, object_response, set_header, stored_response},
    query::{Parameters, bad_request},
    signed_url::{UrlAction, UrlGrant},
    timestamp::from_seconds,
};

/// Maximum length of a media type.
const MAX_TYPE_BYTES: usize = 255;

/// How long a signed URL is valid if the request does not say.
const DEFAULT_VALIDITY: Duration = Duration::from_hours(24);

/// A signed URL cannot be withdrawn alone, so it does not last for ever.
const MAX_VALIDITY: Duration = Duration::from_hours(366 * 24);

/// The end of a URL for reading is rounded up to a multiple of this, in seconds: all callers within it get the same
/// URL, and so share the caches between clients and the cluster.
const READ_URL_STEP: u64 = 3_600;

/// One object in a list.
#[derive(Serialize)]
struct ListedObject {
    key: String,
    size: u64,
    #[serde(rename = "type")]
    content_type: String,
    digest: String,
    modified_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_ms: Option<u64>,
}

/// A page of objects. With `more`, the next page begins `after` the last key.
#[derive(Serialize)]
struct ListedObjects {
    objects: Vec<ListedObject>,
    more: bool,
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
        return list(objects, &store, parameters).await;
    };
    let key: Key = key.parse().map_err(|error| bad_request(format!("invalid key: {error}")))?;
    let name = ObjectName { store, key };
    let (parts, body) = request.into_parts();
    match parts.method {
        Method::GET | Method::HEAD => {
            let consistency = take_consistency(&mut parameters)?;
            parameters.finish("consistency")?;
            let object = objects.head(&name, consistency).await?.ok_or_else(|| not_found(&name))?;
            let mut response = object_response(objects, &object, &parts).await?;
            // Another object may be stored under the key at any time.
            response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
            Ok(response)
        }
        Method::PUT => {
            let expires_ms = expiry(access, &mut parameters)?;
            parameters.finish("ttl")?;
            let condition = read_condition(&parts.headers)?;
            let content_type = read_content_type(&parts.headers)?.unwrap_or(DEFAULT_TYPE).to_owned();
            let object = NewObject { content_type, body, max_bytes: None, expires_ms };
            match objects.put_if(&name, object, condition).await {
                Err(StoreError::Conflict(_)) => Ok(precondition_failed(&name)),
                stored => Ok(stored_response(&stored?)),
            }
        }
        Method::DELETE => {
            parameters.finish("none for DELETE")?;
            if !objects.delete(&name).await? {
                return Err(not_found(&name));
            }
            let mut response = Response::new(Body::empty());
            *response.status_mut() = StatusCode::NO_CONTENT;
            Ok(response)
        }
        Method::POST => sign(access, objects, name, parameters),
        _ => Ok(method_not_allowed("GET, HEAD, PUT, POST, DELETE")),
    }
}

pub(crate) fn not_found(name: &ObjectName) -> StoreError {
    let ObjectName { store, key } = name;
    StoreError::new(Code::NotFound, format!("store {store} has no object {key:?}"))
}

/// The condition of `if-match: "SHA256"` or `if-none-match: *`.
fn read_condition(headers: &HeaderMap) -> Result<ObjectCondition, StoreError> {
    let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default().trim());
    match (text(IF_MATCH), text(IF_NONE_MATCH)) {
        (None, None) => Ok(ObjectCondition::None),
        (None, Some("*")) => Ok(ObjectCondition::Absent),
        (Some(tag), None) => {
            let invalid =
                |_| bad_request(format!("invalid if-match {tag:?}: expected the etag of an earlier response"));
            tag.trim_matches('"').parse().map(ObjectCondition::Unchanged).map_err(invalid)
        }
        (_, Some(_)) => Err(bad_request("expected either if-match: \"ETAG\" or if-none-match: *")),
    }
}

fn precondition_failed(name: &ObjectName) -> Response<Body> {
    let ObjectName { store, key } = name;
    let message =
        format!("the condition does not hold: object {key:?} of store {store} was stored or deleted meanwhile");
    let mut response = error_response(&StoreError::new(Code::Conflict, message));
    *response.status_mut() = StatusCode::PRECONDITION_FAILED;
    response
}

/// The media type of an upload, if its client sent one.
pub(crate) fn read_content_type(headers: &HeaderMap) -> Result<Option<&str>, StoreError> {
    let Some(value) = headers.get(CONTENT_TYPE) else { return Ok(None) };
    let text = value.to_str().map(str::trim).ok().filter(|text| text.len() <= MAX_TYPE_BYTES);
    let invalid = || bad_request(format!("invalid content-type: expected up to {MAX_TYPE_BYTES} characters of ASCII"));
    Ok(Some(text.ok_or_else(invalid)?).filter(|text| !text.is_empty()))
}

async fn list(
    objects: &dyn ObjectStore,
    store: &StoreName,
    mut parameters: Parameters,
) -> Result<Response<Body>, StoreError> {
    let consistency = take_consistency(&mut parameters)?;
    let after = parameters.take("after").map(|after| after.parse()).transpose();
    let range = KeyRange {
        prefix: parameters.take("prefix").unwrap_or_default(),
        after: after.map_err(|error| bad_request(format!("invalid after: {error}")))?,
        limit: parameters.take_number("limit")?.unwrap_or_default(),
    };
    parameters.finish("prefix, after, limit and consistency")?;
    let ObjectPage { objects, has_more } = objects.list(store, &range, consistency).await?;
    let objects = objects.into_iter().map(|(key, object)| {
        let ObjectInfo { digest, size, content_type, modified_ms, expires_ms } = object;
        ListedObject { key: key.to_string(), size, content_type, digest: digest.to_string(), modified_ms, expires_ms }
    });
    json_response(&ListedObjects { objects: objects.collect(), more: has_more })
}

/// Answers `?sign=GET|PUT&for=24h[&max=20MB][&type=image/*]` with a signed URL.
fn sign(
    access: &StateAccess,
    objects: &dyn ObjectStore,
    name: ObjectName,
    mut parameters: Parameters,
) -> Result<Response<Body>, StoreError> {
    let action = parameters.take("sign").and_then(|action| UrlAction::from_name(&action));
    let action = action.ok_or_else(|| bad_request("expected ?sign=GET or ?sign=PUT; use PUT to store an object"))?;
    let validity = parameters.take_duration("for")?.unwrap_or(DEFAULT_VALIDITY);
    let max_bytes = parameters.take_size("max")?;
    let media_type = parameters.take("type").map(|text| check_type_pattern(&text)).transpose()?;
    parameters.finish("sign, for, max and type")?;
    if validity > MAX_VALIDITY {
        return Err(bad_request("a signed URL is valid for at most 366 days"));
    }
    if action == UrlAction::Get && (max_bytes.is_some() || media_type.is_some()) {
        return Err(bad_request("max and type limit uploads: they need sign=PUT"));
    }
    if name.key.as_str().split('/').any(|segment| matches!(segment, "." | "..")) {
        return Err(bad_request("clients resolve . and .. in URLs: choose a key without such segments"));
    }
    let keys = objects.url_keys(&name.store);
    let no_keys = || StoreError::new(Code::Unavailable, "this node has no keys for signed URLs yet; try again");
    let key = keys.first().ok_or_else(no_keys)?;
    let end = (access.state.clock.now_ms() / 1_000).saturating_add(validity.as_secs().max(1));
    let until = match action {
        UrlAction::Get => end.div_ceil(READ_URL_STEP) * READ_URL_STEP,
        UrlAction::Put => end,
    };
    let url = UrlGrant { action, name, until, era: access.state.clock.era(), media_type, max_bytes }.sign(key);
    json_response(&json!({ "url": url, "expires": format_rfc3339_seconds(from_seconds(until)).to_string() }))
}

fn check_type_pattern(text: &str) -> Result<String, StoreError> {
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_graphic());
    let is_valid = text.len() <= MAX_TYPE_BYTES
        && text.split_once('/').is_some_and(|(kind, subtype)| is_part(kind) && is_part(subtype));
    let invalid = || bad_request(format!("invalid type {text:?}: expected one such as image/png or image/*"));
    is_valid.then(|| text.to_owned()).ok_or_else(invalid)
}

fn json_response(document: &impl Serialize) -> Result<Response<Body>, StoreError> {
    let json = serde_json::to_vec(document).map_err(|error| StoreError::new(Code::Internal, error.to_string()))?;
    let mut response = Response::new(Body::whole(json));
    set_header(response.headers_mut(), CONTENT_TYPE, "application/json");
    Ok(response)
}

#[cfg(test)]
mod tests;
