//! The tables in which a database records its migrations, and the statements that read and write them.
//!
//! The comment of `onrush_migrations` names the namespaces that may write to it. Another namespace that adopts the
//! database gets a table of its own, and only reads the first.

use onrush_types::{Digest, Label};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use super::{
    plan::{Checksums, Migrations},
    tool::sort_key,
};
use crate::Statement;

pub(super) const FIRST_TABLE: &str = "onrush_migrations";

/// In place of the checksum of a file without transaction that has failed after a change.
pub(super) const FAILED: &str = "failed";

/// The SQLSTATE with which [`MigrationHistory::guard`] fails.
pub(super) const HISTORY_ERASED: &str = "OR001";

const OWNERS_PREFIX: &str = "Onrush namespaces: ";
const FORMER_SUFFIX: &str = "; started before cluster version 10";

/// PostgreSQL's limit.
const MAX_IDENTIFIER_BYTES: usize = 63;

/// The key is "onrush" in ASCII.
const LOCK: &str = "select pg_advisory_xact_lock(x'6f6e72757368'::bigint)";

/// The histories, and one other table that no extension has created, in one snapshot. Tables outside of the search
/// path count too, unless the URL has chosen the path: then they are another tenant's.
const FIND_TABLES: &str = "with tables as (
      select oid, relname::text as name, relnamespace::regnamespace::text as schema, pg_table_is_visible(oid) as is_visible
      from pg_class where relkind in ('r', 'p', 'm', 'f') and relpersistence <> 't'
        and relnamespace not in ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)
        and (pg_table_is_visible(oid) or has_table_privilege(oid, 'insert')
          and (select source <> 'client' from pg_settings where name = 'search_path')))
    select name, schema, is_visible, obj_description(oid, 'pg_class') as comment,
      has_table_privilege(oid, 'select') as is_readable
    from tables where name in ('onrush_migrations', $1) or oid = (select min(oid) from tables where not exists
      (select from pg_depend where classid = 'pg_class'::regclass and objid = tables.oid and deptype = 'e'))
    order by is_visible desc";

/// A row of [`find_tables`].
#[derive(Debug, Deserialize)]
pub(super) struct FoundTable {
    pub(super) name: String,
    pub(super) schema: String,
    pub(super) is_visible: bool,
    pub(super) is_readable: bool,
    comment: Option<String>,
}

impl FoundTable {
    /// The namespaces that may write to it; none if it does not name them yet.
    pub(super) fn owners(&self) -> Option<Vec<String>> {
        let names = self.comment.as_ref()?.strip_prefix(OWNERS_PREFIX)?.trim_end_matches(FORMER_SUFFIX);
        Some(names.split(", ").map(str::to_owned).collect())
    }

    pub(super) fn is_former(&self) -> bool {
        self.owners().is_none() || self.comment.as_ref().is_some_and(|comment| comment.ends_with(FORMER_SUFFIX))
    }
}

pub(super) fn find_tables(namespace: &Label) -> Statement {
    Statement::new(FIND_TABLES, [Some(further_table(namespace))])
}

/// The name of the table for a namespace that does not own the first one.
pub(super) fn further_table(namespace: &Label) -> String {
    let name = format!("{FIRST_TABLE}_{namespace}");
    if name.len() <= MAX_IDENTIFIER_BYTES {
        return name;
    }
    let digest = Digest(Sha256::digest(&name).into()).to_string();
    format!("{}_{}", &name[..MAX_IDENTIFIER_BYTES - 9], &digest[digest.len() - 8..])
}

/// A file without transaction that has started and not finished.
#[derive(Debug, Clone)]
pub(super) struct UnfinishedFile {
    pub(super) name: String,
    pub(super) has_failed: bool,
}

/// One table of records.
#[derive(Debug, Clone, Default)]
pub(super) struct HistoryTable {
    pub(super) name: String,
    pub(super) exists: bool,
    pub(super) owners: Vec<String>,
    /// Its comment names the owners.
    pub(super) is_claimed: bool,
    /// Cluster version 9 has created it.
    pub(super) is_former: bool,
    pub(super) applied: Checksums,
    pub(super) unfinished: Option<UnfinishedFile>,
}

impl HistoryTable {
    pub(super) fn select(&self) -> Statement {
        Statement::plain(format!("select name, sha256, applied_at is not null as is_done from \"{}\"", self.name))
    }

