//! Which migrations are applied, in which order and how. Pure.

use std::collections::BTreeMap;

use onrush_types::{Code, Digest};
use sha2::{Digest as _, Sha256};

use super::statements::{ScriptStatement, split_script};
use crate::ApiError;

/// Maximum size of all migrations of a database.
pub const MAX_MIGRATION_BYTES: usize = 4 << 20;

/// The longest name of a file in a folder of its own.
const MAX_NAME_BYTES: usize = 511;

/// Shorter numbers in names are compared by value. Longer ones are dates, with or without a time.
const NUMBER_DIGITS: usize = 8;

/// A file of migrations.
#[derive(Debug)]
pub(super) struct Migration {
    pub(super) name: String,
    /// With Unix line ends, so that it is the same in a checkout on Windows.
    sql: String,
    /// The SHA-256 of `sql`, without white space at its end.
    pub(super) checksum: String,
}

/// How a migration runs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum MigrationScript {
    /// In one transaction. Spaces replace the file's own commits, so that positions in errors stay valid.
    Transaction(String),
    /// One statement that PostgreSQL refuses in a transaction, and the name of the index that it creates.
    Alone { sql: String, index: Option<String> },
}

/// The migrations of a database, in order.
#[derive(Debug)]
pub(crate) struct Migrations(Vec<Migration>);

impl Migrations {
    /// Files without a statement are left out, so that they can still be filled in.
    pub(crate) fn new(files: BTreeMap<String, String>) -> Result<Self, ApiError> {
        if files.values().map(String::len).sum::<usize>() > MAX_MIGRATION_BYTES {
            let why = format!("migrations: the files of a database may have {} MiB", MAX_MIGRATION_BYTES >> 20);
            return Err(ApiError::new(Code::TooLarge, why));
        }
        let mut migrations = Vec::new();
        for (name, sql) in files {
            if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
                return Err(ApiError::bad_request(format!("migrations: {name:?} is not the name of a file")));
            }
            if sql.contains('\0') {
                return Err(ApiError::bad_request(format!("migration {name} contains NUL; save it in UTF-8")));
            }
            let sql = sql.trim_start_matches('\u{feff}').replace("\r\n", "\n");
            if !split_script(&sql).is_empty() {
                let checksum = Digest(Sha256::digest(sql.trim_end()).into()).to_string();
                migrations.push(Migration { name, sql, checksum });
            }
        }
        migrations.sort_by_cached_key(|migration| sort_key(&migration.name));
        Ok(Self(migrations))
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The applied files that are not among these. `applied` has the checksums by name.
    pub(super) fn missing<'a>(&self, applied: &'a BTreeMap<String, String>) -> Vec<&'a str> {
        let mut missing: BTreeMap<_, _> = applied.iter().collect();
        for migration in &self.0 {
            missing.remove(&migration.name);
        }
        missing.into_keys().map(String::as_str).collect()
    }

    /// What is left to apply, or the first file that contradicts the history or cannot run.
    pub(super) fn pending(
        &self,
        applied: &BTreeMap<String, String>,
    ) -> Result<Vec<(&Migration, MigrationScript)>, ApiError> {
        let last = last_name(applied);
        let missing = self.missing(applied);
        let conflict = |why| Err(ApiError::new(Code::Conflict, why));
        let mut pending = Vec::new();
        for migration @ Migration { name, checksum, .. } in &self.0 {
            if let Some(known) = applied.get(name) {
                if known != checksum {
                    return conflict(format!(
                        "migration {name} was changed after it was applied; restore it, and make the change in a new \
                         file"
                    ));
                }
            } else if let Some(old) = missing.iter().find(|old| applied[**old] == *checksum) {
                return conflict(format!("migration {name} was applied as {old}; give it that name again"));
            } else if let Some(last) = last.filter(|last| sort_key(last) > sort_key(name)) {
                return conflict(format!(
                    "migration {name} is new, but sorts before {last}, which is applied; rename it to sort last"
                ));
            } else {
                pending.push((migration, migration.script()?));
            }
        }
        Ok(pending)
    }
}

impl Migration {
    /// The line with the character at this position. Both count from 1.
    pub(super) fn line_of(&self, position: usize) -> usize {
        1 + self.sql.chars().take(position.saturating_sub(1)).filter(|letter| *letter == '\n').count()
    }

    fn script(&self) -> Result<MigrationScript, ApiError> {
        let statements = split_script(&self.sql);
        let mut script = String::new();
        let mut copied = 0;
        for ScriptStatement { range, words } in &statements {
            let words: Vec<_> = words.iter().map(String::as_str).collect();
            let why = match words.as_slice() {
                ["commit" | "end", ..] => {
                    script.push_str(&self.sql[copied..range.start]);
                    script.extend(self.sql[range.clone()].chars().map(|_| ' '));
                    copied = range.end;
                    continue;
                }
                words if is_refused_in_transaction(words) && statements.len() == 1 => {
                    return Ok(MigrationScript::Alone { sql: self.sql.clone(), index: created_index(words) });
                }
                words if is_refused_in_transaction(words) => {
                    "PostgreSQL cannot run this statement (CONCURRENTLY or VACUUM) in a transaction; put it alone in \
                     a file of its own"
                }
                ["rollback", rest @ ..] if rest.contains(&"to") => continue,
                ["rollback" | "abort", ..] | ["prepare", "transaction"] => {
                    "a migration is one transaction, which this statement would end without a commit; remove it"
                }
                ["\\", ..] => "this is a command of psql, not SQL; remove it",
                ["copy", ..] if words.contains(&"stdin") => "COPY FROM stdin needs psql; write INSERT instead",
                _ => continue,
            };
            let line = 1 + self.sql[..range.start].matches('\n').count();
            return Err(ApiError::bad_request(format!("migration {}, line {line}: {why}", self.name)));
        }
        Ok(MigrationScript::Transaction(script + &self.sql[copied..]))
    }
}

