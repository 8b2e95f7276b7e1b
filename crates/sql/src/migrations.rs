//! Applies migrations, and keeps their history in the database itself. Each file takes an advisory lock and is
//! recorded in one transaction, so concurrent deploys apply it once, also through PgBouncer.

mod execution; // runs one file
mod folder; // recognizes the tool, and what each file is (pure)
mod foreign; // the files of other tools (pure)
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod history; // the tables of records
mod plan; // which files are applied (pure)
mod script; // how a file runs (pure)
mod sections; // up and down within a file (pure)
mod session_settings; // what a file leaves to the next (pure)
mod statements; // splits a script (pure)
mod tool; // the order of each tool (pure)

use std::{sync::Arc, time::Duration};

use onrush_invoke::Deadline;
use onrush_types::{Code, CodedError, DatabaseName};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

pub use self::{
    folder::is_migration_content,
    plan::{MAX_MIGRATION_BYTES, MAX_MIGRATION_FILES, Migrations},
};
use self::{
    history::{FAILED, FIRST_TABLE, FoundTable, HistoryTable, MigrationHistory, UnfinishedFile},
    plan::{Checksums, PendingMigration},
};
use crate::{Caller, Database, Databases, SqlError, SqlRequest, Statement};

/// Time limit for reading the history, and for the wait until another deploy has finished a file without transaction.
const HISTORY_TIMEOUT: Duration = Duration::from_mins(1);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

const INSUFFICIENT_PRIVILEGE: &str = "42501";

/// Who waits for migrations.
pub trait MigrationListener: Sync {
    /// A file starts to run.
    fn start_file(&self, database: &DatabaseName, file: &str);
    /// Something may not be intended.
    fn warn(&self, why: String);
    /// Whether no further file should start.
    fn is_gone(&self) -> bool;
}

/// The migrations of one database.
pub struct Migrator<'a> {
    /// Runs the statements.
    pub databases: &'a Arc<Databases>,
    /// The database to migrate.
    pub database: &'a Database,
    /// The databases of all releases, some of which may have the same tables.
    pub released: Vec<Database>,
}

