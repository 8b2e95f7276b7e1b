//! Hosts: to which namespace they are granted, and their certificates.

use std::sync::Arc;

use onrush_acme::{CertificateStatus, read_certificates};
use onrush_catalog::Command;
use onrush_types::{Label, RequestId, Revision};

use crate::{Api, ApiError, Operation};

impl Api {
    /// Grants a host to a namespace or, without one, revokes the grant.
    pub(crate) async fn grant_host(
        self: &Arc<Self>,
        host: &str,
        namespace: Option<Label>,
        request: RequestId,
    ) -> Result<Revision, ApiError> {
        let host = host.trim().trim_end_matches('.').to_ascii_lowercase();
        self.change(request, Command::GrantHost { host, namespace }).await
    }

    /// The hosts that are granted to one namespace, or to any that the caller may read.
    pub(crate) async fn granted_hosts(&self, namespace: Option<&Label>) -> Result<Vec<(String, Label)>, ApiError> {
        self.allow_list(namespace, Operation::ReadRoutes)?;
        let is_shown = |owner: &Label| {
            namespace.is_none_or(|wanted| wanted == owner) && self.may(Some(owner), Operation::ReadRoutes)
        };
        let catalog = self.catalog(false).await?;
        let shown = catalog.hosts.iter().filter(|(_, owner)| is_shown(owner));
        Ok(shown.map(|(host, owner)| (host.clone(), owner.clone())).collect())
    }

    /// The state of the certificates from ACME for the hosts of the routes that the caller may read.
    pub(super) fn certificates(&self) -> Vec<CertificateStatus> {
        let catalog = self.deps.store.watch().borrow().clone();
        let mut certificates = read_certificates(&catalog, &self.deps.vault, &self.config.acme, self.now_ms());
        certificates.retain(|certificate| {
            let mut routes =
                catalog.routes.values().filter(|route| route.spec.host.as_ref() == Some(&certificate.host));
            routes.any(|route| self.may(Some(&route.name.namespace), Operation::ReadRoutes))
        });
        certificates
    }
}