fn is_refused_in_transaction(words: &[&str]) -> bool {
    match words {
        ["create" | "drop" | "reindex" | "alter", ..] => words.contains(&"concurrently"),
        words => words.first() == Some(&"vacuum"),
    }
}

/// The name in `CREATE INDEX CONCURRENTLY [IF NOT EXISTS] name ON`, in lower case.
fn created_index(words: &[&str]) -> Option<String> {
    let name = words[..words.iter().position(|word| *word == "on")?].last()?;
    (words[0] == "create" && *name != "concurrently").then(|| name.trim_matches('"').to_owned())
}

/// The applied file that sorts last.
pub(super) fn last_name(applied: &BTreeMap<String, String>) -> Option<&String> {
    applied.keys().max_by_key(|name| sort_key(name))
}

/// Pads numbers with zeros, so that `10_b.sql` comes after `9_a.sql`.
fn sort_key(name: &str) -> Vec<u8> {
    let mut key = Vec::new();
    for part in name.as_bytes().chunk_by(|left, right| left.is_ascii_digit() == right.is_ascii_digit()) {
        if part[0].is_ascii_digit() {
            key.resize(key.len() + NUMBER_DIGITS.saturating_sub(part.len()), b'0');
        }
        key.extend(part);
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    fn migrations(files: &[(&str, &str)]) -> Migrations {
        Migrations::new(files.iter().map(|(name, sql)| ((*name).to_owned(), (*sql).to_owned())).collect()).unwrap()
    }

    fn pending(files: &[(&str, &str)], applied: &[(&str, &str)]) -> Result<String, String> {
        let applied = migrations(applied).0.into_iter().map(|it| (it.name, it.checksum)).collect();
        let files = migrations(files);
        let pending = files.pending(&applied).map_err(|error| error.message)?;
        Ok(pending.iter().map(|(migration, _)| migration.name.as_str()).collect::<Vec<_>>().join(" "))
    }

    fn script(sql: &str) -> Result<MigrationScript, String> {
        migrations(&[("1.sql", sql)]).0[0].script().map_err(|error| error.message)
    }

    #[test]
    fn numbers_sort_by_value_and_dates_by_time() {
        for order in ["1_a 2_b 10_c", "V9__a V10__b", "0009_a 0010_b", "20251231120000_a 20260101_b"] {
            let files: Vec<_> = order.split(' ').map(|name| (name, "select")).collect();
            assert_eq!(pending(&files, &[]).unwrap(), order);
        }
    }

    #[test]
    fn line_ends_empty_files_and_removed_files_do_not_change_the_history() {
        let applied = [("1", "select 1"), ("2", "select\n2;\n")];
        let files = [("0", "-- to do"), ("2", "\u{feff}select\r\n2;"), ("3", "select 3")];
        assert_eq!(pending(&files, &applied).unwrap(), "3");
    }

    #[test]
    fn files_that_contradict_the_history_are_refused() {
        for (file, expected) in [
            (("2", "select 3"), "2 was changed"),
            (("3", "select 2"), "3 was applied as 2"),
            (("1", "select 1"), "1 is new, but sorts before 2"),
        ] {
            let why = pending(&[file], &[("2", "select 2")]).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn a_file_cannot_end_its_transaction() {
        let kept = "savepoint a; rollback to a; refresh materialized view concurrently v;";
        let expected = format!("BEGIN; select 'commit;';         {kept}    ");
        let found = script(&format!("BEGIN; select 'commit;'; COMMIT; {kept} end"));
        assert_eq!(found, Ok(MigrationScript::Transaction(expected)));

        for (sql, expected) in [
            ("select 1;\nROLLBACK;", "line 2: a migration is one transaction"),
            ("select 1; create index concurrently on t (a)", "a file of its own"),
            ("\\connect other\nselect 1", "a command of psql"),
            ("COPY t (a) FROM stdin;\n1\n\\.", "write INSERT"),
        ] {
            let why = script(sql).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn a_concurrent_index_runs_without_a_transaction() {
        for (sql, index) in [
            ("CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS \"By_Name\" ON t (a);", Some("by_name")),
            ("create index concurrently on t (a)", None),
            ("drop index concurrently a", None),
        ] {
            assert_eq!(script(sql), Ok(MigrationScript::Alone { sql: sql.into(), index: index.map(Into::into) }));
        }
    }
}
