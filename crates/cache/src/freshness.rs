//! Age and freshness of stored replies, and the use of stale ones (RFC 9111, 4.2; RFC 5861).

use std::time::{Duration, SystemTime};

use http::{HeaderMap, HeaderValue, StatusCode, header};
use onrush_invoke::CacheOptions;

use crate::{
    cache_control::{CacheControl, MaxStale, parse_seconds},
    conditional::parse_date,
};

/// The lifetime of a stored reply. All limits are ages: time since the origin generated the reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplyLifetime {
    /// Age on arrival.
    pub(crate) initial_age: Duration,
    /// Freshness lifetime: the age at which the reply becomes stale.
    pub(crate) fresh_for: Duration,
    /// How long after that it is served while a refresh runs in the background.
    pub(crate) stale_while_revalidate: Duration,
    /// How long after that it is served instead of a failure.
    pub(crate) stale_if_error: Duration,
    /// Whether a request's `max-stale` is honoured.
    pub(crate) allows_max_stale: bool,
    /// Never served without validation, fresh or not (`no-cache`).
    pub(crate) always_validate: bool,
}

/// How a stored reply may be used for one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReuseDecision {
    Serve,
    /// Serve the stale reply and refresh it in the background.
    ServeAndRefresh,
    /// Ask the function first.
    Validate,
}

/// What the lifetime of a newly received reply is computed from.
pub(crate) struct ReceivedReply<'a> {
    pub(crate) status: StatusCode,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) cache_control: &'a CacheControl,
    /// Wall clock on arrival.
    pub(crate) now: SystemTime,
    /// Time from request to reply.
    pub(crate) response_delay: Duration,
    /// A random number that spreads expiry times.
    pub(crate) jitter: u64,
}

impl ReplyLifetime {
    /// For a reply that is served once and not stored.
    pub(crate) const EXPIRED: Self = Self {
        initial_age: Duration::ZERO,
        fresh_for: Duration::ZERO,
        stale_while_revalidate: Duration::ZERO,
        stale_if_error: Duration::ZERO,
        allows_max_stale: false,
        always_validate: true,
    };

    /// `None` if neither the reply nor the route's `ttl` gives a freshness lifetime.
    pub(crate) fn compute(reply: &ReceivedReply<'_>, caching: &CacheOptions) -> Option<Self> {
        let ReceivedReply { cache_control, jitter, .. } = *reply;
        let (fresh_for, percent) = match explicit_lifetime(reply) {
            // Jitter may shorten a lifetime that the reply states, never extend it.
            Some(stated) => (stated, 90 + u32::try_from(jitter % 11).unwrap_or(0)),
            // Stored nevertheless: with a validator, the function need not send the body again.
            None if cache_control.no_cache => (Duration::ZERO, 100),
            None => {
                let ttl = caching.ttl.filter(|_| route_ttl_applies(reply.status))?;
                (ttl, 90 + u32::try_from(jitter % 21).unwrap_or(0))
            }
        };
        // `s-maxage` implies `proxy-revalidate` (RFC 9111, 5.2.2.10): only the reply's own directives allow stale use.
        let stale_period = |stated: Option<Duration>, route: Option<Duration>| {
            let route = route.filter(|_| cache_control.s_maxage.is_none());
            stated.or(route).filter(|_| !cache_control.forbids_stale()).unwrap_or_default()
        };
        Some(Self {
            initial_age: initial_age(reply),
            fresh_for: fresh_for.min(MAX_LIFETIME) * percent / 100,
            stale_while_revalidate: stale_period(cache_control.stale_while_revalidate, caching.stale_while_revalidate),
            stale_if_error: stale_period(cache_control.stale_if_error, caching.stale_if_error),
            allows_max_stale: !cache_control.forbids_stale() && cache_control.s_maxage.is_none(),
            always_validate: cache_control.no_cache,
        })
    }

    /// Whether the reply can answer any call without a validation.
    pub(crate) fn is_reusable(&self) -> bool {
        !self.always_validate && self.initial_age < self.fresh_for + self.stale_while_revalidate
    }

    /// Remaining freshness lifetime at this age in seconds, negative once stale.
    pub(crate) fn ttl(&self, age: Duration) -> i64 {
        let signed = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        (signed(self.fresh_for) - signed(age)).div_euclid(1_000)
    }