    pub(super) fn claim(&self) -> Statement {
        let suffix = if self.is_former { FORMER_SUFFIX } else { "" };
        let owners = self.owners.join(", ").replace('\'', "''");
        Statement::plain(format!("comment on table \"{}\" is '{OWNERS_PREFIX}{owners}{suffix}'", self.name))
    }

    /// A transaction's statements: the lock, the creation of the table if necessary, and the writes.
    pub(super) fn locked(&self, writes: impl IntoIterator<Item = Statement>) -> Vec<Statement> {
        let mut statements = vec![Statement::plain(LOCK)];
        if !self.exists {
            // `applied_at` is null while a file runs without a transaction.
            let columns = "name text primary key, sha256 text not null, applied_at timestamptz";
            statements.push(Statement::plain(format!("create table \"{}\" ({columns})", self.name)));
            statements.push(self.claim());
        }
        statements.extend(writes);
        statements
    }

    /// Fails if the file has a record.
    pub(super) fn insert(&self, name: &str, checksum: &str, is_done: bool) -> Statement {
        let applied_at = if is_done { "now()" } else { "null" };
        let sql = format!("insert into \"{}\" values ($1, $2, {applied_at})", self.name);
        Statement::new(sql, [name, checksum].map(|text| Some(text.to_owned())))
    }

    /// Records files as applied. The ones that already are keep their time.
    pub(super) fn upsert(&self, files: &Checksums) -> Statement {
        let sql = format!(
            "insert into \"{}\" as old select key, value, now() from json_each_text($1::json) on conflict (name) do \
             update set sha256 = excluded.sha256, applied_at = coalesce(old.applied_at, now())",
            self.name
        );
        Statement::new(sql, [Some(serde_json::json!(files).to_string())])
    }

    pub(super) fn delete(&self, name: &str) -> Statement {
        Statement::new(format!("delete from \"{}\" where name = $1", self.name), [Some(name.to_owned())])
    }
}

/// What a database has recorded, as one namespace sees it.
#[derive(Debug, Clone, Default)]
pub(super) struct MigrationHistory {
    /// The table to which the namespace writes.
    pub(super) own: HistoryTable,
    /// The first table, if other namespaces own it.
    pub(super) shared: Option<HistoryTable>,
    /// The name of any table, if the database has one.
    pub(super) some_table: Option<String>,
}

impl MigrationHistory {
    /// The namespace's records, and the files that the owners of the database have run on the same tables.
    pub(super) fn applied(&self, files: &Migrations) -> Checksums {
        let mut applied = self.own.applied.clone();
        for file in files.iter() {
            let recorded = self.shared.as_ref().and_then(|shared| shared.applied.get(&file.name));
            if recorded.is_some_and(|recorded| file.has_checksum(recorded)) {
                applied.entry(file.name.clone()).or_insert_with(|| file.checksum.clone());
            }
        }
        applied
    }

    /// The number of applied files, and the name that sorts last.
    pub(super) fn summarize(&self) -> (usize, Option<String>) {
        let table = self.shared.as_ref().filter(|_| !self.own.exists).unwrap_or(&self.own);
        (table.applied.len(), table.applied.keys().max_by_key(|name| sort_key(name)).cloned())
    }

    /// Why the namespace must adopt the database before a file may run.
    pub(super) fn adoption_reason(&self) -> Option<String> {
        match (&self.shared, &self.some_table) {
            _ if self.own.exists => None,
            (Some(shared), _) => Some(format!("namespace {} migrates it", shared.owners.join(", "))),
            (None, Some(table)) => Some(format!("it has tables, such as {table}, but no history of migrations")),
            (None, None) => None,
        }
    }

    /// SQL for the end of a file's transaction. It fails unless the next deploy would find all records, and the new
    /// one with this checksum.
    pub(super) fn guard(&self, checksum: &str) -> String {
        let has_rows = |table: &HistoryTable, count| format!("(select count(*) from \"{}\") >= {count}", table.name);
        let mut conditions = vec![
            has_rows(&self.own, self.own.applied.len() + 1),
            format!(
                "exists (select from \"{}\" where sha256 = '{checksum}' and applied_at is not null)",
                self.own.name
            ),
        ];
        let shared = self.shared.iter().filter(|shared| !shared.applied.is_empty());
        conditions.extend(shared.map(|shared| has_rows(shared, shared.applied.len())));
        format!(
            "\n; set constraints all immediate; reset session authorization; reset role; reset search_path; do $$ begin \
             if not ({}) then raise undefined_table; end if; exception when undefined_table or undefined_column then \
             raise sqlstate '{HISTORY_ERASED}'; end $$",
            conditions.join(" and ")
        )
    }
}
