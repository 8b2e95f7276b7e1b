//! Filters of other routes that a request must pass in addition to those of its own route.

use onrush_invoke::InvokeError;
use onrush_types::RouteName;

use super::FilterStack;
use crate::FilterRejection;

/// Which filters of another route apply. Each level includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Inheritance {
    /// `ip-allow`, `waiting-room` and `auth`, with the `rate-limit` that keeps clients from guessing credentials.
    Guards,
    /// Also `rate-limit`, `concurrency-limit`, `body-limit` and `timeout`.
    Limits,
    /// Also `headers`.
    Headers,
}

/// The part of another route's filters that applies to a request. It shares that route's counters.
#[derive(Clone)]
pub(crate) struct InheritedFilters {
    pub(super) route: RouteName,
    pub(super) filters: FilterStack,
}

impl InheritedFilters {
    /// Names the route in a refusal, because the request's own route does not explain it.
    pub(super) fn explain(&self, rejection: FilterRejection) -> FilterRejection {
        let FilterRejection::Refused { error, header, by } = rejection else { return rejection };
        let message = format!("{}; the route {} also covers this request", error.message(), self.route);
        let mut explained = InvokeError::refused(error.code, message);
        explained.retry_after = error.retry_after;
        FilterRejection::Refused { error: explained, header, by }
    }
}

impl FilterStack {
    /// Whether the route has `auth`, `ip-allow` or `waiting-room`.
    pub const fn has_guards(&self) -> bool {
        self.auth.is_some() || self.ip_allow.is_some() || self.waiting_room.is_some()
    }

    /// Whether the route has a filter that other requests can inherit.
    pub const fn has_restrictions(&self) -> bool {
        self.has_guards()
            || self.rate_limit.is_some()
            || self.concurrency_limit.is_some()
            || self.body_limit.is_some()
            || self.timeout.is_some()
            || self.headers.is_some()
    }

    /// Adds filters of another route.
    pub fn inherit(&mut self, route: &RouteName, other: &Self, inheritance: Inheritance) {
        let mut filters = Self { ip_allow: other.ip_allow.clone(), auth: other.auth.clone(), ..Self::default() };
        filters.rate_limit = other.rate_limit.clone().filter(|limit| other.auth.is_some() && limit.runs_before_auth());
        if inheritance >= Inheritance::Limits {
            filters.rate_limit.clone_from(&other.rate_limit);
            filters.concurrency_limit.clone_from(&other.concurrency_limit);
            filters.body_limit.clone_from(&other.body_limit);
            filters.timeout.clone_from(&other.timeout);
        }
        if inheritance >= Inheritance::Headers {
            filters.headers.clone_from(&other.headers);
        }

        // The reply may depend on the caller or on headers, which are not part of this route's cache key.
        if other.has_guards() || filters.headers.is_some() {
            self.sharing = None;
        }
        self.inherited.push(InheritedFilters { route: route.clone(), filters });
    }
}
