//! What a release does with its databases before its commit.

use std::{collections::BTreeMap, sync::Arc};

use onrush_catalog::{Catalog, ReleasePlan};
use onrush_sql::{Database, Migrations};
use onrush_types::{DatabaseName, Label};

use super::ReleaseChange;
use crate::{
    Api, ApiError,
    operations::{
        MigrationNames, Progress,
        databases::{add_applied, database_before_release},
    },
};

/// The migrations of a release, by database.
pub(crate) type ReleaseMigrations = BTreeMap<Label, Migrations>;

impl Api {
    /// Programs can use the release's databases in their trial starts while the result is held.
    pub(in crate::operations) fn define_for_trials(
        &self,
        catalog: &Catalog,
        plan: &ReleasePlan,
    ) -> Result<Vec<Arc<Database>>, ApiError> {
        let databases: Vec<_> = list_databases(catalog, plan)?.into_iter().map(Arc::new).collect();
        for database in &databases {
            self.deps.databases.define_uncommitted(database);
        }
        Ok(databases)
    }

    /// The migrations that the release would apply.
    pub(super) async fn preview_migrations(
        &self,
        catalog: &Catalog,
        plan: &ReleasePlan,
        migrations: &ReleaseMigrations,
        progress: &Progress,
    ) -> Result<MigrationNames, ApiError> {
        let mut pending = MigrationNames::new();
        for database in list_databases(catalog, plan)? {
            if let Some(files) = migrations.get(&database.name.name) {
                pending.insert(
                    database.name.name.clone(),
                    self.migrator(catalog, &database).preview(files, progress).await?,
                );
            }
        }
        Ok(pending)
    }

    /// Applies the new migrations of all databases. An error names the ones that stay applied.
    pub(super) async fn apply_migrations(
        &self,
        catalog: &Catalog,
        plan: &ReleasePlan,
        migrations: &ReleaseMigrations,
        progress: &Progress,
    ) -> Result<MigrationNames, ApiError> {
        if migrations.len() > 1 {
            // No database changes if the files of another one are refused.
            self.preview_migrations(catalog, plan, migrations, &Progress::default()).await?;
        }
        let mut applied = MigrationNames::new();
        for database in list_databases(catalog, plan)? {
            let name = &database.name.name;
            match migrations.get(name) {
                Some(files) => {
                    let outcome = self
                        .migrator(catalog, &database)
                        .apply(files, applied.entry(name.clone()).or_default(), progress)
                        .await;
                    outcome.map_err(|error| add_applied(error.into(), &applied))?;
                }
                None if plan.origin.restores.is_none() => self.probe_database(&database, progress).await,
                None => {}
            }
        }
        Ok(applied)
    }
}

/// One change for each migration.
pub(super) fn migration_changes(names: MigrationNames) -> impl Iterator<Item = ReleaseChange> {
    names.into_iter().flat_map(|(database, names)| {
        let detail = format!("of database {database}");
        names.into_iter().map(move |name| ReleaseChange {
            kind: "migration",
            name,
            action: "added",
            detail: detail.clone(),
        })
    })
}

fn list_databases(catalog: &Catalog, plan: &ReleasePlan) -> Result<Vec<Database>, ApiError> {
    let name = |name: &Label| DatabaseName::new(plan.namespace.clone(), name.clone());
    plan.content
        .bindings
        .databases
        .iter()
        .map(|(own, spec)| database_before_release(catalog, name(own), spec))
        .collect()
}
