//! Requests for signed URLs: `POST objects/STORE/KEY?sign=GET|PUT&for=24h`.

use std::time::Duration;

use http::{
    HeaderMap, Response,
    header::{IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE},
};
use humantime::format_rfc3339_seconds;
use onrush_invoke::Body;
use onrush_kv::StoreError;
use onrush_seams::WallClock;
use onrush_types::Code;

use crate::{
    ObjectName, ObjectStore,
    documents::SignedUrl,
    media_type::may_be_list,
    object_response::json_response,
    objects::MAX_TYPE_BYTES,
    query::{Parameters, bad_request},
    signed_url::{UrlAction, UrlGrant},
    single_use::new_nonce,
    timestamp::from_seconds,
};

/// How long a signed URL is valid if the request does not say.
const DEFAULT_VALIDITY: Duration = Duration::from_hours(24);

/// A signed URL cannot be withdrawn alone, so it does not last for ever.
const MAX_VALIDITY: Duration = Duration::from_hours(366 * 24);

const HOUR_SECONDS: u64 = 3_600;

/// The limit of common file systems.
const MAX_FILENAME_BYTES: usize = 255;

/// Answers with the URL and its end.
pub(crate) fn sign(
    objects: &dyn ObjectStore,
    clock: &dyn WallClock,
    name: ObjectName,
    parameters: Parameters,
    headers: &HeaderMap,
) -> Result<Response<Body>, StoreError> {
    if let Some(name) = [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE].iter().find(|name| headers.contains_key(*name)) {
        return Err(bad_request(format!("{name} cannot be signed: send it with the request that uses the URL")));
    }
    let grant = read_grant(clock, name, parameters)?;

    let keys = objects.url_keys(&grant.name.store);
    let no_keys = || StoreError::new(Code::Unavailable, "this node has no keys for signed URLs yet; try again");
    let url = grant.sign(keys.first().ok_or_else(no_keys)?);
    json_response(&SignedUrl { url, expires: format_rfc3339_seconds(from_seconds(grant.until)).to_string() })
}

fn read_grant(clock: &dyn WallClock, name: ObjectName, mut parameters: Parameters) -> Result<UrlGrant, StoreError> {
    let action = parameters.take("sign").and_then(|action| UrlAction::from_name(&action));
    let action = action.ok_or_else(|| bad_request("expected ?sign=GET or ?sign=PUT; use PUT to store an object"))?;
    let validity = parameters.take_duration("for")?.unwrap_or(DEFAULT_VALIDITY);
    let max_bytes = parameters.take_size("max")?;
    let media_type = parameters.take("type").map(check_type_pattern).transpose()?;
    let ttl_seconds = parameters.take_duration("ttl")?.map(|ttl| ttl.as_secs().max(1));
    let filename = parameters.take("filename").map(check_filename).transpose()?;
    let nonce = parameters.take_flag("once")?.then(new_nonce);
    parameters.finish("sign, for, filename, max, type, ttl and once")?;

    if validity > MAX_VALIDITY {
        return Err(bad_request("a signed URL is valid for at most 366 days"));
    }
    if action == UrlAction::Get && (max_bytes.is_some() || media_type.is_some() || ttl_seconds.is_some()) {
        return Err(bad_request("max, type and ttl are for uploads: they need sign=PUT"));
    }
    if action == UrlAction::Get && nonce.is_some() {
        return Err(bad_request("once is for uploads: it needs sign=PUT"));
    }
    if action == UrlAction::Put && filename.is_some() {
        return Err(bad_request("filename is for downloads: it needs sign=GET"));
    }
    if name.key.as_str().split('/').any(|segment| matches!(segment, "." | "..")) {
        return Err(bad_request("clients resolve . and .. in URLs: choose a key without such segments"));
    }

    let seconds = validity.as_secs().max(1);
    let end = (clock.now_ms() / 1_000).saturating_add(seconds);
    let until = match action {
        UrlAction::Get => end.next_multiple_of(rounding_seconds(seconds)),
        UrlAction::Put => end,
    };
    Ok(UrlGrant { action, name, until, era: clock.era(), media_type, max_bytes, ttl_seconds, filename, nonce })
}

/// The end of a URL for reading is rounded up to a multiple of this: all callers within that time get the same URL, and
/// so share the caches between clients and the cluster.
fn rounding_seconds(validity_seconds: u64) -> u64 {
    if validity_seconds >= HOUR_SECONDS { HOUR_SECONDS } else { (validity_seconds / 10).max(1) }
}

fn check_type_pattern(text: String) -> Result<String, StoreError> {
    let is_part = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_graphic());
    let is_valid = text.len() <= MAX_TYPE_BYTES
        && !may_be_list(&text)
        && text.split_once('/').is_some_and(|(kind, subtype)| is_part(kind) && is_part(subtype));
    if is_valid {
        return Ok(text);
    }
    Err(bad_request(format!("invalid type {text:?}: expected one such as image/png or image/*")))
}

fn check_filename(text: String) -> Result<String, StoreError> {
    let is_forbidden = |letter: char| letter.is_control() || matches!(letter, '/' | '\\');
    if (1..=MAX_FILENAME_BYTES).contains(&text.len()) && !text.contains(is_forbidden) {
        return Ok(text);
    }
    Err(bad_request(format!(
        "invalid filename {text:?}: expected 1 to {MAX_FILENAME_BYTES} bytes without slashes and control characters"
    )))
}
