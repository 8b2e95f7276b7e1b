//! The options of an asynchronous call, and the request headers that set them.

use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue};
use onrush_invoke::headers::depth::requested_depth;
use onrush_types::{AsyncPolicy, Code, CodedError, FunctionName};

use crate::{IdempotencyKey, follow_up::INCOMPLETE};

/// Request header: repeating a request with the same key returns the first call.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// Request header: a URL that gets the response.
const CALLBACK: HeaderName = HeaderName::from_static("x-callback-url");
/// Request header: when the call starts, as a duration from now.
const DELAY: HeaderName = HeaderName::from_static("x-onrush-delay");
/// Request header: calls with the same key run sequentially.
const ORDER_KEY: HeaderName = HeaderName::from_static("x-onrush-order-key");
/// Request header: calls with the same key share the function's limits per key, and take turns with other keys.
const FLOW_KEY: HeaderName = HeaderName::from_static("x-onrush-key");

/// Headers that are not stored: options, headers reserved for this crate, and credentials.
const REMOVED: [HeaderName; 6] =
    [IDEMPOTENCY_KEY, CALLBACK, INCOMPLETE, http::header::AUTHORIZATION, http::header::COOKIE, http::header::EXPECT];

/// Request header: carries the `respond-async` preference of RFC 7240.
const PREFER: HeaderName = HeaderName::from_static("prefer");

/// Maximum length of a key.
const MAX_KEY_BYTES: usize = 256;

/// Maximum value of `x-onrush-delay`.
const MAX_DELAY: Duration = Duration::from_hours(14 * 24);

/// Maximum time that a request waits for a call to end.
pub const MAX_WAIT: Duration = Duration::from_secs(60);

/// The options that a client can set per call.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CallOptions {
    /// Repeating the request with the same key returns the first call.
    pub idempotency_key: Option<String>,
    /// Who the idempotency key belongs to. It may contain credentials, and only its hash is stored. `None` for the
    /// events of triggers.
    pub caller: Option<String>,
    /// The cookies that may tell several visitors with the caller's credentials apart. A repeated key is refused if
    /// they differ. Only their hash is stored.
    pub cookies: String,
    /// Calls of the function with the same key run sequentially, in the order in which they were accepted.
    pub order_key: Option<String>,
    /// Calls of the function with the same key share its limits per key.
    pub key: Option<String>,
    /// The call starts after this time.
    pub delay: Duration,
    /// A URL that gets the response.
    pub callback: Option<String>,
    /// Overrides the function's settings.
    pub policy: AsyncPolicy,
    /// How many calls have led to this one.
    pub depth: u32,
}

impl CallOptions {
    /// Reads the options from a client's request.
    ///
    /// # Errors
    /// `bad_request`, with the name of the invalid header.
    pub fn from_headers(headers: &HeaderMap) -> Result<Self, CodedError> {
        let delay = read_text(headers, &DELAY)?.map(|text| parse_delay(&text)).transpose()?;
        let callback = read_value(headers, &CALLBACK)?;
        Ok(Self {
            idempotency_key: read_text(headers, &IDEMPOTENCY_KEY)?,
            caller: Some(String::new()),
            cookies: String::new(),
            order_key: read_text(headers, &ORDER_KEY)?,
            key: read_text(headers, &FLOW_KEY)?,
            delay: delay.unwrap_or_default(),
            callback: callback.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()),
            policy: AsyncPolicy::default(),
            depth: requested_depth(headers)?.unwrap_or_default(),
        })
    }

    pub(crate) fn key_of_call(&self, function: &FunctionName, keep: Duration) -> Option<IdempotencyKey> {
        let key = IdempotencyKey::of_call(function, self.idempotency_key.as_ref()?, keep);
        Some(match &self.caller {
            Some(caller) => key.of_caller(caller),
            None => key,
        })
    }
}

/// Removes the headers that functions must not see or that must not be stored.
pub(crate) fn remove_client_headers(headers: &mut HeaderMap) {
    for name in &REMOVED {
        headers.remove(name);
    }
}

/// A duration such as `10m`, or a number of seconds.
pub fn parse_duration(text: &str) -> Option<Duration> {
    text.parse().map(Duration::from_secs).ok().or_else(|| humantime::parse_duration(text).ok())
}

fn parse_delay(text: &str) -> Result<Duration, CodedError> {
    match parse_duration(text) {
        Some(delay) if delay <= MAX_DELAY => Ok(delay),
        Some(_) => Err(invalid(&DELAY, &format!("at most 14 days, not {text:?}; use a schedule for a later call"))),
        None => Err(invalid(&DELAY, &format!("expected a duration such as 10m, up to 14 days, not {text:?}"))),
    }
}