    /// How the reply may be used at this age for a request with these directives.
    pub(crate) fn reuse(&self, age: Duration, request_control: &CacheControl) -> ReuseDecision {
        let is_too_old = request_control.max_age.is_some_and(|max_age| age > max_age);
        if self.always_validate || request_control.no_cache || is_too_old {
            return ReuseDecision::Validate;
        }
        let min_fresh = request_control.min_fresh.unwrap_or_default();
        if age + min_fresh < self.fresh_for {
            return ReuseDecision::Serve;
        }
        if request_control.min_fresh.is_some() {
            return ReuseDecision::Validate;
        }
        let staleness = age.saturating_sub(self.fresh_for);
        let is_accepted = self.allows_max_stale
            && match request_control.max_stale {
                Some(MaxStale::Any) => true,
                Some(MaxStale::UpTo(max_stale)) => staleness <= max_stale,
                None => false,
            };
        if is_accepted || staleness < self.stale_while_revalidate {
            ReuseDecision::ServeAndRefresh
        } else {
            ReuseDecision::Validate
        }
    }

    /// Whether the reply is fresh enough at this age for a request with these directives.
    pub(crate) fn is_fresh(&self, age: Duration, request_control: &CacheControl) -> bool {
        self.reuse(age, request_control) == ReuseDecision::Serve
    }

    /// Whether the reply may be served instead of a failure at this age. A `no-cache` reply never may (RFC 9111,
    /// 5.2.2.4).
    pub(crate) fn covers_error(&self, age: Duration) -> bool {
        !self.always_validate && (age < self.fresh_for || age - self.fresh_for < self.stale_if_error)
    }

    /// How long the reply can be of use, and is worth its memory; zero if it need not be stored.
    pub(crate) fn retention(&self, has_validator: bool, keep_stale: Duration) -> Duration {
        let fresh = if self.always_validate { Duration::ZERO } else { self.fresh_for };
        let validation = if has_validator { keep_stale } else { Duration::ZERO };
        let stale = self.stale_while_revalidate.max(self.stale_if_error).max(validation);
        (fresh + stale).saturating_sub(self.initial_age)
    }
}

/// Caps lifetimes and ages, so that sums of them cannot overflow.
const MAX_LIFETIME: Duration = Duration::from_secs(366 * 86_400);

/// Whether a route's `ttl` applies to this status. It does not to 404 and other errors, which may be temporary: those
/// must state a lifetime themselves.
fn route_ttl_applies(status: StatusCode) -> bool {
    matches!(status.as_u16(), 200 | 203 | 204 | 300 | 301 | 308)
}

/// The freshness lifetime that the reply states: `s-maxage`, `max-age` or `Expires` (RFC 9111, 4.2.1).
fn explicit_lifetime(reply: &ReceivedReply<'_>) -> Option<Duration> {
    let ReceivedReply { headers, cache_control, now, .. } = *reply;
    let max_age = cache_control.s_maxage.or(cache_control.max_age);
    if max_age.is_some() {
        return max_age;
    }
    let mut expires = headers.get_all(header::EXPIRES).iter();
    let first = expires.next()?;
    // A repeated or invalid `Expires` means already expired (RFC 9111, 5.3).
    if expires.next().is_some() {
        return Some(Duration::ZERO);
    }
    let generated = headers.get(header::DATE).and_then(parse_date).unwrap_or(now);
    Some(parse_date(first).and_then(|expiry| expiry.duration_since(generated).ok()).unwrap_or_default())
}

/// The value of `Age`. Of several ones, the first counts (RFC 9111, 5.1).
fn parse_age(value: &HeaderValue) -> Duration {
    let text = value.to_str().unwrap_or_default();
    parse_seconds(text.split(',').next().unwrap_or_default().trim())
}

/// Age on arrival (RFC 9111, 4.2.3). The response delay counts only if an `Age` header shows that another cache was
/// involved: a reply that the function has just computed is new, however long that took.
fn initial_age(reply: &ReceivedReply<'_>) -> Duration {
    let ReceivedReply { headers, now, response_delay, .. } = *reply;
    let apparent = headers.get(header::DATE).and_then(parse_date).and_then(|date| now.duration_since(date).ok());
    // HTTP dates have a resolution of one second, so a smaller difference means nothing.
    let apparent = apparent.filter(|age| age.as_secs() > 0).unwrap_or_default();
    let corrected = headers.get(header::AGE).map(|value| parse_age(value) + response_delay);
    apparent.max(corrected.unwrap_or_default()).min(MAX_LIFETIME)
}

