//! Applies migrations, and keeps their history in the database itself. Each file is one transaction that takes an
//! advisory lock and records the file, so concurrent deploys apply it once, also through PgBouncer.

mod plan; // which files are applied, and how (pure)
mod statements; // splits a script (pure)

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use onrush_invoke::Deadline;
use onrush_sql::{Caller, Database, Databases, SqlError, SqlRequest, Statement};
use onrush_types::Code;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

pub use self::plan::MAX_MIGRATION_BYTES;
pub(crate) use self::plan::Migrations;
use self::plan::{Migration, MigrationScript, last_name};
use super::{Progress, WARNING_STEP, databases::describe_sql_error};
use crate::ApiError;

/// Time limit of a file, which includes the wait for the lock.
const FILE_TIMEOUT: Duration = Duration::from_mins(15);

/// Time limit for reading the history, and for the wait until another deploy has finished a file without transaction.
const HISTORY_TIMEOUT: Duration = Duration::from_mins(1);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The key is "onrush" in ASCII.
const LOCK: &str = "select pg_advisory_xact_lock(x'6f6e72757368'::bigint)";

/// `applied_at` is null while a file runs without a transaction.
const CREATE_HISTORY: &str = "create table if not exists onrush_migrations \
                              (name text primary key, sha256 text not null, applied_at timestamptz)";

/// A history outside of the search path counts too, unless the URL has chosen the path: then it is another tenant's.
const FIND_HISTORY: &str = "select relnamespace::regnamespace::text as schema, pg_table_is_visible(oid) as is_visible \
                            from pg_class where relname = 'onrush_migrations' and (pg_table_is_visible(oid) \
                            or has_table_privilege(oid, 'insert') \
                            and (select source <> 'client' from pg_settings where name = 'search_path')) \
                            order by is_visible desc";

const UNIQUE_VIOLATION: &str = "23505";

/// The migrations that a database has recorded.
#[derive(Debug, Default)]
pub(super) struct MigrationHistory {
    has_table: bool,
    /// Checksums by name.
    pub(super) applied: BTreeMap<String, String>,
    /// A file without transaction that has started and not finished.
    unfinished: Option<String>,
}

impl MigrationHistory {
    pub(super) fn last(&self) -> Option<&String> {
        last_name(&self.applied)
    }
}

/// The migrations of one database.
pub(super) struct Migrator<'a> {
    pub(super) databases: &'a Arc<Databases>,
    pub(super) database: &'a Database,
}

