//! Whether a reply may be shared with concurrent identical calls, and whether it may be stored (RFC 9111, 3).

use std::time::SystemTime;

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};

use crate::{cache_control::CacheControl, vary::VaryBy};

/// Hop-by-hop headers, which are never stored (RFC 9111, 3.1). `Connection` can name more.
const HOP_BY_HOP: [HeaderName; 8] = [
    header::CONNECTION,
    header::PROXY_AUTHENTICATE,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
];

/// A reply without its body, with the headers that matter to a cache parsed.
#[derive(Debug, Clone)]
pub(crate) struct ReplyHead {
    pub(crate) status: StatusCode,
    /// End-to-end headers only.
    pub(crate) headers: HeaderMap,
    pub(crate) cache_control: CacheControl,
    pub(crate) vary: VaryBy,
}

impl ReplyHead {
    pub(crate) fn new(status: StatusCode, mut headers: HeaderMap) -> Self {
        remove_hop_by_hop(&mut headers);
        let cache_control = CacheControl::from_reply(&headers);
        let vary = VaryBy::from_reply(&headers);
        Self { status, headers, cache_control, vary }
    }

    /// A copy to store. The original's values may keep the whole buffer of their connection alive.
    pub(crate) fn to_compact(&self) -> Self {
        let mut headers = HeaderMap::with_capacity(self.headers.keys_len());
        for (name, value) in &self.headers {
            let mut copy = HeaderValue::from_bytes(value.as_bytes()).unwrap_or_else(|_| value.clone());
            copy.set_sensitive(value.is_sensitive());
            headers.append(name, copy);
        }
        Self { status: self.status, headers, cache_control: self.cache_control, vary: self.vary.clone() }
    }

    /// The request headers in `Vary` if the reply may be given to other calls, `None` if it may not.
    ///
    /// `no-cache` does not forbid it: a call that joins a running execution accepts a reply that was begun before the
    /// call came. It does for calls that come after the head ([`Self::requires_validation`]).
    pub(crate) fn shareable_vary(&self) -> Option<&[HeaderName]> {
        let status = self.status.as_u16();
        let is_complete = !matches!(status, 100..=199 | 206 | 304) && !self.headers.contains_key(header::CONTENT_RANGE);
        let is_personal =
            self.cache_control.no_store || self.cache_control.private || self.headers.contains_key(header::SET_COOKIE);
        match &self.vary {
            VaryBy::Headers(names) if is_complete && !is_personal && !self.is_event_stream() => Some(names),
            VaryBy::Headers(_) | VaryBy::Unknown => None,
        }
    }

    /// Whether calls that come after this head must ask the function again.
    pub(crate) fn requires_validation(&self) -> bool {
        self.cache_control.no_cache
    }

    /// Whether a shareable reply may also be stored, provided that its lifetime is known.
    pub(crate) fn is_storable(&self, request: &HeaderMap, request_control: &CacheControl) -> bool {
        // RFC 9111, 3.5: with credentials only where the reply allows it explicitly.
        let has_credentials = request.contains_key(header::AUTHORIZATION);
        let allows_credentials =
            self.cache_control.public || self.cache_control.must_revalidate || self.cache_control.s_maxage.is_some();
        let has_known_status =
            matches!(self.status.as_u16(), 200 | 203 | 204 | 300..=303 | 307 | 308 | 404 | 405 | 410 | 414 | 451);
        has_known_status && !request_control.no_store && (!has_credentials || allows_credentials)
    }

    /// Whether the function can be asked if the reply is still current.
    pub(crate) fn has_validator(&self) -> bool {
        self.headers.contains_key(header::ETAG) || self.headers.contains_key(header::LAST_MODIFIED)
    }

    /// Server-sent events have no end, so no other call can wait for the complete reply. `grip-hold` starts such
    /// events, for the one client that the function has admitted.
    fn is_event_stream(&self) -> bool {
        let content_type = self.headers.get(header::CONTENT_TYPE).map_or(&[][..], |value| value.as_bytes());
        content_type.get(..17).is_some_and(|prefix| prefix.eq_ignore_ascii_case(b"text/event-stream"))
            || self.headers.contains_key("grip-hold")
    }

    /// Updates a stored head from the headers of a `304` (RFC 9111, 3.2). Headers that describe the body stay,
    /// because the body does.
    pub(crate) fn freshened(&self, mut updates: HeaderMap) -> Self {
        remove_hop_by_hop(&mut updates);
        for name in [
            header::CONTENT_LENGTH,
            header::CONTENT_ENCODING,
            header::CONTENT_TYPE,
            header::CONTENT_RANGE,
            header::CACHE_STATUS,
            header::SET_COOKIE,
        ] {
            updates.remove(name);
        }
        let mut headers = self.headers.clone();
        // The stored `Age` is out of date, whether or not the 304 has a new one.
        headers.remove(header::AGE);
        for name in updates.keys() {
            headers.remove(name);
        }
        headers.extend(updates);
        Self::new(self.status, headers)
    }

    /// Whether a `304` with these headers can be about this reply: its entity tag is the same, or it has none.
    pub(crate) fn is_validated_by(&self, not_modified: &HeaderMap) -> bool {
        not_modified
            .get(header::ETAG)
            .is_none_or(|tag| self.headers.get(header::ETAG).is_some_and(|own| opaque_tag(own) == opaque_tag(tag)))
    }

