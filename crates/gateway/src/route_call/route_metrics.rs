//! Metrics of routes: how often a reply is shared and why not, and the waiting rooms.

use http::{HeaderMap, header::CACHE_STATUS};
use metrics::{Counter, Gauge};
use onrush_stats::CacheResult;

const CACHE_REQUESTS: &str = "onrush_gateway_cache_requests_total";
const ADMISSIONS: &str = "onrush_gateway_waiting_room_admissions_total";
const WAITING: &str = "onrush_gateway_waiting_room_tickets";

/// The last member of `Cache-Status` contains one of these texts. The first match counts.
const RESULTS: [(&str, CacheResult); 11] = [
    ("hit; ttl=-", CacheResult::Stale),
    ("; hit", CacheResult::Hit),
    ("; collapsed", CacheResult::Collapsed),
    ("fwd=method", CacheResult::Method),
    ("fwd=request", CacheResult::Request),
    ("fwd=stale", CacheResult::Expired),
    ("hit-for-miss", CacheResult::NotStorable),
    ("fwd=miss", CacheResult::NoCache),
    ("fwd=vary-miss", CacheResult::Vary),
    // With or without `stored`, which the head of a streamed reply cannot promise.
    ("fwd=uri-miss", CacheResult::NewUrl),
    ("fwd=bypass", CacheResult::Bypass),
];

/// A header that keeps a request from being shared.
#[derive(Debug, Clone, Copy)]
pub(super) enum PersonalHeader {
    Authorization,
    Cookie,
}

/// Handles are created once, so that a request needs no lookup.
pub(crate) struct RouteMetrics {
    results: [Counter; CacheResult::ALL.len()],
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
        Self {
            results: CacheResult::ALL.map(|result| metrics::counter!(CACHE_REQUESTS, "result" => result.name())),
            admissions: metrics::counter!(ADMISSIONS),
            waiting: metrics::gauge!(WAITING),
        }
    }

    pub(super) fn count_cache_result(&self, result: CacheResult) {
        self.results[result as usize].increment(1);
    }
}

/// Classifies a response by what its client is told. Refusals and files have no `Cache-Status`.
pub(super) fn find_cache_result(response: &HeaderMap, personal: Option<PersonalHeader>) -> Option<CacheResult> {
    let status = response.get_all(CACHE_STATUS).iter().next_back()?.to_str().ok()?;
    Some(match (find_result(status)?, personal) {
        (CacheResult::Bypass, Some(PersonalHeader::Authorization)) => CacheResult::Authorization,
        (CacheResult::Bypass, Some(PersonalHeader::Cookie)) => CacheResult::Cookie,
        (result, _) => result,
    })
}

/// `None` if the last member is from another cache.
fn find_result(status: &str) -> Option<CacheResult> {
    let own = status.rsplit(',').next()?.trim_start().strip_prefix("onrush")?;
    RESULTS.iter().find(|(text, _)| own.contains(text)).map(|(_, result)| *result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cache_status_has_its_result() {
        for (status, expected) in [
            ("onrush; hit; ttl=53", CacheResult::Hit),
            ("cdn; fwd=uri-miss, onrush; hit; ttl=-4", CacheResult::Stale),
            ("onrush; fwd=uri-miss; ttl=60; stored", CacheResult::NewUrl),
            ("onrush; fwd=uri-miss", CacheResult::NewUrl),
            ("onrush; fwd=uri-miss; ttl=60; stored; collapsed", CacheResult::Collapsed),
            ("onrush; fwd=stale; fwd-status=304; ttl=60; stored", CacheResult::Expired),
            ("onrush; fwd=bypass; detail=hit-for-miss", CacheResult::NotStorable),
            ("onrush; fwd=bypass", CacheResult::Bypass),
            ("onrush; fwd=miss", CacheResult::NoCache),
        ] {
            assert_eq!(find_result(status), Some(expected), "{status}");
        }
        assert_eq!(find_result("cdn; hit"), None);
    }
}
