//! Requests for keys.

mod atomic; // changes of several keys, all or nothing
mod list; // several keys in one response
mod read; // reads by name, and how old their values may be

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode, header, request::Parts};
use onrush_invoke::Body;
use onrush_kv::{Change, Condition, Entry, Key, StoreError, Write, Written};
use onrush_types::{Code, StoreName, to_millis};

pub use self::read::KeyRead;
use crate::{
    Preconditions, StateAccess, Validators,
    http_api::{is_read, method_not_allowed, refuse_partial_put},
    object_headers::read_content_encoding,
    object_response::set_header,
    query::{Parameters, bad_request, parse_key},
    selection::{Selection, check_list_conditions},
    verify_body,
};

/// Maximum size of a value in bytes. Values are read into memory; larger ones belong into objects.
pub const MAX_VALUE_BYTES: usize = 1 << 20;

pub(crate) async fn answer(
    access: &StateAccess,
    store: StoreName,
    key: Option<String>,
    mut parameters: Parameters,
    request: Request<Body>,
) -> Result<Response<Body>, StoreError> {
    let Some(key) = key else {
        if request.method() == Method::POST {
            return atomic::respond(access, &store, parameters, request).await;
        }
        if !is_read(request.method()) {
            return Ok(method_not_allowed("GET, HEAD, POST"));
        }
        let listed = list::respond(access, &store, parameters).await?;
        return Ok(check_list_conditions(request.headers())?.unwrap_or(listed));
    };
    let key = parse_key(&key)?;
    let (parts, body) = request.into_parts();
    let change = match parts.method {
        Method::GET | Method::HEAD => {
            return entry_response(&KeyRead::new(store, key, parameters)?.run(&*access.state.keys).await?, &parts);
        }
        Method::PUT => {
            let expires_ms = expiry(access, &mut parameters)?;
            Change::Set { value: receive_value(&parts.headers, body).await?, expires_ms }
        }
        Method::POST => {
            let amount = parameters.take_number("add")?;
            let amount = amount.ok_or_else(|| bad_request("expected ?add=NUMBER; use PUT to store a value"))?;
            Change::Add { amount, expires_ms: expiry(access, &mut parameters)? }
        }
        Method::DELETE => Change::Delete,
        _ => return Ok(method_not_allowed("GET, HEAD, PUT, POST, DELETE")),
    };
    parameters.finish("ttl and add")?;
    let written = write(access, &store, key, change, &parts.headers).await?;
    Ok(written_response(&written))
}

async fn receive_value(headers: &HeaderMap, body: Body) -> Result<Bytes, StoreError> {
    refuse_partial_put(headers)?;
    if read_content_encoding(headers)?.is_some() {
        return Err(bad_request(
            "a key cannot keep its content-encoding: send the value without it, or store an object",
        ));
    }
    read_value(verify_body(headers, body)?).await
}

async fn write(
    access: &StateAccess,
    store: &StoreName,
    key: Key,
    change: Change,
    headers: &HeaderMap,
) -> Result<Written, StoreError> {
    let conditions = Preconditions::for_write(headers)?;
    if conditions.has_date() {
        return Err(bad_request("keys have no time for if-unmodified-since: use if-match with the etag"));
    }
    let keys = &*access.state.keys;
    match conditions.only_revision() {
        // The store checks this itself, which saves a read.
        Some(revision) => {
            keys.write(store, vec![Write { key, condition: Condition::Revision(revision), change }]).await
        }
        None => conditions.write(keys, store, &key, change, |entry| Ok(Validators::new(entry.revision, None))).await,
    }
}

/// When a value with the requested time to live expires.
pub(crate) fn expiry(access: &StateAccess, parameters: &mut Parameters) -> Result<Option<u64>, StoreError> {
    let ttl = parameters.take_duration("ttl")?;
    Ok(ttl.map(|ttl| access.state.clock.now_ms().saturating_add(to_millis(ttl))))
}

/// Reads a value that is to be stored.
///
/// # Errors
/// The body's own error, or `too_large`.
pub async fn read_value(body: Body) -> Result<Bytes, StoreError> {
    let value = body.collect(MAX_VALUE_BYTES).await;
    value.map_err(|error| match error.code {
        Code::TooLarge => {
            let message = format!("a value has at most {MAX_VALUE_BYTES} bytes; store larger ones as objects");
            StoreError::new(Code::TooLarge, message)
        }
        code => StoreError::new(code, error.message),
    })
}

fn entry_response(entry: &Entry, request: &Parts) -> Result<Response<Body>, StoreError> {
    let validators = Validators::new(entry.revision, None);
    let size = entry.value.len() as u64;
    let selection = Selection::new(request, &validators, size)?;
    let mut response = selection.response(&validators, size);
    if selection.has_content() {
        let part = if let Selection::Part(part) = selection { part } else { 0..size };
        let index = |position: u64| usize::try_from(position).unwrap_or(entry.value.len());
        *response.body_mut() = Body::whole(entry.value.slice(index(part.start)..index(part.end)));
        set_header(response.headers_mut(), header::CONTENT_TYPE, "application/octet-stream");
    }
    Ok(response)
}

/// Counters are returned as text; other writes have no body.
fn written_response(written: &Written) -> Response<Body> {
    let mut response = match written.counters.first() {
        Some(total) => Response::new(Body::whole(total.to_string())),
        None => Response::new(Body::empty()),
    };
    if written.counters.is_empty() {
        *response.status_mut() = StatusCode::NO_CONTENT;
    } else {
        set_header(response.headers_mut(), header::CONTENT_TYPE, "text/plain");
    }
    set_header(response.headers_mut(), header::ETAG, &format!("\"{}\"", written.revision));
    response
}

#[cfg(test)]
mod tests;