impl Migrator<'_> {
    /// The number of applied files, and the name of the last one.
    pub async fn summarize(&self, timeout: Duration) -> Result<(usize, Option<String>), SqlError> {
        Ok(self.read_history(timeout).await?.summarize())
    }

    /// The names of the files that [`Self::apply`] would apply. Changes nothing.
    pub async fn preview(
        &self,
        files: &Migrations,
        listener: &dyn MigrationListener,
    ) -> Result<Vec<String>, CodedError> {
        let history = self.settled_history().await?;
        self.warn_of_differences(files, &history, listener);
        Ok(self.plan(files, &history)?.iter().map(|file| file.migration.name.clone()).collect())
    }

    /// Applies the new files, and adds each name to `applied`, so that the caller knows them after a failure too.
    pub async fn apply(
        &self,
        files: &Migrations,
        applied: &mut Vec<String>,
        listener: &dyn MigrationListener,
    ) -> Result<(), CodedError> {
        let mut history = self.settled_history().await?;
        self.warn_of_differences(files, &history, listener);
        self.record_owners(&history).await?;
        // Each further round follows a file that another deploy has taken.
        'plan: loop {
            for file in self.plan(files, &history)? {
                let name = &file.migration.name;
                if listener.is_gone() {
                    return Err(CodedError::new(Code::Conflict, "the client has disconnected"));
                }
                listener.start_file(&self.database.name, name);
                if !Box::pin(self.apply_file(&file, &history)).await.map_err(|error| self.about_database(&error))? {
                    history = self.settled_history().await?;
                    continue 'plan;
                }
                history.own.exists = true;
                history.own.applied.insert(name.clone(), file.migration.checksum.clone());
                applied.push(name.clone());
            }
            return Ok(());
        }
    }

    /// Gives the namespace a history, and records the files up to `through` without running them. Returns their names.
    pub async fn adopt(
        &self,
        files: &Migrations,
        through: Option<&str>,
        is_dry_run: bool,
    ) -> Result<Vec<String>, CodedError> {
        let adopted = through.map(|path| files.through(path)).transpose()?;
        let history = self.read_history(HISTORY_TIMEOUT).await.map_err(|error| self.explain(&error))?;
        let mut names = Vec::new();
        let mut records = Checksums::new();
        for file in adopted.into_iter().flatten() {
            let recorded = history.own.applied.get(&file.name);
            let is_current = |recorded: &String| file.is_recorded_as(recorded, history.own.is_former);
            if !recorded.is_some_and(is_current) {
                names.push(file.name.clone());
                records.insert(file.name.clone(), file.checksum.clone());
            }
        }
        if !is_dry_run {
            let request = SqlRequest::transaction(history.own.locked([history.own.upsert(&records)]));
            self.execute(request, HISTORY_TIMEOUT).await.map_err(|error| self.explain(&error))?;
        }
        Ok(names)
    }

    fn plan<'a>(
        &self,
        files: &'a Migrations,
        history: &MigrationHistory,
    ) -> Result<Vec<PendingMigration<'a>>, CodedError> {
        let applied = history.applied(files);
        let first_new = files.iter().find(|file| !applied.contains_key(&file.name));
        if let Some((reason, file)) = history.adoption_reason().zip(first_new) {
            let command = format!("onrush db migrate {} --adopt", self.database.name.name);
            let why = format!(
                "{reason}, so {} was not run. To migrate it from this namespace, run `{command} FILE` with the last \
                 file that the database already has, or `{command}` if all new files are to run. To leave it as it \
                 is, set migrations = \"\"",
                file.name
            );
            return Err(self.about_database(&CodedError::new(Code::Conflict, why)));
        }
        files.pending(&applied, history.own.is_former).map_err(|error| self.about_database(&error))
    }

    async fn read_history(&self, timeout: Duration) -> Result<MigrationHistory, SqlError> {
        let namespace = &self.database.name.namespace;
        let tables: Vec<FoundTable> = self.select(history::find_tables(namespace), timeout).await?;
        let further_name = history::further_table(namespace);
        let further = find_visible(&tables, &further_name)?;
        let first = find_visible(&tables, FIRST_TABLE)?;

        let own_name = || vec![namespace.to_string()];
        let owners = first.map(|table| table.owners().unwrap_or_else(|| self.find_former_owners()));
        let is_first_own =
            further.is_none() && owners.as_ref().is_none_or(|owners| owners.contains(&namespace.to_string()));
        let first =
            HistoryTable { name: FIRST_TABLE.to_owned(), owners: owners.unwrap_or_else(own_name), ..table_from(first) };
        let some_table = tables.first().map(|table| format!("{}.{}", table.schema, table.name));
        if is_first_own {
            return Ok(MigrationHistory { own: self.read_records(first, timeout).await?, shared: None, some_table });
        }

        let is_readable = tables.iter().any(|table| table.name == FIRST_TABLE && table.is_readable);
        let shared = if is_readable { self.read_records(first, timeout).await? } else { first };
        let own = HistoryTable { name: further_name.clone(), owners: own_name(), ..table_from(further) };
        let own = self.read_records(own, timeout).await?;
        Ok(MigrationHistory { own, shared: Some(shared).filter(|shared| shared.exists), some_table })
    }

    async fn read_records(&self, mut table: HistoryTable, timeout: Duration) -> Result<HistoryTable, SqlError> {
        #[derive(Deserialize)]
        struct Row {
            name: String,
            sha256: String,
            is_done: bool,
        }
        if !table.exists {
            return Ok(table);
        }
        for Row { name, sha256, is_done } in self.select(table.select(), timeout).await? {
            if is_done {
                table.applied.insert(name, sha256);
            } else {
                table.unfinished = Some(UnfinishedFile { name, has_failed: sha256 == FAILED });
            }
        }
        Ok(table)
    }

    /// A history that names no owners belongs to the namespaces whose releases use it, or else to this one.
    fn find_former_owners(&self) -> Vec<String> {
        let sharing = self.released.iter().filter(|other| self.databases.has_same_tables(self.database, other));
        let mut owners: Vec<_> = sharing.map(|other| other.name.namespace.to_string()).collect();
        if owners.is_empty() {
            owners.push(self.database.name.namespace.to_string());
        }
        owners.sort();
        owners.dedup();
        owners
    }

    /// Writes down the owners of a history that lacks them, so that later namespaces do not become owners too.
    async fn record_owners(&self, history: &MigrationHistory) -> Result<(), CodedError> {
        let first = history.shared.as_ref().unwrap_or(&history.own);
        if !first.exists || first.is_claimed {
            return Ok(());
        }
        match self.execute(SqlRequest::transaction(first.locked([first.claim()])), HISTORY_TIMEOUT).await {
            // Only the role that owns a table may comment on it.
            Err(error) if error.sqlstate() != Some(INSUFFICIENT_PRIVILEGE) => Err(self.explain(&error)),
            _ => Ok(()),
        }
    }

    /// The history, once no file without transaction is running.
    async fn settled_history(&self) -> Result<MigrationHistory, CodedError> {
        let started = Instant::now();
        loop {
            let history = Box::pin(self.read_history(HISTORY_TIMEOUT)).await.map_err(|error| self.explain(&error))?;
            let Some(UnfinishedFile { name, has_failed }) = &history.own.unfinished else { return Ok(history) };
            if *has_failed || started.elapsed() > HISTORY_TIMEOUT {
                let state = if *has_failed { "has failed" } else { "is still running elsewhere, or was interrupted" };
                let why = format!("migration {name} {state}. {}", self.describe_partial_file(name, &history.own.name));
                return Err(self.about_database(&CodedError::new(Code::Conflict, why)));
            }
            sleep(POLL_INTERVAL).await;
        }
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
    fn warn_of_differences(&self, files: &Migrations, history: &MigrationHistory, listener: &dyn MigrationListener) {
        let database = &self.database.name;
        let missing = files.missing(&history.own.applied);
        if let Some(last) = missing.last() {
            let count = missing.len();
            let why =
                format!("database {database} has applied migrations that the folder lacks: {count}, such as {last}");
            listener.warn(why);
        }
        for file in files.iter().filter(|_| history.own.is_former) {
            if history.own.applied.get(&file.name).is_some_and(|recorded| file.was_cut_short(recorded)) {
                let advice = "if the database lacks the others, repeat them in a new file";
                let name = &file.name;
                listener.warn(format!("only the first section of migration {name} was applied; {advice}"));
            }
        }
    }

    fn explain(&self, error: &SqlError) -> CodedError {
        self.about_database(&error.describe())
    }

    fn about_database(&self, error: &CodedError) -> CodedError {
        self.database.name_in(error)
    }
}

fn table_from(found: Option<&FoundTable>) -> HistoryTable {
    HistoryTable {
        exists: found.is_some(),
        is_claimed: found.is_some_and(|table| table.owners().is_some()),
        is_former: found.is_some_and(FoundTable::is_former),
        ..HistoryTable::default()
    }
}

/// Fails if a changed `search_path` hides the table, since all files would be applied again.
fn find_visible<'a>(tables: &'a [FoundTable], name: &str) -> Result<Option<&'a FoundTable>, SqlError> {
    let found = tables.iter().find(|table| table.name == name);
    let Some(FoundTable { schema, is_visible: false, .. }) = found else { return Ok(found) };
    let why = format!(
        "the table {name} is in the schema {schema}, which search_path lacks. Move it with \"alter table \
         {schema}.{name} set schema NAME\", or for a history of its own, add options=-c%20search_path%3DNAME to the URL"
    );
    Err(SqlError::new(Code::Conflict, why))
}