impl Migrator<'_> {
    /// The names of the files that [`Self::apply`] would apply. Changes nothing.
    pub(super) async fn preview(&self, files: &Migrations, progress: &Progress) -> Result<Vec<String>, ApiError> {
        let history = self.settled_history().await?;
        self.warn_of_missing(files, &history, progress);
        let pending = files.pending(&history.applied).map_err(|error| self.about_database(&error))?;
        Ok(pending.iter().map(|(migration, _)| migration.name.clone()).collect())
    }

    /// Applies the new files, and adds each name to `applied`, so that the caller knows them after a failure too.
    pub(super) async fn apply(
        &self,
        files: &Migrations,
        applied: &mut Vec<String>,
        progress: &Progress,
    ) -> Result<(), ApiError> {
        let mut history = self.settled_history().await?;
        self.warn_of_missing(files, &history, progress);
        // Each further round follows a file that another deploy has taken.
        'plan: loop {
            let pending = files.pending(&history.applied).map_err(|error| self.about_database(&error))?;
            for (migration, script) in pending {
                if progress.is_abandoned() {
                    return Err(ApiError::new(Code::Conflict, "the client has disconnected"));
                }
                progress.report("migrating", format!("{}: {}", self.database.name.name, migration.name));
                let is_own = self.apply_file(migration, script, history.has_table).await;
                if !is_own.map_err(|error| self.about_database(&error))? {
                    history = self.settled_history().await?;
                    continue 'plan;
                }
                history.has_table = true;
                applied.push(migration.name.clone());
            }
            return Ok(());
        }
    }

    pub(super) async fn read_history(&self, timeout: Duration) -> Result<MigrationHistory, SqlError> {
        if !self.has_history(timeout).await? {
            return Ok(MigrationHistory::default());
        }

        #[derive(Deserialize)]
        struct Row {
            name: String,
            sha256: String,
            done: bool,
        }
        let all = Statement::plain("select name, sha256, applied_at is not null as done from onrush_migrations");
        let mut history = MigrationHistory { has_table: true, ..MigrationHistory::default() };
        for Row { name, sha256, done } in self.select(all, timeout).await? {
            if done {
                history.applied.insert(name, sha256);
            } else {
                history.unfinished = Some(name);
            }
        }
        Ok(history)
    }

    /// Fails if a changed `search_path` hides the table, since all files would be applied again.
    async fn has_history(&self, timeout: Duration) -> Result<bool, SqlError> {
        #[derive(Deserialize)]
        struct Table {
            schema: String,
            is_visible: bool,
        }
        let tables = self.select(Statement::plain(FIND_HISTORY), timeout).await?;
        let Some(Table { schema, is_visible: false }) = tables.first() else { return Ok(!tables.is_empty()) };
        let why = format!(
            "the table onrush_migrations is in the schema {schema}, which search_path lacks. Move it with \"alter \
             table {schema}.onrush_migrations set schema NAME\", or for a history of its own, add \
             options=-c%20search_path%3DNAME to the URL"
        );
        Err(SqlError::new(Code::Conflict, why))
    }

    /// The history, once no file without transaction is running.
    async fn settled_history(&self) -> Result<MigrationHistory, ApiError> {
        let started = Instant::now();
        loop {
            let history = self.read_history(HISTORY_TIMEOUT).await;
            let history = history.map_err(|error| self.about_database(&describe_sql_error(&error)))?;
            let Some(name) = &history.unfinished else { return Ok(history) };
            if started.elapsed() > HISTORY_TIMEOUT {
                let why = format!(
                    "another deploy is applying migration {name}, or was interrupted. Try again later. If it does not \
                     run any more, undo its effect, and run: onrush db query {} \"delete from onrush_migrations \
                     where applied_at is null\"",
                    self.database.name
                );
                return Err(self.about_database(&ApiError::new(Code::Conflict, why)));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// False if another deploy has recorded the file first.
    async fn apply_file(
        &self,
        migration: &Migration,
        script: MigrationScript,
        has_table: bool,
    ) -> Result<bool, ApiError> {
        let record = |applied_at: &str| {
            let sql = format!("insert into onrush_migrations values ($1, $2, {applied_at})");
            let insert = Statement::new(sql, [&migration.name, &migration.checksum].map(|text| Some(text.clone())));
            let create = (!has_table).then(|| Statement::plain(CREATE_HISTORY));
            [Statement::plain(LOCK)].into_iter().chain(create).chain([insert]).collect()
        };
        let (request, alone) = match script {
            MigrationScript::Transaction(sql) => (SqlRequest::migration(record("now()"), sql), None),
            MigrationScript::Alone { sql, index } => (SqlRequest::transaction(record("null")), Some((sql, index))),
        };
        match self.execute(request, FILE_TIMEOUT).await {
            Ok(_) => {}
            Err(error) if is_recorded_already(&error) => return Ok(false),
            Err(error) => return Err(describe_failure(migration, &error)),
        }
        if let Some((sql, index)) = alone {
            self.run_alone(migration, sql, index).await?;
        }
        Ok(true)
    }

    /// Runs a statement outside of a transaction. The file's unfinished row replaces the lock.
    async fn run_alone(&self, migration: &Migration, sql: String, index: Option<String>) -> Result<(), ApiError> {
        let failed = |error: SqlError| describe_failure(migration, &error);
        let outcome = async {
            self.refuse_invalid_index(migration, index).await?;
            self.execute(SqlRequest::single(Statement::plain(sql)), FILE_TIMEOUT).await.map_err(failed)
        };
        let outcome = outcome.await;
        let finish = match &outcome {
            Ok(_) => "update onrush_migrations set applied_at = now() where name = $1",
            Err(_) => "delete from onrush_migrations where name = $1",
        };
        let finish = SqlRequest::single(Statement::new(finish, [Some(migration.name.clone())]));
        let finished = self.execute(finish, HISTORY_TIMEOUT).await.map_err(failed);
        outcome.and(finished).map(drop)
    }

    /// A failed `CREATE INDEX CONCURRENTLY` leaves an invalid index, which `IF NOT EXISTS` would accept.
    async fn refuse_invalid_index(&self, migration: &Migration, index: Option<String>) -> Result<(), ApiError> {
        let Some(index) = index else { return Ok(()) };
        let sql = "select from pg_index join pg_class on oid = indexrelid where not indisvalid and lower(relname) = $1";
        let found = self.select::<serde::de::IgnoredAny>(Statement::new(sql, [Some(index.clone())]), HISTORY_TIMEOUT);
        if found.await.map_err(|error| describe_failure(migration, &error))?.is_empty() {
            return Ok(());
        }
        let name = &migration.name;
        let why = format!("migration {name}: a failed attempt has left the index {index} invalid; drop it first");
        Err(ApiError::new(Code::Conflict, why))
    }

    async fn select<R: serde::de::DeserializeOwned>(
        &self,
        statement: Statement,
        timeout: Duration,
    ) -> Result<Vec<R>, SqlError> {
        #[derive(Deserialize)]
        struct Selected<R> {
            rows: Vec<R>,
        }
        let result = self.execute(SqlRequest::single(statement), timeout).await?;
        let unexpected = |error| SqlError::new(Code::Conflict, format!("onrush_migrations has other columns: {error}"));
        serde_json::from_slice::<Selected<R>>(&result).map(|selected| selected.rows).map_err(unexpected)
    }

    async fn execute(&self, request: SqlRequest, timeout: Duration) -> Result<bytes::Bytes, SqlError> {
        Box::pin(self.databases.execute(self.database, Caller::Operator, request, Deadline::after(timeout))).await
    }

    /// An older commit, or one whose migrations were squashed, may still be deployed.
    fn warn_of_missing(&self, files: &Migrations, history: &MigrationHistory, progress: &Progress) {
        let missing = files.missing(&history.applied);
        if let Some(last) = missing.last() {
            let (name, count) = (&self.database.name, missing.len());
            let why = format!("database {name} has applied migrations that the folder lacks: {count}, such as {last}");
            progress.report(WARNING_STEP, why);
        }
    }

    fn about_database(&self, error: &ApiError) -> ApiError {
        super::databases::about_database(&self.database.name, error)
    }
}

fn is_recorded_already(error: &SqlError) -> bool {
    error.sqlstate() == Some(UNIQUE_VIOLATION) && error.field("table") == Some("onrush_migrations")
}

fn describe_failure(migration: &Migration, error: &SqlError) -> ApiError {
    let position = error.field("position").and_then(|position| position.parse().ok());
    let line = position.map(|position| format!(" in line {}", migration.line_of(position))).unwrap_or_default();
    let described = describe_sql_error(error);
    let advice = if error.may_have_committed { ". It may have been applied: the next attempt finds out" } else { "" };
    ApiError::new(described.code, format!("migration {} failed{line}: {described}{advice}", migration.name))
}
