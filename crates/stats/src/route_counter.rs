//! What a request on a route is counted as, and the counter that it passes.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use onrush_types::RouteName;

use crate::redaction::count_public_segments;

/// The classes of responses, by the first digit of their status. `cancelled`: the client has left before the response.
pub const STATUS_CLASSES: [&str; 6] = ["cancelled", "1xx", "2xx", "3xx", "4xx", "5xx"];

/// A number for each status class, then one for each cache result.
pub(crate) const COLUMNS: usize = STATUS_CLASSES.len() + CacheResult::ALL.len();

/// Whether a route with `cache` or `coalesce` has shared a reply, or why it needed a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CacheResult {
    /// A fresh stored reply.
    Hit,
    /// An expired reply that may still be used.
    Stale,
    /// The reply to an identical call in flight.
    Collapsed,
    /// Nothing is stored for the URL.
    NewUrl,
    /// The stored reply has expired.
    Expired,
    /// A header in `Vary` has another value.
    Vary,
    /// The previous reply could not be stored.
    NotStorable,
    /// The request has cookies.
    Cookie,
    /// The request has credentials.
    Authorization,
    /// The method is neither GET nor HEAD.
    Method,
    /// The client demands a new reply.
    Request,
    /// The route only coalesces.
    NoCache,
    /// The request has a range, a precondition or a body.
    Bypass,
}

impl CacheResult {
    /// In the order of their discriminants.
    pub const ALL: [Self; 13] = [
        Self::Hit,
        Self::Stale,
        Self::Collapsed,
        Self::NewUrl,
        Self::Expired,
        Self::Vary,
        Self::NotStorable,
        Self::Cookie,
        Self::Authorization,
        Self::Method,
        Self::Request,
        Self::NoCache,
        Self::Bypass,
    ];

    /// The name in metrics and in the API.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hit => "hit",
            Self::Stale => "stale",
            Self::Collapsed => "collapsed",
            Self::NewUrl => "new-url",
            Self::Expired => "expired",
            Self::Vary => "vary",
            Self::NotStorable => "not-storable",
            Self::Cookie => "cookie",
            Self::Authorization => "authorization",
            Self::Method => "method",
            Self::Request => "request",
            Self::NoCache => "no-cache",
            Self::Bypass => "bypass",
        }
    }
}

/// The requests of one route in the current second. The route holds it, so a request needs no lookup, lock or clock.
#[derive(Debug)]
pub struct RouteCounter {
    pub(crate) route: RouteName,
    /// Later segments of its paths are secret.
    pub(crate) public_segments: usize,
    counts: [AtomicU32; COLUMNS],
}

impl RouteCounter {
    pub(crate) fn new(route: &RouteName, route_path: &str) -> Self {
        Self { route: route.clone(), public_segments: count_public_segments(route_path), counts: Default::default() }
    }

    /// Counts a request by the status of its response, or as cancelled. Returns the previous count of that class.
    pub(crate) fn count_request(&self, status: Option<u16>) -> u32 {
        let class = usize::from(status.unwrap_or(0) / 100).min(STATUS_CLASSES.len() - 1);
        self.counts[class].fetch_add(1, Relaxed)
    }

    /// In addition to [`CallStats::count_route_request`](crate::CallStats::count_route_request).
    pub fn count_cache_result(&self, result: CacheResult) {
        self.counts[STATUS_CLASSES.len() + result as usize].fetch_add(1, Relaxed);
    }

    /// What was counted since the last time, if anything.
    pub(crate) fn take(&self) -> Option<[u32; COLUMNS]> {
        let has_counts = self.counts.iter().any(|count| count.load(Relaxed) > 0);
        has_counts.then(|| self.counts.each_ref().map(|count| count.swap(0, Relaxed)))
    }
}
