//! Tells the functions of a project from those of others in its namespace.

use std::collections::BTreeMap;

use onrush_project::manifest::Manifest;
use onrush_proto::v1::{ListAppsRequest, ListSecretsRequest, Secret};
use onrush_types::Label;

use crate::{client::ApiClient, error::CliError};

pub(super) struct NamespaceUsers<'a> {
    client: &'a ApiClient,
    namespace: &'a Label,
    manifest: &'a Manifest,
    /// The application of each function that has one.
    owners: BTreeMap<String, String>,
}

impl<'a> NamespaceUsers<'a> {
    pub(super) async fn read(
        client: &'a ApiClient,
        namespace: &'a Label,
        manifest: &'a Manifest,
    ) -> Result<Self, CliError> {
        let listed = client.apps().list(ListAppsRequest { namespace: namespace.to_string() }).await;
        let mut owners = BTreeMap::new();
        for app in empty_if_forbidden(listed)?.apps {
            let released = app.releases.iter().take(1).flat_map(|newest| newest.functions.keys().map(String::as_str));
            let left = app.left.iter().filter_map(|resource| resource.strip_prefix("function "));
            owners.extend(released.chain(left).map(|function| (function.to_owned(), app.name.clone())));
        }
        Ok(Self { client, namespace, manifest, owners })
    }

    /// The application that owns a function.
    pub(super) fn owner_of(&self, function: &str) -> Option<&str> {
        self.owners.get(function).map(String::as_str)
    }

    /// Whether the manifest's application owns the function or, if no application does, the manifest lists it.
    pub(super) fn is_own(&self, function: &str) -> bool {
        match self.owner_of(function) {
            Some(owner) => self.manifest.app.as_ref().is_some_and(|app| app.as_str() == owner),
            None => self.manifest.functions.keys().any(|name| name.as_str() == function),
        }
    }

    /// The namespace's secrets, with the functions that use them.
    pub(super) async fn list_secrets(&self) -> Result<Vec<Secret>, CliError> {
        let request = ListSecretsRequest { namespace: self.namespace.to_string(), fresh: true, ..Default::default() };
        Ok(empty_if_forbidden(self.client.secrets().list(request).await)?.secrets)
    }
}

/// Without the permission, the change that follows is refused anyway, and with a better message.
pub(super) fn empty_if_forbidden<T: Default>(reply: tonic::Result<tonic::Response<T>>) -> Result<T, CliError> {
    match reply {
        Err(status) if status.code() == tonic::Code::PermissionDenied => Ok(T::default()),
        reply => Ok(reply?.into_inner()),
    }
}
