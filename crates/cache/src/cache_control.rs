//! `Cache-Control` of requests and replies (RFC 9111, 5.2). Malformed values get the most restrictive reading.

use std::time::Duration;

use http::{HeaderMap, HeaderName, header};

/// The largest delta-seconds value (RFC 9111, 1.2.2).
const MAX_SECONDS: u64 = 1 << 31;

/// Directives for the caches that work on behalf of the origin (RFC 9213).
const CDN_CACHE_CONTROL: HeaderName = HeaderName::from_static("cdn-cache-control");

/// The request's `max-stale`: how stale a reply it accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MaxStale {
    Any,
    UpTo(Duration),
}

/// The directives that a shared cache acts on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CacheControl {
    pub(crate) no_store: bool,
    /// With or without field names: if a part must be validated, so must the whole reply.
    pub(crate) no_cache: bool,
    /// With or without field names, for the same reason.
    pub(crate) private: bool,
    pub(crate) public: bool,
    pub(crate) must_revalidate: bool,
    pub(crate) proxy_revalidate: bool,
    pub(crate) only_if_cached: bool,
    pub(crate) max_age: Option<Duration>,
    pub(crate) s_maxage: Option<Duration>,
    pub(crate) min_fresh: Option<Duration>,
    pub(crate) max_stale: Option<MaxStale>,
    pub(crate) stale_while_revalidate: Option<Duration>,
    pub(crate) stale_if_error: Option<Duration>,
}

impl CacheControl {
    /// From a reply. Of `CDN-Cache-Control`, only the prohibitions count: its lifetimes may rely on a CDN's purge.
    pub(crate) fn from_reply(headers: &HeaderMap) -> Self {
        let mut parsed = Self::from_reply_header(headers, &header::CACHE_CONTROL);
        let for_cdns = Self::from_reply_header(headers, &CDN_CACHE_CONTROL);
        parsed.no_store |= for_cdns.no_store;
        parsed.no_cache |= for_cdns.no_cache;
        parsed.private |= for_cdns.private;
        parsed
    }

    /// From all fields of a reply with this name. A malformed one counts as `no-store`.
    fn from_reply_header(headers: &HeaderMap, name: &HeaderName) -> Self {
        let mut parsed = Self::default();
        for value in headers.get_all(name) {
            let outcome = value.to_str().ok().and_then(|text| parsed.parse_field(text));
            parsed.no_store |= outcome.is_none();
        }
        parsed
    }

    /// From a request. A malformed field is ignored.
    pub(crate) fn from_request(headers: &HeaderMap) -> Self {
        let mut parsed = Self::default();
        for value in headers.get_all(header::CACHE_CONTROL) {
            let before = parsed;
            if value.to_str().ok().and_then(|text| parsed.parse_field(text)).is_none() {
                parsed = before;
            }
        }
        // `Pragma` counts only without `Cache-Control` (RFC 9111, 5.4).
        if !headers.contains_key(header::CACHE_CONTROL) {
            let pragma = headers.get_all(header::PRAGMA).iter().filter_map(|value| value.to_str().ok());
            parsed.no_cache = pragma.flat_map(|text| text.split(',')).any(|part| part.trim() == "no-cache");
        }
        parsed
    }

    /// From a request whose wishes the route ignores. Only `no-store` counts: it does not change the client's reply,
    /// but keeps that from others (RFC 9111, 5.2.1.5).
    pub(crate) fn from_ignored_request(headers: &HeaderMap) -> Self {
        let no_store = headers.contains_key(header::CACHE_CONTROL) && Self::from_request(headers).no_store;
        Self { no_store, ..Self::default() }
    }

    /// Adds the directives of one field value. `None` if the value is malformed.
    fn parse_field(&mut self, text: &str) -> Option<()> {
        let mut rest = text;
        while !rest.is_empty() {
            let (directive, remaining) = split_directive(rest)?;
            rest = remaining;
            let (name, argument) = match directive.split_once('=') {
                Some((name, argument)) => (name.trim(), Some(argument.trim().trim_matches('"'))),
                None => (directive.trim(), None),
            };
            self.set(&name.to_ascii_lowercase(), argument);
        }
        Some(())
    }

    fn set(&mut self, name: &str, argument: Option<&str>) {
        match name {
            "no-store" => self.no_store = true,
            "no-cache" => self.no_cache = true,
            "private" => self.private = true,
            "public" => self.public = true,
            "must-revalidate" => self.must_revalidate = true,
            "proxy-revalidate" => self.proxy_revalidate = true,
            "only-if-cached" => self.only_if_cached = true,
            "max-age" => keep_shorter(&mut self.max_age, argument),
            "s-maxage" => keep_shorter(&mut self.s_maxage, argument),
            "min-fresh" => keep_shorter(&mut self.min_fresh, argument),
            "stale-while-revalidate" => keep_shorter(&mut self.stale_while_revalidate, argument),
            "stale-if-error" => keep_shorter(&mut self.stale_if_error, argument),
            "max-stale" => {
                self.max_stale = Some(argument.map_or(MaxStale::Any, |text| MaxStale::UpTo(parse_seconds(text))));
            }
            // Unknown directives are ignored (RFC 9111, 5.2.3).
            _ => {}
        }
    }

