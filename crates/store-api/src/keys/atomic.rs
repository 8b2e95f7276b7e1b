//! Changes of several keys of one store, all or nothing. They become the writes of one proposal.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use onrush_invoke::Body;
use onrush_kv::{Change, Condition, StoreError, Write};
use onrush_types::{Code, StoreName, to_millis};
use serde_json::Value;

use super::receive_value;
use crate::{
    StateAccess,
    documents::{AtomicEntry, AtomicRequest, AtomicResult, KeyRevision},
    error::error_response,
    object_response::json_response,
    query::{Parameters, bad_request, parse_key},
};

const MAX_ENTRIES: usize = 100;

pub(super) async fn respond(
    access: &StateAccess,
    store: &StoreName,
    parameters: Parameters,
    request: Request<Body>,
) -> Result<Response<Body>, StoreError> {
    parameters.finish("none for atomic")?;
    let entries = read_entries(request).await?;
    let is_increment: Vec<_> = entries.iter().map(|entry| entry.increment.is_some()).collect();
    let now_ms = access.state.clock.now_ms();
    let mut writes = Vec::new();
    for (index, entry) in entries.into_iter().enumerate() {
        let converted = to_writes(entry, now_ms);
        writes.extend(converted.map_err(|error| bad_request(format!("entry {} of atomic: {error}", index + 1)))?);
    }

    let mut sums = match access.state.keys.write(store, writes).await {
        Ok(written) => written.counters.into_iter().map(AtomicResult::Sum),
        Err(error) if error.code() == Code::Conflict => return Ok(refusal(&error)),
        Err(error) => return Err(error),
    };
    let results =
        is_increment.into_iter().map(|is_sum| if is_sum { sums.next() } else { Some(AtomicResult::Done(true)) });
    json_response(&results.collect::<Vec<_>>())
}

async fn read_entries(request: Request<Body>) -> Result<Vec<AtomicEntry>, StoreError> {
    let (parts, body) = request.into_parts();
    if [header::IF_MATCH, header::IF_NONE_MATCH].iter().any(|name| parts.headers.contains_key(name)) {
        return Err(bad_request("atomic takes no condition as a header: give an entry ifRevision or ifAbsent"));
    }
    let document = serde_json::from_slice(&receive_value(&parts.headers, body).await?);
    let AtomicRequest { atomic } =
        document.map_err(|error| bad_request(format!(r#"expected {{"atomic": [ENTRY, ...]}}: {error}"#)))?;
    match atomic.len() {
        0 => Err(bad_request("atomic needs at least one entry")),
        1..=MAX_ENTRIES => Ok(atomic),
        count => Err(StoreError::new(Code::TooLarge, format!("{count} entries: atomic takes at most {MAX_ENTRIES}"))),
    }
}

/// The revision of one key would say nothing as an `etag` of the store.
fn refusal(error: &StoreError) -> Response<Body> {
    let mut response = error_response(error);
    *response.status_mut() = StatusCode::PRECONDITION_FAILED;
    response.headers_mut().remove(header::ETAG);
    response
}

/// Takes what the entry's kind uses. Whatever is left is refused.
fn to_writes(mut entry: AtomicEntry, now_ms: u64) -> Result<Vec<Write>, StoreError> {
    let condition = read_condition(&entry)?;
    let mut bounds = None;
    let (key, change) = match (entry.put.take(), entry.increment.take(), entry.delete.take(), entry.check.take()) {
        (Some(key), None, None, None) => {
            (key, Change::Set { value: take_value(&mut entry)?, expires_ms: take_expiry(&mut entry, now_ms)? })
        }
        (None, Some(key), None, None) => {
            bounds = take_bounds(&mut entry)?;
            let amount = entry.amount.take().unwrap_or(1);
            (key, Change::Add { amount, expires_ms: take_expiry(&mut entry, now_ms)? })
        }
        (None, None, Some(key), None) => (key, Change::Delete),
        (None, None, None, Some(key)) if condition != Condition::None => (key, Change::Check { min: None, max: None }),
        (None, None, None, Some(_)) => return Err(bad_request("check needs ifRevision or ifAbsent")),
        _ => return Err(bad_request("expected exactly one of put, increment, delete and check")),
    };
    let has_value = entry.value.is_some() || entry.value_base64.is_some();
    if has_value || entry.amount.or(entry.min).or(entry.max).is_some() || entry.expiration_ttl.is_some() {
        return Err(bad_request("value is for put; amount, min and max are for increment; expirationTtl is for both"));
    }

    let key = parse_key(&key)?;
    let check = bounds.map(|check| Write::new(key.clone(), check));
    Ok([Write { key, condition, change }].into_iter().chain(check).collect())
}

fn read_condition(entry: &AtomicEntry) -> Result<Condition, StoreError> {
    match (entry.if_absent.unwrap_or(false), entry.if_revision) {
        (false, None) => Ok(Condition::None),
        (true, None) | (false, Some(KeyRevision(None))) => Ok(Condition::Absent),
        (false, Some(KeyRevision(Some(revision)))) => Ok(Condition::Revision(revision)),
        (true, Some(_)) => Err(bad_request("expected ifAbsent or ifRevision, not both")),
    }
}

fn take_value(entry: &mut AtomicEntry) -> Result<Bytes, StoreError> {
    match (entry.value.take(), entry.value_base64.take()) {
        (Some(Value::String(text)), None) => Ok(text.into()),
        (Some(value @ (Value::Number(_) | Value::Bool(_))), None) => Ok(value.to_string().into()),
        (None, Some(encoded)) => STANDARD
            .decode(encoded)
            .map(Bytes::from)
            .map_err(|error| bad_request(format!("invalid valueBase64: {error}"))),
        _ => Err(bad_request("put needs either a value, which is text, a number or a boolean, or valueBase64")),
    }
}

fn take_bounds(entry: &mut AtomicEntry) -> Result<Option<Change>, StoreError> {
    match (entry.min.take(), entry.max.take()) {
        (None, None) => Ok(None),
        (Some(min), Some(max)) if min > max => Err(bad_request(format!("min {min} is above max {max}"))),
        (min, max) => Ok(Some(Change::Check { min, max })),
    }
}

fn take_expiry(entry: &mut AtomicEntry, now_ms: u64) -> Result<Option<u64>, StoreError> {
    let Some(seconds) = entry.expiration_ttl.take() else { return Ok(None) };
    let ttl = Duration::try_from_secs_f64(seconds).ok().filter(|ttl| !ttl.is_zero());
    let ttl = ttl.ok_or_else(|| bad_request(format!("invalid expirationTtl {seconds}: expected seconds above 0")))?;
    Ok(Some(now_ms.saturating_add(to_millis(ttl).max(1))))
}
