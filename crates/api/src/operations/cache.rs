//! Purging caches.

use std::sync::Arc;

use onrush_cache::{PurgeOutcome, PurgeSelection};
use onrush_catalog::Catalog;
use onrush_types::{Code, Label};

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
        let purges = Arc::clone(&self.parts.purges);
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
    let exists = |name: &str| catalog.functions_in(namespace).any(|function| function.name.name.as_str() == name);
    match selection.functions.iter().find(|name| !exists(name)) {
        Some(name) => not_found(format!("no function {name:?}")),
        None => Ok(()),
    }
}