#[cfg(test)]
mod tests {
    use http::HeaderName;

    use super::*;

    const NOW: SystemTime = SystemTime::UNIX_EPOCH;
    const SECOND: Duration = Duration::from_secs(1);

    fn route() -> CacheOptions {
        CacheOptions {
            obey_request: false,
            ttl: None,
            stale_while_revalidate: None,
            stale_if_error: None,
            hit_for_miss: SECOND,
        }
    }

    type Pairs<'a> = &'a [(&'static str, &'a str)];

    fn lifetime(pairs: Pairs<'_>, caching: &CacheOptions, jitter: u64) -> Option<ReplyLifetime> {
        let headers: HeaderMap = pairs
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap()))
            .collect();
        let cache_control = CacheControl::from_reply(&headers);
        let now = NOW + Duration::from_secs(1_000_000);
        let received = ReceivedReply {
            status: StatusCode::OK,
            headers: &headers,
            cache_control: &cache_control,
            now,
            response_delay: SECOND * 3,
            jitter,
        };
        ReplyLifetime::compute(&received, caching)
    }

    fn at(seconds: u64) -> String {
        httpdate::fmt_http_date(NOW + Duration::from_secs(seconds))
    }

    /// With this jitter, a stated lifetime stays as it is.
    const NO_JITTER: u64 = 10;

    #[test]
    fn lifetime_and_age_follow_rfc_9111() {
        let now = at(1_000_000);
        let earlier = at(999_940);
        let later = at(1_000_060);
        let table: [(Pairs<'_>, Option<(u64, u64)>); 16] = [
            (&[], None),
            (&[("cache-control", "public")], None),
            (&[("cache-control", "max-age=60")], Some((60, 0))),
            (&[("cache-control", "max-age=60, s-maxage=5")], Some((5, 0))),
            (&[("cache-control", "max-age=60"), ("expires", &earlier)], Some((60, 0))),
            (&[("expires", &later)], Some((60, 0))),
            (&[("expires", &later), ("date", &now)], Some((60, 0))),
            (&[("expires", &later), ("date", &earlier)], Some((120, 60))),
            (&[("expires", &earlier)], Some((0, 0))),
            (&[("expires", "0")], Some((0, 0))),
            (&[("cache-control", "max-age=60"), ("date", &earlier)], Some((60, 60))),
            (&[("cache-control", "max-age=60"), ("date", &later)], Some((60, 0))),
            (&[("cache-control", "max-age=60"), ("age", "7")], Some((60, 10))),
            (&[("cache-control", "max-age=60"), ("age", "7, 0")], Some((60, 10))),
            (&[("cache-control", "max-age=60"), ("age", "7"), ("age", "0")], Some((60, 10))),
            (&[("cache-control", "max-age=60"), ("age", "7"), ("date", &earlier)], Some((60, 60))),
        ];
        for (pairs, wanted) in table {
            let found = lifetime(pairs, &route(), NO_JITTER)
                .map(|lifetime| (lifetime.fresh_for.as_secs(), lifetime.initial_age.as_secs()));
            assert_eq!(found, wanted, "{pairs:?}");
        }
    }

    #[test]
    fn the_routes_ttl_applies_only_if_the_reply_states_no_lifetime() {
        let caching = CacheOptions { ttl: Some(SECOND * 100), ..route() };
        let of = |pairs: &[(&'static str, &str)], jitter| lifetime(pairs, &caching, jitter).unwrap().fresh_for;
        assert_eq!(of(&[], 10), SECOND * 100);
        assert_eq!(of(&[("cache-control", "max-age=0")], NO_JITTER), Duration::ZERO);
        assert_eq!(of(&[("expires", "never")], NO_JITTER), Duration::ZERO);
        // Jitter moves the route's `ttl` by a tenth both ways; it only shortens a stated lifetime.
        assert_eq!((of(&[], 0), of(&[], 20)), (SECOND * 90, SECOND * 110));
        let stated = [("cache-control", "max-age=100")];
        assert_eq!((of(&stated, 0), of(&stated, 10)), (SECOND * 90, SECOND * 100));
    }

    #[test]
    fn the_reply_decides_on_stale_use_before_the_route_does() {
        let caching =
            CacheOptions { stale_while_revalidate: Some(SECOND * 5), stale_if_error: Some(SECOND * 6), ..route() };
        let of = |line: &str| {
            let lifetime = lifetime(&[("cache-control", line)], &caching, NO_JITTER).unwrap();
            (lifetime.stale_while_revalidate.as_secs(), lifetime.stale_if_error.as_secs(), lifetime.allows_max_stale)
        };
        let table = [
            ("max-age=1", (5, 6, true)),
            ("max-age=1, stale-while-revalidate=9", (9, 6, true)),
            ("max-age=1, stale-if-error=0", (5, 0, true)),
            ("max-age=1, must-revalidate, stale-if-error=9", (0, 0, false)),
            ("max-age=1, proxy-revalidate", (0, 0, false)),
            ("max-age=1, no-cache", (0, 0, false)),
            ("s-maxage=1", (0, 0, false)),
            ("s-maxage=1, stale-while-revalidate=9", (9, 0, false)),
        ];
        for (line, wanted) in table {
            assert_eq!(of(line), wanted, "{line}");
        }
    }

    #[test]
    fn reuse_depends_on_age_and_the_requests_directives() {
        let lifetime =
            lifetime(&[("cache-control", "max-age=10, stale-while-revalidate=5")], &route(), NO_JITTER).unwrap();
        let none = CacheControl::default();
        let request = |line: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::CACHE_CONTROL, HeaderValue::from_str(line).unwrap());
            CacheControl::from_request(&headers)
        };
        let table = [
            (0, none, ReuseDecision::Serve),
            (9, none, ReuseDecision::Serve),
            (10, none, ReuseDecision::ServeAndRefresh),
            (14, none, ReuseDecision::ServeAndRefresh),
            (15, none, ReuseDecision::Validate),
            (1, request("no-cache"), ReuseDecision::Validate),
            (5, request("max-age=4"), ReuseDecision::Validate),
            (4, request("max-age=4"), ReuseDecision::Serve),
            (5, request("min-fresh=5"), ReuseDecision::Validate),
            (4, request("min-fresh=5"), ReuseDecision::Serve),
            (20, request("max-stale"), ReuseDecision::ServeAndRefresh),
            (20, request("max-stale=9"), ReuseDecision::Validate),
            (19, request("max-stale=9"), ReuseDecision::ServeAndRefresh),
        ];
        for (age, request_control, wanted) in table {
            assert_eq!(lifetime.reuse(SECOND * age, &request_control), wanted, "{age} {request_control:?}");
        }
        assert_eq!((lifetime.ttl(SECOND * 3), lifetime.ttl(SECOND * 12)), (7, -2));
        let strict = ReplyLifetime { allows_max_stale: false, stale_while_revalidate: Duration::ZERO, ..lifetime };
        assert_eq!(strict.reuse(SECOND * 11, &request("max-stale")), ReuseDecision::Validate);
        let no_cache = ReplyLifetime { always_validate: true, ..lifetime };
        assert_eq!(no_cache.reuse(Duration::ZERO, &none), ReuseDecision::Validate);
        assert!(lifetime.covers_error(SECOND) && !no_cache.covers_error(SECOND));
    }

    #[test]
    fn a_reply_is_stored_as_long_as_it_can_be_used() {
        let retention = |line: &str, has_validator| {
            let lifetime = lifetime(&[("cache-control", line), ("age", "0")], &route(), NO_JITTER).unwrap();
            lifetime.retention(has_validator, SECOND * 100).as_secs()
        };
        // Three seconds old on arrival: the response delay counts because of the `Age` header.
        assert_eq!(retention("max-age=10", false), 7);
        assert_eq!(retention("max-age=0", false), 0);
        assert_eq!(retention("max-age=0", true), 97);
        assert_eq!(retention("max-age=10, stale-if-error=20", false), 27);
        assert_eq!(retention("no-cache, max-age=10", false), 0);
        assert_eq!(retention("no-cache, max-age=10", true), 97);
        assert_eq!(retention("no-cache", true), 97);
    }
}
