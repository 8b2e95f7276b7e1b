//! Which secrets a namespace has, and which functions use them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use onrush_types::{Label, Qualifier, Revision};

use super::Catalog;
use crate::{FunctionVersion, SecretRecord, in_namespace};

impl Catalog {
    /// Secrets of one namespace, by name.
    pub fn secrets_in(&self, namespace: &Label) -> impl Iterator<Item = &Arc<SecretRecord>> {
        self.secrets.values().filter(move |secret| secret.name.namespace == *namespace)
    }

    /// The last revision that changed the value of one of this version's secrets.
    pub fn secrets_changed(&self, version: &FunctionVersion) -> Revision {
        let names = version.spec.secrets.iter();
        let records = names.filter_map(|name| self.secrets.get(&in_namespace(&version.function, name)?));
        records.map(|secret| secret.changed).max().unwrap_or_default()
    }

    /// The newest versions of a namespace, the published ones and those that routes name. A version may occur twice.
    pub(super) fn versions_in_use(&self, namespace: &Label) -> impl Iterator<Item = &Arc<FunctionVersion>> {
        let kept = self.functions_in(namespace).flat_map(|function| {
            let published =
                function.releases.values().filter_map(move |release| function.versions.get(&release.version));
            published.chain([&function.latest])
        });
        let routed = self.routes_in(namespace).filter_map(|route| match route.spec.qualifier {
            Qualifier::Version(number) => self.version(&route.spec.target(namespace), number),
            Qualifier::Latest | Qualifier::Alias(_) => None,
        });
        kept.chain(routed)
    }

    /// The functions of a namespace that use each secret: themselves, for a database or for a webhook. Only the newest
    /// versions count, published ones and those that routes name.
    pub fn users_of_secrets(&self, namespace: &Label) -> BTreeMap<&str, BTreeSet<&Label>> {
        let mut users = BTreeMap::<_, BTreeSet<_>>::new();
        for (database, spec) in self.databases_in(namespace) {
            users.entry(spec.secret.as_str()).or_default().extend(self.users_of_database(database));
        }
        for version in self.versions_in_use(namespace) {
            for secret in &version.spec.secrets {
                users.entry(secret.as_str()).or_default().insert(&version.function.name);
            }
        }
        for function in self.functions_in(namespace) {
            for webhook in function.triggers.values().filter_map(|trigger| trigger.spec.webhook()) {
                users.entry(webhook.secret.as_str()).or_default().insert(&function.name.name);
            }
        }
        users
    }
}
