//! Purging caches.

use std::sync::Arc;

use onrush_cache::{PurgeOutcome, PurgeSelection};
use onrush_catalog::Catalog;
use onrush_types::{Code, Label, RouteSpec};

use super::acquire_permit;
use crate::{Api, ApiError};

impl Api {
    /// Purges on all nodes, and records it in the audit log. The caller has checked the permission.
    pub(crate) async fn purge_cache(
        self: &Arc<Self>,
        namespace: Label,
        selection: PurgeSelection,
    ) -> Result<PurgeOutcome, ApiError> {
        let permit = acquire_permit(&self.purges, "purges")?;
        // This node's catalog may be behind. Otherwise a purge needs no quorum.
        if check_names(&*self.catalog(false).await?, &namespace, &selection).is_err() {
            check_names(&*self.catalog(true).await?, &namespace, &selection)?;
        }
        let purges = Arc::clone(&self.deps.purges);
        let purge = async move {
            purges.purge(&namespace, selection).await.map_err(|error| ApiError::bad_request(error.to_string()))
        };
        self.run_owned(permit, purge).await
    }
}

/// With a mistyped name, a purge would succeed and drop nothing.
fn check_names(catalog: &Catalog, namespace: &Label, selection: &PurgeSelection) -> Result<(), ApiError> {
    let not_found = |what: String| Err(ApiError::new(Code::NotFound, format!("namespace {namespace} has {what}")));
    if catalog.functions_in(namespace).next().is_none() {
        return not_found("no functions, so nothing is cached for it: name the namespace of your project".to_owned());
    }
    if let Some(url) =
        selection.urls.iter().chain(&selection.prefixes).find(|url| is_of_others(catalog, namespace, url))
    {
        return not_found(format!(
            "no route for {url}, which another namespace serves: name that one with --env or --namespace"
        ));
    }
    let exists = |name: &str| catalog.functions_in(namespace).any(|function| function.name.name.as_str() == name);
    match selection.functions.iter().find(|name| !exists(name)) {
        Some(name) => not_found(format!("no function {name:?}")),
        None => Ok(()),
    }
}

/// Whether only other namespaces can have cached responses for this URL, because their routes have its host.
fn is_of_others(catalog: &Catalog, namespace: &Label, url: &str) -> bool {
    let Ok(uri) = url.parse::<http::Uri>() else { return false };
    let Some(host) = uri.host().map(str::to_ascii_lowercase) else { return false };
    let has_host = |route: &RouteSpec| {
        let parent = host.split_once('.').map(|(_, parent)| parent);
        route.host.as_ref().is_some_and(|own| *own == host || (parent.is_some() && own.strip_prefix("*.") == parent))
    };
    let (own, others): (Vec<_>, Vec<_>) = catalog.routes.values().partition(|route| route.name.namespace == *namespace);
    let others: Vec<_> = others.into_iter().filter(|route| has_host(&route.spec)).collect();
    let leaves_paths = !others.iter().any(|route| route.spec.path.starts_with("/{*"));

    let is_served = own.iter().any(|route| has_host(&route.spec) || (route.spec.host.is_none() && leaves_paths));
    let may_fetch = catalog.functions_in(namespace).any(|function| {
        let spec = &function.latest.spec;
        spec.fetch_cache || spec.pictures.as_ref().is_some_and(|pictures| !pictures.remote.is_empty())
    });
    !others.is_empty() && !is_served && !may_fetch && !uri.path().starts_with("/function/")
}
