//! Which databases a namespace has, and which functions use them.

use std::{collections::BTreeSet, sync::Arc};

use onrush_types::{DatabaseName, DatabaseSpec, Label};

use super::Catalog;

impl Catalog {
    /// Databases of one namespace, by name.
    pub fn databases_in(&self, namespace: &Label) -> impl Iterator<Item = (&DatabaseName, &Arc<DatabaseSpec>)> {
        self.databases.iter().filter(move |(name, _)| name.namespace == *namespace)
    }

    /// The functions that list a database in their newest version, a published one, or one that a route names.
    pub fn users_of_database(&self, database: &DatabaseName) -> BTreeSet<&Label> {
        let versions = self.versions_in_use(&database.namespace);
        let users = versions.filter(|version| version.spec.databases.iter().any(|it| it == database.name.as_str()));
        users.map(|version| &version.function.name).collect()
    }
}
