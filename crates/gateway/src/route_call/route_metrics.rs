//! Metrics of routes: how often a reply is shared and why not, and the waiting rooms.

use http::{HeaderMap, header::CACHE_STATUS};
use metrics::{Counter, Gauge};

const CACHE_REQUESTS: &str = "onrush_gateway_cache_requests_total";
const ADMISSIONS: &str = "onrush_gateway_waiting_room_admissions_total";
const WAITING: &str = "onrush_gateway_waiting_room_tickets";

/// The last member of `Cache-Status` contains one of these texts. The first match has the label of its result.
const RESULTS: [(&str, &str); 11] = [
    ("hit; ttl=-", "stale"),
    ("; hit", "hit"),
    ("; collapsed", "collapsed"),
    ("fwd=method", "method"),
    ("fwd=request", "request"),
    ("fwd=stale", "expired"),
    ("hit-for-miss", "not-storable"),
    ("fwd=miss", "no-cache"),
    ("fwd=vary-miss", "vary"),
    // With or without `stored`, which the head of a streamed reply cannot promise.
    ("fwd=uri-miss", "new-url"),
    ("fwd=bypass", "bypass"),
];

/// A header that keeps a request from being shared.
#[derive(Debug, Clone, Copy)]
pub(super) enum PersonalHeader {
    Authorization,
    Cookie,
}

/// Handles are created once, so that a request needs no lookup.
pub(crate) struct RouteMetrics {
    results: [Counter; RESULTS.len()],
    authorization: Counter,
    cookie: Counter,
    pub(super) admissions: Counter,
    pub(crate) waiting: Gauge,
}

impl RouteMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new() -> Self {
        metrics::describe_counter!(
            CACHE_REQUESTS,
            "replies on routes with `cache` or `coalesce`, by `result`: `hit`, `stale` and `collapsed` needed no call; \
             the reasons for a call are `new-url`, `expired`, `vary`, `not-storable`, `cookie`, `authorization`, \
             `method`, `request`, `no-cache` and `bypass`"
        );
        metrics::describe_counter!(ADMISSIONS, "new users that waiting rooms have admitted on this gateway");
        metrics::describe_gauge!(WAITING, "tickets in all waiting rooms, on all gateways together");
        let counter = |result: &'static str| metrics::counter!(CACHE_REQUESTS, "result" => result);
        Self {
            results: RESULTS.map(|(_, result)| counter(result)),
            authorization: counter("authorization"),
            cookie: counter("cookie"),
            admissions: metrics::counter!(ADMISSIONS),
            waiting: metrics::gauge!(WAITING),
        }
    }

    /// Counts a response by what its client is told. Refusals and files have no `Cache-Status`.
    pub(super) fn count_sharing(&self, response: &HeaderMap, personal: Option<PersonalHeader>) {
        let status = response.get_all(CACHE_STATUS).iter().next_back().and_then(|value| value.to_str().ok());
        let Some(index) = status.and_then(find_result) else { return };
        let counter = match (RESULTS[index].1, personal) {
            ("bypass", Some(PersonalHeader::Authorization)) => &self.authorization,
            ("bypass", Some(PersonalHeader::Cookie)) => &self.cookie,
            _ => &self.results[index],
        };
        counter.increment(1);
    }
}

/// An index of [`RESULTS`]; `None` if the last member is from another cache.
fn find_result(status: &str) -> Option<usize> {
    let own = status.rsplit(',').next()?.trim_start().strip_prefix("onrush")?;
    RESULTS.iter().position(|(text, _)| own.contains(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cache_status_has_its_result() {
        for (status, expected) in [
            ("onrush; hit; ttl=53", "hit"),
            ("cdn; fwd=uri-miss, onrush; hit; ttl=-4", "stale"),
            ("onrush; fwd=uri-miss; ttl=60; stored", "new-url"),
            ("onrush; fwd=uri-miss", "new-url"),
            ("onrush; fwd=uri-miss; ttl=60; stored; collapsed", "collapsed"),
            ("onrush; fwd=stale; fwd-status=304; ttl=60; stored", "expired"),
            ("onrush; fwd=bypass; detail=hit-for-miss", "not-storable"),
            ("onrush; fwd=bypass", "bypass"),
            ("onrush; fwd=miss", "no-cache"),
        ] {
            assert_eq!(RESULTS[find_result(status).unwrap()].1, expected, "{status}");
        }
        assert_eq!(find_result("cdn; hit"), None);
    }
}
