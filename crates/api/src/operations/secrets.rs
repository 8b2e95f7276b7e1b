//! Operations on secrets. Values are encrypted here, and never decrypted for a client.

use std::{collections::BTreeMap, sync::Arc};

use onrush_catalog::{Catalog, Command, SecretRecord};
use onrush_types::{Label, RequestId, Revision, SecretName, SecretValue};

use super::{Change, change::fingerprint};
use crate::{
    Api, ApiError, Operation,
    access::caller_identity,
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
        let change = self.identify_secret_request(request, &name, &value);
        // Read fresh, because the catalog only accepts values that are encrypted with the current key.
        let key = self.catalog(true).await?.keys.current;
        let value = self.deps.vault.seal(&name, &value, key);
        let value = value.map_err(|error| ApiError::new(error.code(), error.to_string()))?;
        let committed = self.commit_allowed(change, Command::SetSecret { name, value }).await;
        let is_current = |catalog: &Catalog| catalog.keys.current == key;
        let revision = committed.map_err(|error| self.mark_outdated(error, is_current))?.revision;
        let laggards = self.await_spread(revision).await;
        Ok((revision, self.node_names(&laggards).await?))
    }

    /// The fingerprint is an HMAC with the cluster's keys, so a copy of the catalog does not confirm a guess of the
    /// value. It covers the caller, so that others cannot test guesses by repeating the id.
    fn identify_secret_request(&self, request: RequestId, name: &SecretName, value: &SecretValue) -> Change {
        let caller = caller_identity().unwrap_or_default();
        let sent = fingerprint(&[name.to_string().as_bytes(), value.expose().as_bytes(), caller.as_bytes()]);
        let keyed = self.deps.vault.derive_keys("request fingerprints", &sent.to_string());
        let mut change = Change::new(request, &[]);
        change.fingerprints = keyed.iter().map(onrush_trust::Secret::hash).collect();
        change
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
