//! Runs one file together with its record.

use std::time::Duration;

use onrush_types::{Code, CodedError};

use super::{
    HISTORY_TIMEOUT, Migrator,
    history::{FAILED, HISTORY_ERASED, MigrationHistory},
    plan::{Migration, PendingMigration},
    script::{MigrationScript, Steps},
    sections::NO_TRANSACTION,
};
use crate::{SqlError, SqlRequest, Statement};

/// Time limit of a file, which includes the wait for the lock.
const FILE_TIMEOUT: Duration = Duration::from_mins(15);

const UNCOMMITTED_ENUM_VALUE: &str = "55P04";

/// Errors of statements that work only outside of a transaction.
const NEEDS_NO_TRANSACTION: [&str; 3] = ["25001", "2D000", UNCOMMITTED_ENUM_VALUE];

impl Migrator<'_> {
    /// False if another deploy has recorded the file first.
    pub(super) async fn apply_file(
        &self,
        file: &PendingMigration<'_>,
        history: &MigrationHistory,
    ) -> Result<bool, CodedError> {
        let Migration { name, checksum, .. } = file.migration;
        let record = |is_done| history.own.locked([history.own.insert(name, checksum, is_done)]);
        let steps = match &file.script {
            MigrationScript::Steps(steps) => steps,
            MigrationScript::Transaction { begin, sql, with_commits } => {
                let script = format!("{sql}{}", history.guard(checksum));
                let request = SqlRequest::migration(begin.clone(), record(true), script);
                match (self.execute(request, FILE_TIMEOUT).await, with_commits) {
                    (Ok(_), _) => return Ok(true),
                    (Err(error), Some(steps)) if error.sqlstate() == Some(UNCOMMITTED_ENUM_VALUE) => steps,
                    (Err(error), _) if self.is_overtaken(name, history, &error).await => return Ok(false),
                    (Err(error), _) => return Err(describe_transaction_failure(file, sql, &error)),
                }
            }
        };

        // The unfinished record replaces the lock.
        match self.execute(SqlRequest::transaction(record(false)), FILE_TIMEOUT).await {
            Ok(_) => self.run_steps(file, steps, history).await.map(|()| true),
            Err(error) if self.is_overtaken(name, history, &error).await => Ok(false),
            Err(error) => Err(describe_failure(file, None, &error)),
        }
    }

    /// Whether a file was rolled back because another deploy has recorded it, or has created the history.
    async fn is_overtaken(&self, name: &str, before: &MigrationHistory, error: &SqlError) -> bool {
        if error.sqlstate().is_none() || error.may_have_committed {
            return false;
        }
        self.read_history(HISTORY_TIMEOUT).await.is_ok_and(|MigrationHistory { own, .. }| {
            let is_started = own.unfinished.is_some_and(|file| file.name == name);
            let is_created = !before.own.exists && (own.exists || own.name != before.own.name);
            is_started || is_created || own.applied.contains_key(name)
        })
    }

    async fn run_steps(
        &self,
        file: &PendingMigration<'_>,
        steps: &Steps,
        history: &MigrationHistory,
    ) -> Result<(), CodedError> {
        if let Err(error) = self.refuse_invalid_indexes(file, steps).await {
            self.finish_steps(file, history, StepsOutcome::Repeatable).await?;
            return Err(error);
        }
        let statements = steps.steps.iter().map(|step| Statement::plain(step.sql.as_str())).collect();
        let Err(error) = self.execute(SqlRequest::session(statements), FILE_TIMEOUT).await else {
            return self.finish_steps(file, history, StepsOutcome::Applied).await;
        };

        let failed = error.failed_statement();
        let step = failed.and_then(|index| steps.steps.get(index));
        let offset = step.map(|step| step.offset + find_position(&step.sql, &error).unwrap_or(0));
        let mut failure = describe_failure(file, offset, &error);
        let has_started = error.may_have_committed || error.sqlstate().is_some();
        let outcome = if has_started && steps.has_changes_before(failed) {
            failure.why += &format!(". {}", self.describe_partial_file(&file.migration.name, &history.own.name));
            StepsOutcome::Partial
        } else {
            StepsOutcome::Repeatable
        };
        // If this fails too, the unfinished record stops the next deploy.
        self.finish_steps(file, history, outcome).await.ok();
        Err(failure)
    }

    /// Replaces the unfinished record. Without a transaction, a file can erase the history, so this restores it.
    async fn finish_steps(
        &self,
        file: &PendingMigration<'_>,
        before: &MigrationHistory,
        outcome: StepsOutcome,
    ) -> Result<(), CodedError> {
        let Migration { name, checksum, .. } = file.migration;
        let failed = |error| describe_failure(file, None, &error);
        let now = self.read_history(HISTORY_TIMEOUT).await.map_err(failed)?.own;
        let mut table = before.own.clone();
        table.exists = now.exists && now.name == table.name;

        let mut writes = vec![table.upsert(&table.applied), table.delete(name)];
        match outcome {
            StepsOutcome::Applied => writes.push(table.insert(name, checksum, true)),
            StepsOutcome::Partial => writes.push(table.insert(name, FAILED, false)),
            StepsOutcome::Repeatable => {}
        }
        self.execute(SqlRequest::transaction(table.locked(writes)), HISTORY_TIMEOUT).await.map(drop).map_err(failed)
    }

    /// A failed `CREATE INDEX CONCURRENTLY` leaves an invalid index, which `IF NOT EXISTS` would accept.
    async fn refuse_invalid_indexes(&self, file: &PendingMigration<'_>, steps: &Steps) -> Result<(), CodedError> {
        let sql = "select from pg_index join pg_class on oid = indexrelid where not indisvalid and lower(relname) = $1";
        for index in &steps.indexes {
            let found =
                self.select::<serde::de::IgnoredAny>(Statement::new(sql, [Some(index.clone())]), HISTORY_TIMEOUT);
            if !found.await.map_err(|error| describe_failure(file, None, &error))?.is_empty() {
                let name = &file.migration.name;
                let why =
                    format!("migration {name}: a failed attempt has left the index {index} invalid; drop it first");
                return Err(CodedError::new(Code::Conflict, why));
            }
        }
        Ok(())
    }

    pub(super) fn describe_partial_file(&self, name: &str, table: &str) -> String {
        format!(
            "It has no transaction, so some of its statements may have taken effect. Finish it by hand and run `onrush \
             db migrate {} --adopt {name}`, or undo them and run: onrush db query {} 'delete from \"{table}\" where \
             applied_at is null'",
            self.database.name.name, self.database.name
        )
    }
}

