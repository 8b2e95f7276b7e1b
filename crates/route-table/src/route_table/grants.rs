//! Which namespaces may serve a host. This is checked for each request, because a route for `*.` or for every host
//! reaches hosts that it does not name, and because a route may be older than a grant.

use std::collections::{HashMap, HashSet};

use imbl::OrdMap;
use onrush_types::Label;

use super::HostPriority;

pub(super) type CatalogGrants = OrdMap<String, Label>;

#[derive(Default)]
pub(super) struct Grants {
    /// The catalog's grants from which these were built.
    source: CatalogGrants,
    exact: HashMap<String, Label>,
    /// By parent domain, without `*.`.
    wildcard: HashMap<String, Label>,
}

/// The routes that may serve one host.
#[derive(Clone, Copy)]
pub(super) enum HostAccess<'t> {
    /// No grant covers the host.
    Open,
    Owned(&'t Label),
    /// This namespace has the wildcard, but another one has routes on the host.
    ExemptFrom(&'t Label),
}

impl Grants {
    pub(super) fn new(source: &CatalogGrants) -> Self {
        let mut grants = Self { source: source.clone(), ..Self::default() };
        for (host, owner) in source {
            match host.strip_prefix("*.") {
                Some(parent) => grants.wildcard.insert(parent.to_owned(), owner.clone()),
                None => grants.exact.insert(host.clone(), owner.clone()),
            };
        }
        grants
    }

    pub(super) fn is_built_from(&self, source: &CatalogGrants) -> bool {
        self.source.ptr_eq(source) || (self.source.is_empty() && source.is_empty())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.source.is_empty()
    }

    /// Agrees with `Catalog::is_host_granted`. `routed` has the namespaces with a route for exactly this host.
    pub(super) fn access(&self, host: &str, parent: Option<&str>, routed: Option<&HashSet<Label>>) -> HostAccess<'_> {
        if let Some(owner) = self.exact.get(host) {
            return HostAccess::Owned(owner);
        }
        let Some(owner) = parent.and_then(|parent| self.wildcard.get(parent)) else { return HostAccess::Open };
        let has_others = routed.is_some_and(|namespaces| namespaces.iter().any(|namespace| namespace != owner));
        if has_others { HostAccess::ExemptFrom(owner) } else { HostAccess::Owned(owner) }
    }
}

impl HostAccess<'_> {
    pub(super) fn permits(self, namespace: &Label, priority: HostPriority) -> bool {
        match self {
            Self::Open => true,
            Self::Owned(owner) => namespace == owner,
            Self::ExemptFrom(owner) => namespace != owner || priority != HostPriority::Wildcard,
        }
    }
}
