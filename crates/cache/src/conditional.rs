//! Conditional requests (RFC 9110, 13): whether the client's copy is still current.

use std::time::SystemTime;

use http::{HeaderMap, HeaderName, Method, StatusCode, header};
use onrush_invoke::entity_tags::is_known_to_client;

/// Conditions that the cache evaluates for each client. The function's request goes without them, because its complete
/// reply serves several clients.
pub(crate) const CACHE_CONDITIONS: [HeaderName; 2] = [header::IF_NONE_MATCH, header::IF_MODIFIED_SINCE];

/// What asks for a part of a reply.
pub(crate) const RANGE_HEADERS: [HeaderName; 2] = [header::RANGE, header::IF_RANGE];

/// Whether a request has a condition that only the function can evaluate.
pub(crate) fn has_precondition(headers: &HeaderMap) -> bool {
    headers.contains_key(header::IF_MATCH) || headers.contains_key(header::IF_UNMODIFIED_SINCE)
}

/// Whether a request can be answered with the whole reply of another call.
pub(crate) fn is_shareable(headers: &HeaderMap) -> bool {
    !has_precondition(headers) && !RANGE_HEADERS.iter().any(|name| headers.contains_key(name))
}

/// Whether a request has a condition that the cache evaluates.
pub(crate) fn is_conditional(request: &HeaderMap) -> bool {
    CACHE_CONDITIONS.iter().any(|name| request.contains_key(name))
}

/// Whether this request gets `304 Not Modified` instead of this reply.
pub(crate) fn is_not_modified(method: &Method, request: &HeaderMap, status: StatusCode, reply: &HeaderMap) -> bool {
    if status != StatusCode::OK || !(*method == Method::GET || *method == Method::HEAD) {
        return false;
    }
    if request.contains_key(header::IF_NONE_MATCH) {
        return is_known_to_client(request, reply.get(header::ETAG).and_then(|tag| tag.to_str().ok()));
    }
    let since = request.get(header::IF_MODIFIED_SINCE).and_then(parse_date);
    // A stored reply has an `Age`. If it does not say when the resource was modified, its own date counts (RFC 9111,
    // 4.3.2).
    let date = if reply.contains_key(header::AGE) { reply.get(header::DATE) } else { None };
    let modified = reply.get(header::LAST_MODIFIED).or(date).and_then(parse_date);
    matches!((since, modified), (Some(since), Some(modified)) if modified <= since)
}

pub(crate) fn parse_date(value: &http::HeaderValue) -> Option<SystemTime> {
    httpdate::parse_http_date(value.to_str().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const OLD: &str = "Sun, 06 Nov 1994 08:49:37 GMT";
    const NEW: &str = "Mon, 07 Nov 1994 08:49:37 GMT";

    type Pairs<'a> = &'a [(HeaderName, &'a str)];

    fn headers(pairs: Pairs<'_>) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), HeaderValue::from_str(value).unwrap())).collect()
    }

    #[test]
    fn conditions_follow_rfc_9110() {
        let inm = header::IF_NONE_MATCH;
        let ims = header::IF_MODIFIED_SINCE;
        let both = [(header::ETAG, "\"a,b\""), (header::LAST_MODIFIED, OLD)];
        let weak = [(header::ETAG, "W/\"1\"")];
        let new = [(header::DATE, OLD)];
        let stored = [(header::DATE, OLD), (header::AGE, "9")];
        let table: [(Pairs<'_>, Pairs<'_>, bool, &str); 16] = [
            (&[], &both, false, "no condition"),
            (&[(inm.clone(), "\"a,b\"")], &both, true, "the same tag"),
            (&[(inm.clone(), "W/\"a,b\"")], &both, true, "weak comparison"),
            (&[(inm.clone(), "\"x\", W/\"y\" ,\"a,b\"")], &both, true, "one of a list"),
            (&[(inm.clone(), "\"a\", \"b\"")], &both, false, "a comma inside a tag"),
            (&[(inm.clone(), "*")], &both, true, "any"),
            (&[(inm.clone(), "garbage")], &both, false, "no tag"),
            (&[(inm.clone(), "\"1\"")], &weak, true, "weak on the other side"),
            (&[(inm.clone(), "\"x\""), (ims.clone(), NEW)], &both, false, "tags win over dates"),
            (&[(ims.clone(), OLD)], &both, true, "not modified since"),
            (&[(ims.clone(), NEW)], &both, true, "modified before"),
            (&[(ims.clone(), "yesterday")], &both, false, "no date"),
            (&[(ims.clone(), NEW)], &weak, false, "no Last-Modified"),
            (&[(ims.clone(), NEW)], &new, false, "only the date of a new reply"),
            (&[(ims.clone(), OLD)], &stored, true, "the date of a stored reply"),
            (&[(ims, "Sun, 06 Nov 1994 08:49:36 GMT")], &stored, false, "a stored reply that is newer"),
        ];
        for (request, reply, wanted, case) in table {
            let not_modified = is_not_modified(&Method::GET, &headers(request), StatusCode::OK, &headers(reply));
            assert_eq!(not_modified, wanted, "{case}");
        }
        let request = headers(&[(inm, "*")]);
        let reply = headers(&both);
        assert!(!is_not_modified(&Method::POST, &request, StatusCode::OK, &reply), "not a GET");
        assert!(!is_not_modified(&Method::GET, &request, StatusCode::NOT_FOUND, &reply), "not a 200");
    }

    #[test]
    fn ranges_and_preconditions_are_not_shareable() {
        for name in [header::RANGE, header::IF_RANGE, header::IF_MATCH, header::IF_UNMODIFIED_SINCE] {
            assert!(!is_shareable(&headers(&[(name, "x")])));
        }
        assert!(is_shareable(&headers(&[(header::IF_NONE_MATCH, "\"x\"")])));
    }
}