#[derive(Clone, Copy)]
enum StepsOutcome {
    Applied,
    /// It has failed, and can run again from its start.
    Repeatable,
    Partial,
}

/// The offset in `sql` to which an error points.
fn find_position(sql: &str, error: &SqlError) -> Option<usize> {
    let position: usize = error.field("position")?.parse().ok()?;
    Some(sql.char_indices().nth(position.saturating_sub(1)).map_or(sql.len(), |(offset, _)| offset))
}

fn describe_transaction_failure(file: &PendingMigration<'_>, sql: &str, error: &SqlError) -> CodedError {
    if error.sqlstate() == Some(HISTORY_ERASED) {
        let why = format!(
            "migration {} was rolled back, because it erases the table onrush_migrations or its rows, and so would run \
             again at each deploy; remove that statement, or dump with `pg_dump --exclude-table 'onrush_migrations*'`",
            file.migration.name
        );
        return CodedError::new(Code::Conflict, why);
    }
    let mut failure = describe_failure(file, find_position(sql, error), error);
    if error.sqlstate().is_some_and(|code| NEEDS_NO_TRANSACTION.contains(&code)) {
        failure.why += &format!(". To run the file without a transaction, add the line `{NO_TRANSACTION}`");
    } else if error.may_have_committed {
        failure.why += ". It may have been applied: the next attempt finds out";
    }
    failure
}

fn describe_failure(file: &PendingMigration<'_>, offset: Option<usize>, error: &SqlError) -> CodedError {
    let line = offset.map(|offset| format!(" in line {}", file.up.line_at(offset))).unwrap_or_default();
    let described = error.describe();
    CodedError::new(described.code, format!("migration {} failed{line}: {described}", file.migration.name))
}
