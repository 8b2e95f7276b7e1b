//! Operations on secrets. Values are encrypted here, and never decrypted for a client.

use std::{collections::BTreeMap, sync::Arc};

use onrush_catalog::{Catalog, Command, SecretRecord};
use onrush_types::{Label, RequestId, Revision, SecretName, SecretValue};

use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
};

/// A request to set a secret.
#[derive(Debug, Clone)]
pub struct SecretRequest {
    /// The name of the secret.
    pub name: SecretName,
    /// The new value.
    pub value: SecretValue,
    /// The id of the request; a repeated request returns the first outcome.
    pub request: RequestId,
}

/// A secret and the functions that use it.
#[derive(Debug, Clone)]
pub struct SecretWithUsers {
    /// The secret, with its encrypted value.
    pub record: Arc<SecretRecord>,
    /// The names of the functions.
    pub users: Vec<Label>,
}

impl Api {
    /// Sets a secret. Returns the revision, and the names of live nodes that had not applied it in time.
    pub async fn set_secret(self: &Arc<Self>, request: SecretRequest) -> Result<(Revision, Vec<String>), ApiError> {
        let SecretRequest { name, value, request } = request;
        audit::about(AuditedChange::new("secret set", format_args!("{}/{}", name.namespace, name.name), Some(request)));
        self.allow(Some(&name.namespace), Operation::ChangeSecret)?;
        // Read fresh, because the catalog only accepts values that are encrypted with the current key.
        let key = self.catalog(true).await?.keys.current;
        let value = self.parts.vault.seal(&name, &value, key);
        let value = value.map_err(|error| ApiError::new(error.code(), error.to_string()))?;
        let changed = self.change(request, Command::SetSecret { name, value }).await;
        let is_current = |catalog: &Catalog| catalog.keys.current == key;
        let revision = changed.map_err(|error| self.mark_outdated(error, is_current))?;
        let laggards = self.parts.control.laggards(revision, self.config.spread_timeout).await;
        Ok((revision, self.node_names(&laggards).await?))
    }

    /// Secrets of one namespace, or of all that the caller may read, by name.
    pub async fn secrets(&self, namespace: Option<Label>, fresh: bool) -> Result<Vec<SecretWithUsers>, ApiError> {
        self.allow_list(namespace.as_ref(), Operation::ListSecrets)?;
        let catalog = self.catalog(fresh).await?;
        let mut by_namespace = BTreeMap::<&Label, Vec<&Arc<SecretRecord>>>::new();
        for secret in catalog.secrets.values() {
            let own = &secret.name.namespace;
            if namespace.as_ref().map_or_else(|| self.may(Some(own), Operation::ListSecrets), |wanted| wanted == own) {
                by_namespace.entry(own).or_default().push(secret);
            }
        }
        let mut shown = Vec::new();
        for (namespace, secrets) in by_namespace {
            let users = catalog.users_of_secrets(namespace);
            shown.extend(secrets.into_iter().map(|secret| {
                let users = users.get(secret.name.name.as_str()).into_iter().flatten();
                SecretWithUsers { record: Arc::clone(secret), users: users.map(|name| (*name).clone()).collect() }
            }));
        }
        Ok(shown)
    }

    /// Removes a secret that no function names.
    pub async fn remove_secret(self: &Arc<Self>, name: SecretName, request: RequestId) -> Result<Revision, ApiError> {
        self.change(request, Command::RemoveSecret { name }).await
    }
}