/// A header may be repeated, but only with the same value.
fn read_value<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a HeaderValue>, CodedError> {
    let first = headers.get(name);
    if headers.get_all(name).iter().any(|other| Some(other) != first) {
        return Err(invalid(name, "the request has several different values: send only one"));
    }
    Ok(first)
}

fn read_text(headers: &HeaderMap, name: &HeaderName) -> Result<Option<String>, CodedError> {
    let Some(value) = read_value(headers, name)? else { return Ok(None) };
    let text = value.to_str().ok().filter(|text| (1..=MAX_KEY_BYTES).contains(&text.len()));
    let text = text.ok_or_else(|| invalid(name, &format!("expected 1 to {MAX_KEY_BYTES} characters of ASCII")))?;
    Ok(Some(text.to_owned()))
}

fn invalid(name: &HeaderName, why: &str) -> CodedError {
    CodedError { code: Code::BadRequest, why: format!("{name}: {why}") }
}

/// Whether the client prefers an asynchronous call, and how long it wants to wait for the response first (RFC 7240).
pub fn async_preference(headers: &HeaderMap) -> Option<Duration> {
    let values = headers.get_all(&PREFER).iter().filter_map(|value| value.to_str().ok());
    let preferences: Vec<_> = values.flat_map(|value| value.split([',', ';'])).map(str::trim).collect();
    preferences.iter().find(|preference| preference.eq_ignore_ascii_case("respond-async"))?;
    let wait = preferences.iter().find_map(|preference| {
        let (name, seconds) = preference.split_once('=')?;
        if !name.trim().eq_ignore_ascii_case("wait") {
            return None;
        }
        seconds.trim().trim_matches('"').parse().ok()
    });
    Some(Duration::from_secs(wait.unwrap_or_default()).min(MAX_WAIT))
}

/// The response header that confirms the preference.
pub const PREFERENCE_APPLIED: (HeaderName, HeaderValue) =
    (HeaderName::from_static("preference-applied"), HeaderValue::from_static("respond-async"));

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap())).collect()
    }

    #[test]
    fn options_are_read_and_invalid_ones_named() {
        let options = CallOptions::from_headers(&headers(&[
            ("idempotency-key", "a"),
            ("x-onrush-order-key", "user-7"),
            ("x-onrush-delay", "10m"),
            ("x-callback-url", "https://a.example"),
            ("x-onrush-depth", "3"),
        ]));
        let options = options.unwrap();
        assert_eq!((options.idempotency_key.as_deref(), options.order_key.as_deref()), (Some("a"), Some("user-7")));
        assert_eq!((options.delay, options.depth), (Duration::from_secs(600), 3));
        assert_eq!(options.callback.as_deref(), Some("https://a.example"));
        let long = "x".repeat(MAX_KEY_BYTES + 1);
        for (name, value) in [("x-onrush-delay", "soon"), ("x-onrush-delay", "1year"), ("idempotency-key", &*long)] {
            let error = CallOptions::from_headers(&headers(&[(name, value)])).unwrap_err();
            assert!(error.why.starts_with(name), "{error}");
        }
    }

    #[test]
    fn an_option_may_be_repeated_only_with_the_same_value() {
        for name in ["x-onrush-key", "x-onrush-order-key", "idempotency-key", "x-onrush-delay", "x-callback-url"] {
            assert!(CallOptions::from_headers(&headers(&[(name, "1"), (name, "1")])).is_ok(), "{name}");
            let error = CallOptions::from_headers(&headers(&[(name, "1"), (name, "2")])).unwrap_err();
            assert_eq!(error.why, format!("{name}: the request has several different values: send only one"));
        }
    }

    #[test]
    fn a_delay_above_the_limit_is_told_the_limit() {
        let delay = |text| CallOptions::from_headers(&headers(&[("x-onrush-delay", text)]));
        assert_eq!(delay("14d").unwrap().delay, MAX_DELAY);
        for text in ["15d", "1209601", "3weeks"] {
            assert!(delay(text).unwrap_err().why.contains("at most 14 days"), "{text}");
        }
    }

    #[test]
    fn a_client_prefers_an_asynchronous_call_and_may_wait() {
        for (value, expected) in [
            ("respond-async", Some(0)),
            ("respond-async, wait=10", Some(10)),
            ("return=minimal; wait=5, Respond-Async", Some(5)),
            ("respond-async, wait=99999", Some(60)),
            ("wait=10", None),
            ("respond-asynchronously", None),
        ] {
            assert_eq!(async_preference(&headers(&[("prefer", value)])), expected.map(Duration::from_secs), "{value}");
        }
        assert_eq!(async_preference(&HeaderMap::new()), None);
    }
}