    /// Whether a stale reply must never be served without validation, whatever the route's settings say.
    pub(crate) fn forbids_stale(&self) -> bool {
        self.no_cache || self.must_revalidate || self.proxy_revalidate
    }
}

/// Splits off the first directive, up to a comma outside quotes. `None` if a quote is not closed.
fn split_directive(text: &str) -> Option<(&str, &str)> {
    let mut quoted = false;
    for (index, byte) in text.bytes().enumerate() {
        match byte {
            b'"' => quoted = !quoted,
            b',' if !quoted => return Some((&text[..index], &text[index + 1..])),
            _ => {}
        }
    }
    (!quoted).then_some((text, ""))
}

/// Of a repeated directive, the shorter time counts.
fn keep_shorter(time: &mut Option<Duration>, argument: Option<&str>) {
    let parsed = parse_seconds(argument.unwrap_or_default());
    *time = Some(time.map_or(parsed, |earlier| earlier.min(parsed)));
}

/// Delta-seconds. An invalid number counts as 0, which makes a reply stale at once.
pub(crate) fn parse_seconds(text: &str) -> Duration {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    // All characters are digits, so only an overflow fails to parse.
    Duration::from_secs(if digits { text.parse().unwrap_or(MAX_SECONDS).min(MAX_SECONDS) } else { 0 })
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn headers(lines: &[&str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append(header::CACHE_CONTROL, HeaderValue::from_str(line).unwrap());
        }
        headers
    }

    fn reply(line: &str) -> CacheControl {
        CacheControl::from_reply(&headers(&[line]))
    }

    #[test]
    fn directives_are_parsed_in_all_spellings() {
        let none = CacheControl::default();
        let ten = Some(Duration::from_secs(10));
        let table: [(&str, CacheControl); 12] = [
            ("", none),
            ("max-age=10", CacheControl { max_age: ten, ..none }),
            ("MAX-AGE=10", CacheControl { max_age: ten, ..none }),
            ("max-age=\"10\"", CacheControl { max_age: ten, ..none }),
            (" public ,  s-maxage=10 ", CacheControl { public: true, s_maxage: ten, ..none }),
            ("private=\"set-cookie, x\", max-age=10", CacheControl { private: true, max_age: ten, ..none }),
            ("no-cache=\"x\"", CacheControl { no_cache: true, ..none }),
            ("foo=\"no-store\", max-age=10", CacheControl { max_age: ten, ..none }),
            ("foo=\"a,no-store\"", none),
            ("stale-if-error=10", CacheControl { stale_if_error: ten, ..none }),
            ("max-stale", CacheControl { max_stale: Some(MaxStale::Any), ..none }),
            (",,no-store,", CacheControl { no_store: true, ..none }),
        ];
        for (text, wanted) in table {
            assert_eq!(reply(text), wanted, "{text}");
        }
    }

    #[test]
    fn malformed_values_get_the_most_restrictive_reading() {
        for text in ["max-age=ten", "max-age", "max-age=-1", "max-age=1.5", "max-age=1, max-age=ten"] {
            assert_eq!(reply(text).max_age, Some(Duration::ZERO), "{text}");
        }
        assert_eq!(reply("max-age=99999999999999999999999").max_age, Some(Duration::from_secs(MAX_SECONDS)));
        assert_eq!(reply("max-age=20, max-age=10").max_age, Some(Duration::from_secs(10)));
        assert!(reply("max-age=10, foo=\"open").no_store);
        let mut binary = HeaderMap::new();
        binary.insert(header::CACHE_CONTROL, HeaderValue::from_bytes(b"max-age=\xff").unwrap());
        assert!(CacheControl::from_reply(&binary).no_store);
        assert_eq!(CacheControl::from_request(&binary), CacheControl::default());
    }

    #[test]
    fn several_fields_are_merged() {
        let both = CacheControl::from_reply(&headers(&["max-age=10", "private"]));
        assert!(both.private && both.max_age.is_some());
    }

    #[test]
    fn prohibitions_for_cdns_count_and_their_lifetimes_do_not() {
        let own = reply("max-age=10");
        for (text, wanted) in [
            ("no-store", CacheControl { no_store: true, ..own }),
            ("no-cache", CacheControl { no_cache: true, ..own }),
            ("private", CacheControl { private: true, ..own }),
            ("public, max-age=600", own),
        ] {
            let mut both = headers(&["max-age=10"]);
            both.insert(CDN_CACHE_CONTROL, HeaderValue::from_static(text));
            assert_eq!(CacheControl::from_reply(&both), wanted, "{text}");
        }
    }

    #[test]
    fn pragma_counts_only_without_cache_control() {
        let mut request = HeaderMap::new();
        request.insert(header::PRAGMA, HeaderValue::from_static("no-cache"));
        assert!(CacheControl::from_request(&request).no_cache);
        request.insert(header::CACHE_CONTROL, HeaderValue::from_static("max-age=1"));
        assert!(!CacheControl::from_request(&request).no_cache);
    }
}
