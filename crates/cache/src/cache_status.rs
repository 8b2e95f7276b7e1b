//! `Cache-Status` (RFC 9211): how a reply came about.

use std::fmt::Write as _;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, StatusCode, header};

/// Why a call was not answered from the cache (`fwd`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForwardReason {
    /// The route has no cache.
    Miss,
    /// Nothing is stored under this key.
    UriMiss,
    /// Replies are stored under this key, but for other values of the headers in `Vary`.
    VaryMiss,
    /// The stored reply is stale.
    Stale,
    /// The request's `Cache-Control` demands a newer reply.
    Request,
    /// The request is not shareable, such as one with a precondition.
    Bypass,
    /// The last reply for this key was not shareable.
    HitForMiss,
}

impl ForwardReason {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Miss => "miss",
            Self::UriMiss => "uri-miss",
            Self::VaryMiss => "vary-miss",
            Self::Stale => "stale",
            Self::Request => "request",
            Self::Bypass => "bypass",
            Self::HitForMiss => "bypass; detail=hit-for-miss",
        }
    }
}

/// This cache's member of the `Cache-Status` list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CacheStatus {
    /// `None`: a hit.
    pub(crate) forwarded: Option<ForwardReason>,
    /// The function's status, where the client gets another one (`fwd-status`).
    pub(crate) forward_status: Option<StatusCode>,
    /// Remaining freshness lifetime in seconds; negative for a stale reply.
    pub(crate) ttl: Option<i64>,
    pub(crate) stored: bool,
    /// The reply is from another call's execution.
    pub(crate) collapsed: bool,
}

impl CacheStatus {
    /// The whole field value: the members of caches closer to the origin come first.
    pub(crate) fn to_value<'a>(self, earlier: impl IntoIterator<Item = &'a HeaderValue>) -> HeaderValue {
        let mut line = String::with_capacity(64);
        for member in earlier.into_iter().filter_map(|value| value.to_str().ok()) {
            line.push_str(member);
            line.push_str(", ");
        }
        line.push_str("onrush; ");
        match self.forwarded {
            None => line.push_str("hit"),
            Some(reason) => {
                line.push_str("fwd=");
                line.push_str(reason.as_str());
            }
        }
        // Writing to a String cannot fail.
        if let Some(status) = self.forward_status {
            let _ok = write!(line, "; fwd-status={}", status.as_u16());
        }
        if let Some(ttl) = self.ttl {
            let _ok = write!(line, "; ttl={ttl}");
        }
        if self.stored {
            line.push_str("; stored");
        }
        if self.collapsed {
            line.push_str("; collapsed");
        }
        // Valid header values joined with visible ASCII are a valid header value; the fallback is never used.
        HeaderValue::from_maybe_shared(Bytes::from(line)).unwrap_or(HeaderValue::from_static("onrush"))
    }

    /// Appends this member to the headers' `Cache-Status`.
    pub(crate) fn write_to(self, headers: &mut HeaderMap) {
        let value = self.to_value(headers.get_all(header::CACHE_STATUS));
        headers.insert(header::CACHE_STATUS, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_is_a_structured_field_list() {
        let hit = CacheStatus::default();
        let miss = CacheStatus { forwarded: Some(ForwardReason::UriMiss), ..hit };
        let not_modified = Some(StatusCode::NOT_MODIFIED);
        let table = [
            (CacheStatus { ttl: Some(30), ..hit }, "onrush; hit; ttl=30"),
            (CacheStatus { ttl: Some(-3), ..hit }, "onrush; hit; ttl=-3"),
            (CacheStatus { stored: true, ttl: Some(9), ..miss }, "onrush; fwd=uri-miss; ttl=9; stored"),
            (CacheStatus { collapsed: true, ..miss }, "onrush; fwd=uri-miss; collapsed"),
            (
                CacheStatus { forwarded: Some(ForwardReason::Stale), forward_status: not_modified, ..hit },
                "onrush; fwd=stale; fwd-status=304",
            ),
            (
                CacheStatus { forwarded: Some(ForwardReason::HitForMiss), ..hit },
                "onrush; fwd=bypass; detail=hit-for-miss",
            ),
        ];
        for (status, line) in table {
            assert_eq!(status.to_value([]), line);
        }
        let earlier = HeaderValue::from_static("origin; hit");
        assert_eq!(hit.to_value([&earlier]), "origin; hit, onrush; hit");
    }
}
