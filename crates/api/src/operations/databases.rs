//! Databases: their state, statements of operators, and migrations with or without a release.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use onrush_catalog::Catalog;
use onrush_invoke::Deadline;
use onrush_sql::{Caller, Database, MigrationListener, Migrations, Migrator, SqlRequest, Statement};
use onrush_types::{Code, DatabaseName, DatabaseSpec, Label};

use super::{Progress, WARNING_STEP, acquire_permit};
use crate::{
    Api, ApiError, Operation,
    audit::{self, AuditedChange},
    views::{DatabaseView, MigrationsView},
};

/// Time limit of an operator's statement.
const QUERY_TIMEOUT: Duration = Duration::from_mins(15);

/// How long a release and a status wait for a database to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The names of migrations, by database.
pub(crate) type MigrationNames = BTreeMap<Label, Vec<String>>;

impl Api {
    /// Databases of one namespace, or of all that the caller may read. Sends nothing to their servers.
    pub(crate) async fn databases(&self, namespace: Option<&Label>) -> Result<Vec<DatabaseView>, ApiError> {
        self.allow_list(namespace, Operation::ReadDatabases)?;
        let catalog = self.catalog(false).await?;
        let is_wanted = |own: &Label| namespace.is_none_or(|wanted| wanted == own);
        let is_shown = |own: &Label| is_wanted(own) && self.may(Some(own), Operation::ReadDatabases);
        let shown = catalog.databases.iter().filter(|(name, _)| is_shown(&name.namespace));
        let shown: Vec<_> = shown.map(|(name, spec)| Database { name: name.clone(), spec: (**spec).clone() }).collect();
        Ok(join_all(shown.iter().map(|database| self.view_database(&catalog, database))).await)
    }

    /// One database, with the migrations that its server has recorded.
    pub(crate) async fn describe_database(&self, name: &DatabaseName) -> Result<DatabaseView, ApiError> {
        self.allow(Some(&name.namespace), Operation::ReadDatabases)?;
        let catalog = self.catalog(false).await?;
        let database = find_database(&catalog, name)?;
        let mut view = self.view_database(&catalog, &database).await;
        view.problem = None;
        match Box::pin(self.migrator(&catalog, &database).summarize(PROBE_TIMEOUT)).await {
            Ok((applied, last)) => view.migrations = Some(MigrationsView { applied, last }),
            Err(error) => view.problem = Some(error.describe().why),
        }
        Ok(view)
    }

    /// Names a change of a database in the audit log, and checks the permission. The log gets no SQL and no values.
    pub(crate) fn allow_database_change(&self, what: &'static str, name: &DatabaseName) -> Result<(), ApiError> {
        audit::about(AuditedChange::new(what, format_args!("{}/{}", name.namespace, name.name), None));
        self.allow(Some(&name.namespace), Operation::QueryDatabase)
    }

    /// Runs a request, and cancels it if the client disconnects. The caller has checked the permission.
    pub(crate) async fn query_database(
        self: &Arc<Self>,
        name: &DatabaseName,
        request: SqlRequest,
    ) -> Result<Bytes, ApiError> {
        let database = find_database(&*self.catalog(false).await?, name)?;
        let permit = acquire_permit(&self.queries, "queries")?;
        let databases = Arc::clone(&self.deps.databases);
        self.run_while_awaited(permit, async move {
            let outcome = databases.execute(&database, Caller::Operator, request, Deadline::after(QUERY_TIMEOUT)).await;
            outcome.map_err(|error| error.describe().into())
        })
        .await
    }

    /// Applies migrations without a release, and returns their names. With `spec`, no release has to have defined the
    /// database. The caller has checked the permission.
    pub(crate) async fn migrate_database(
        self: &Arc<Self>,
        name: DatabaseName,
        spec: Option<DatabaseSpec>,
        files: Migrations,
        is_dry_run: bool,
        progress: Progress,
    ) -> Result<Vec<String>, ApiError> {
        let catalog = self.catalog(true).await?;
        let database = choose_database(&catalog, name, spec.as_ref())?;
        let permit = acquire_permit(&self.queries, "queries")?;
        if is_dry_run {
            return Ok(Box::pin(self.migrator(&catalog, &database).preview(&files, &progress)).await?);
        }

        let api = Arc::clone(self);
        self.run_owned(permit, async move {
            let mut applied = Vec::new();
            match Box::pin(api.migrator(&catalog, &database).apply(&files, &mut applied, &progress)).await {
                Ok(()) => Ok(applied),
                Err(error) => Err(add_applied(error.into(), &[(database.name.name.clone(), applied)].into())),
            }
        })
        .await
    }