    pub(crate) fn content_length(&self) -> Option<u64> {
        self.headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
    }
}

/// Records when a reply was received, unless it has a date already (RFC 9110, 6.6.1). Otherwise each later copy would
/// get the date on which it is sent.
pub(crate) fn record_date(headers: &mut HeaderMap, now: SystemTime) {
    if !headers.contains_key(header::DATE)
        && let Ok(date) = HeaderValue::from_str(&httpdate::fmt_http_date(now))
    {
        headers.insert(header::DATE, date);
    }
}

/// An entity tag without its weakness marker, for weak comparison.
fn opaque_tag(tag: &HeaderValue) -> &[u8] {
    tag.as_bytes().trim_prefix(b"W/")
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    if headers.contains_key(header::CONNECTION) {
        let values = headers.get_all(header::CONNECTION).iter().filter_map(|value| value.to_str().ok());
        let named: Vec<HeaderName> =
            values.flat_map(|value| value.split(',')).filter_map(|name| name.trim().parse().ok()).collect();
        for name in named {
            headers.remove(name);
        }
    }
    for name in HOP_BY_HOP {
        headers.remove(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Pairs<'a> = &'a [(&'static str, &'a str)];

    fn headers(pairs: Pairs<'_>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(HeaderName::from_static(name), HeaderValue::from_str(value).unwrap());
        }
        headers
    }

    fn head(status: u16, pairs: &[(&'static str, &str)]) -> ReplyHead {
        ReplyHead::new(StatusCode::from_u16(status).unwrap(), headers(pairs))
    }

    #[test]
    fn personal_partial_and_endless_replies_are_not_shareable() {
        let table: [(u16, Pairs<'_>, bool); 17] = [
            (200, &[], true),
            (200, &[("cache-control", "public, max-age=9")], true),
            (200, &[("cache-control", "max-age=0")], true),
            (200, &[("cache-control", "no-cache")], true),
            (404, &[], true),
            (500, &[], true),
            (200, &[("vary", "accept")], true),
            (200, &[("cache-control", "no-store")], false),
            (200, &[("grip-hold", "stream")], false),
            (200, &[("cache-control", "private")], false),
            (200, &[("cache-control", "private=\"x\", max-age=9")], false),
            (200, &[("set-cookie", "id=1"), ("cache-control", "public, s-maxage=9")], false),
            (200, &[("vary", "*")], false),
            (206, &[], false),
            (200, &[("content-range", "bytes 0-1/2")], false),
            (304, &[], false),
            (200, &[("content-type", "Text/Event-Stream; charset=utf-8")], false),
        ];
        for (status, pairs, wanted) in table {
            assert_eq!(head(status, pairs).shareable_vary().is_some(), wanted, "{status} {pairs:?}");
        }
    }

    #[test]
    fn storability_follows_rfc_9111() {
        let anonymous = headers(&[]);
        let credentials = headers(&[("authorization", "Basic x")]);
        let table: [(u16, &str, &HeaderMap, bool); 12] = [
            (200, "", &anonymous, true),
            (404, "", &anonymous, true),
            (302, "", &anonymous, true),
            (418, "", &anonymous, false),
            (500, "max-age=9", &anonymous, false),
            (503, "max-age=9", &anonymous, false),
            (200, "max-age=9", &credentials, false),
            (200, "max-age=9, public", &credentials, true),
            (200, "max-age=9, must-revalidate", &credentials, true),
            (200, "max-age=9, proxy-revalidate", &credentials, false),
            (200, "s-maxage=9", &credentials, true),
            (200, "public", &credentials, true),
        ];
        for (status, line, request, wanted) in table {
            let head = head(status, &[("cache-control", line)]);
            assert_eq!(head.is_storable(request, &CacheControl::default()), wanted, "{status} {line}");
        }
        let request_control = CacheControl { no_store: true, ..CacheControl::default() };
        assert!(!head(200, &[]).is_storable(&anonymous, &request_control));
    }

    #[test]
    fn hop_by_hop_headers_are_removed() {
        let head = head(200, &[("connection", "x-mine, close"), ("x-mine", "1"), ("keep-alive", "9"), ("x", "1")]);
        assert_eq!(head.headers, headers(&[("x", "1")]));
    }

    #[test]
    fn a_304_updates_all_headers_but_those_that_describe_the_body() {
        let stored = head(200, &[("etag", "\"1\""), ("content-length", "5"), ("x", "1"), ("x", "2"), ("age", "60")]);
        let not_modified =
            headers(&[("etag", "W/\"1\""), ("content-length", "0"), ("x", "3"), ("cache-control", "max-age=1")]);
        assert!(stored.is_validated_by(&not_modified));
        assert!(!stored.is_validated_by(&headers(&[("etag", "\"2\"")])));
        assert!(stored.is_validated_by(&headers(&[])));
        let wanted =
            headers(&[("content-length", "5"), ("etag", "W/\"1\""), ("x", "3"), ("cache-control", "max-age=1")]);
        assert_eq!(stored.freshened(not_modified).headers, wanted);
    }
}
