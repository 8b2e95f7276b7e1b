//! The callers that `auth` has admitted, for what outlasts a request: idempotency keys and held connections.

use std::time::Duration;

use http::HeaderMap;
use onrush_types::RouteName;

use super::FilterStack;

/// The owner of valid credentials.
#[derive(Debug)]
pub struct VerifiedCaller {
    /// The same on all gateways, and after a token is renewed.
    pub name: String,
    /// `None` if the credentials do not expire.
    pub valid_for: Option<Duration>,
}

impl FilterStack {
    /// The routes whose `auth` a request passes, with their filters. `own` names the route of these filters.
    pub fn routes_with_auth<'a>(&'a self, own: &'a RouteName) -> impl Iterator<Item = (&'a RouteName, &'a Self)> {
        let inherited = self.inherited.iter().map(|other| (&other.route, &other.filters));
        [(own, self)].into_iter().chain(inherited).filter(|(_, filters)| filters.auth.is_some())
    }

    /// The headers that the route's own `auth` reads.
    pub fn select_credentials(&self, headers: &HeaderMap) -> HeaderMap {
        let names = self.auth.iter().flat_map(|auth| auth.credential_headers());
        names.filter_map(|name| Some((name.clone(), headers.get(name)?.clone()))).collect()
    }

    /// `None` unless the route's own `auth` accepts these headers.
    pub fn identify_caller(&self, headers: &HeaderMap) -> Option<VerifiedCaller> {
        self.auth.as_ref()?.identify(headers)
    }
}