    /// Lets a namespace migrate a database that has tables, and records the files up to `through` without running
    /// them. Returns their names. The caller has checked the permission.
    pub(crate) async fn adopt_database(
        &self,
        name: DatabaseName,
        spec: Option<DatabaseSpec>,
        files: &Migrations,
        through: Option<&str>,
        is_dry_run: bool,
    ) -> Result<Vec<String>, ApiError> {
        let catalog = self.catalog(true).await?;
        let database = choose_database(&catalog, name, spec.as_ref())?;
        let _permit = acquire_permit(&self.queries, "queries")?;
        Ok(Box::pin(self.migrator(&catalog, &database).adopt(files, through, is_dry_run)).await?)
    }

    /// Warns of a database without migrations that does not respond. The release does not depend on it.
    pub(super) async fn probe_database(&self, database: &Database, progress: &Progress) {
        let request = SqlRequest::single(Statement::plain("select"));
        let probe = self.deps.databases.execute(database, Caller::Operator, request, Deadline::after(PROBE_TIMEOUT));
        if let Err(error) = Box::pin(probe).await {
            progress.report(WARNING_STEP, database.name_in(&error.describe()).why);
        }
    }

    pub(super) fn migrator<'a>(&'a self, catalog: &Catalog, database: &'a Database) -> Migrator<'a> {
        let released =
            catalog.databases.iter().map(|(name, spec)| Database { name: name.clone(), spec: (**spec).clone() });
        Migrator { databases: &self.deps.databases, database, released: released.collect() }
    }

    async fn view_database(&self, catalog: &Catalog, database: &Database) -> DatabaseView {
        let functions = catalog.users_of_database(&database.name).into_iter().map(ToString::to_string).collect();
        let pools = Box::pin(self.deps.databases.status(database)).await;
        DatabaseView::new(database, functions, pools.into_iter().map(|(_, pool)| pool))
    }
}

fn find_database(catalog: &Catalog, name: &DatabaseName) -> Result<Database, ApiError> {
    let spec = catalog.databases.get(name).ok_or_else(|| {
        let why =
            format!("there is no database {name}; declare [database.{}] in a manifest, and run `onrush up`", name.name);
        ApiError::new(Code::NotFound, why)
    })?;
    Ok(Database { name: name.clone(), spec: (**spec).clone() })
}

fn choose_database(catalog: &Catalog, name: DatabaseName, spec: Option<&DatabaseSpec>) -> Result<Database, ApiError> {
    match spec {
        Some(spec) => database_before_release(catalog, name, spec),
        None => find_database(catalog, &name),
    }
}

/// The database that a definition names. A new limit applies only after its commit.
pub(super) fn database_before_release(
    catalog: &Catalog,
    name: DatabaseName,
    spec: &DatabaseSpec,
) -> Result<Database, ApiError> {
    catalog.check_database(&name, spec)?;
    let live = catalog.databases.get(&name).filter(|live| live.secret == spec.secret);
    Ok(Database { spec: live.map_or(spec, |live| &**live).clone(), name })
}

/// Adds the migrations that stay applied despite the error.
pub(super) fn add_applied(mut error: ApiError, applied: &MigrationNames) -> ApiError {
    for (database, names) in applied.iter().filter(|(_, names)| !names.is_empty()) {
        error.message +=
            &format!("\nThese migrations of database {database} were applied, and stay: {}", names.join(", "));
    }
    error
}

impl MigrationListener for Progress {
    fn start_file(&self, database: &DatabaseName, file: &str) {
        self.report("migrating", format!("{}: {file}", database.name));
    }

    fn warn(&self, why: String) {
        self.report(WARNING_STEP, why);
    }

    fn is_gone(&self) -> bool {
        self.is_abandoned()
    }
}
