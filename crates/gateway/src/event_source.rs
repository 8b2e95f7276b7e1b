//! An `EventSource` gives up after any status but 200. It therefore gets a temporary refusal as a stream that ends
//! immediately, after which it reconnects. Logs and metrics keep the real status.

use http::{
    HeaderName, HeaderValue, Method, Request, Response, StatusCode,
    header::{ACCEPT, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER},
};
use onrush_seams::{Entropy as _, OsEntropy};
use onrush_types::Origin;

use crate::{headers::ERROR_ORIGIN, reply_body::ReplyBody};

const EVENT_STREAM: &str = "text/event-stream";

/// Response header with the status that other clients would have got.
const REFUSAL: HeaderName = HeaderName::from_static("x-onrush-refusal");

/// Spreads the return of clients that were refused together. Less than a waiting room's grace time.
const MAX_JITTER_MS: u64 = 2_000;

pub(crate) fn is_event_source<B>(request: &Request<B>) -> bool {
    let accepts_only_events = |accept: &HeaderValue| accept.as_bytes().eq_ignore_ascii_case(EVENT_STREAM.as_bytes());
    request.method() == Method::GET && request.headers().get(ACCEPT).is_some_and(accepts_only_events)
}

/// Turns a temporary refusal into a request to reconnect.
pub(crate) fn ask_to_reconnect(response: &mut Response<ReplyBody>) {
    let status = response.status().as_u16();
    let headers = response.headers();
    let is_from_platform = headers.get(ERROR_ORIGIN).is_some_and(|origin| origin == Origin::Platform.name());
    if !(matches!(status, 429 | 503) || (matches!(status, 502 | 504) && is_from_platform)) {
        return;
    }

    let wait_s = headers.get(RETRY_AFTER).and_then(|wait| wait.to_str().ok()?.parse::<u32>().ok()).unwrap_or(1);
    let retry_ms = u64::from(wait_s.max(1)) * 1_000 + OsEntropy.next_u64() % MAX_JITTER_MS;
    response.body_mut().replace_content(format!(": refused with {status}\nretry: {retry_ms}\n\n").into());
    *response.status_mut() = StatusCode::OK;
    let headers = response.headers_mut();
    headers.remove(CONTENT_LENGTH);
    headers.remove(CONTENT_ENCODING);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(EVENT_STREAM));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFUSAL, status.into());
}
