//! How the SQL of a file runs: in one transaction, or statement by statement in one session. Pure.

use super::{
    sections::{NO_TRANSACTION, Refusal, UpScript},
    statements::{ScriptStatement, split_script},
};

/// How a migration runs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum MigrationScript {
    Transaction {
        /// With the modes of the file's own `BEGIN`.
        begin: String,
        /// Spaces replace the file's own commits, so that positions in errors stay valid.
        sql: String,
        /// The same with the commits, if it has any. PostgreSQL needs one before a new value of an enum is used.
        with_commits: Option<Steps>,
    },
    Steps(Steps),
}

/// Statements that commit separately.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Steps {
    pub(super) steps: Vec<Step>,
    /// The indexes that are built concurrently without being dropped first, in lower case.
    pub(super) indexes: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) sql: String,
    /// Where it starts in the script.
    pub(super) offset: usize,
    effect: Effect,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// Running it again changes nothing.
    Repeatable,
    Change,
    /// It may commit a part of its work, and then fail.
    Procedure,
    Commit,
}

impl MigrationScript {
    pub(super) fn plan(up: &UpScript) -> Result<Self, Refusal> {
        let mut statements = Vec::new();
        let mut sql = up.sql.clone();
        let mut has_commit = false;
        for statement in split_script(&up.sql) {
            let words = statement.words();
            if let Some(reason) = find_refusal(&words) {
                return Err(Refusal::at_line(up.line_at(statement.range.start), reason));
            }
            // pg_dump wraps its output in `\restrict` and `\unrestrict`, which only disable other commands of psql.
            let is_restriction = words.first() == Some(&"\\");
            if is_restriction || is_commit(&words) {
                has_commit |= !is_restriction;
                sql.replace_range(statement.range.clone(), &" ".repeat(statement.range.len()));
            }
            if !is_restriction {
                statements.push(statement);
            }
        }

        let text = |statement: &ScriptStatement| &up.sql[statement.range.clone()];
        let alone = statements.iter().find(|statement| is_refused_in_transaction(&statement.words(), text(statement)));
        if up.has_no_transaction || (alone.is_some() && statements.len() == 1) {
            return Ok(Self::Steps(Steps::new(&up.sql, &statements, false)));
        }
        if let Some(statement) = alone {
            let reason = format!(
                "PostgreSQL cannot run this statement in a transaction; put it in a file of its own, or add the line \
                 `{NO_TRANSACTION}`"
            );
            return Err(Refusal::at_line(up.line_at(statement.range.start), reason));
        }
        let begin = statements.first().filter(|first| is_begin(&first.words())).map_or("BEGIN", text).to_owned();
        Ok(Self::Transaction { begin, sql, with_commits: has_commit.then(|| Steps::new(&up.sql, &statements, true)) })
    }
}

impl Steps {
    /// Outside of the script's own transactions, a commit follows each statement, unless they are grouped.
    fn new(sql: &str, statements: &[ScriptStatement], is_grouped: bool) -> Self {
        let mut plan = Self::default();
        let mut dropped = Vec::new();
        let mut is_in_block = false;
        for statement in statements {
            let words = statement.words();
            let offset = statement.range.start;
            let mut push = |sql: &str, effect| plan.steps.push(Step { sql: sql.to_owned(), offset, effect });
            if is_commit(&words) && !is_in_block {
                continue;
            }
            if is_grouped && !is_in_block && !is_begin(&words) {
                push("BEGIN", Effect::Repeatable);
            }
            push(&sql[statement.range.clone()], find_effect(&words));
            is_in_block = (is_in_block || is_grouped || is_begin(&words)) && !is_commit(&words);
            if !is_in_block && !is_commit(&words) {
                // BEGIN takes over the statement's implicit transaction. Before it, it would forbid VACUUM and the like.
                push("BEGIN", Effect::Repeatable);
                push("COMMIT", Effect::Commit);
            }

            if let ["drop", "index", names @ ..] = &words[..] {
                dropped.extend(names.iter().map(|name| name.trim_matches('"').to_owned()));
            }
            plan.indexes.extend(concurrent_index(&words).filter(|index| !dropped.contains(index)));
        }
        plan
    }

    /// Whether a second run would repeat a change, after a failure of the step with this index or of an unknown one.
    pub(super) fn has_changes_before(&self, failed: Option<usize>) -> bool {
        let is_change = |step: &Step| matches!(step.effect, Effect::Change | Effect::Procedure);
        let Some((step, earlier)) = failed.and_then(|failed| self.steps.get(..=failed)?.split_last()) else {
            return self.steps.iter().any(is_change);
        };
        let committed = earlier.iter().rposition(|step| step.effect == Effect::Commit).unwrap_or(0);
        step.effect == Effect::Procedure || earlier[..committed].iter().any(is_change)
    }
}

/// Whether a script has several statements, of which none can need a commit before the next one.
pub(super) fn can_be_atomic(sql: &str) -> bool {
    let statements = split_script(sql);
    let needs_commit = |statement: &ScriptStatement| {
        let words = statement.words();
        matches!(find_effect(&words), Effect::Commit | Effect::Procedure)
            || matches!(words[..], ["alter", "type" | "system" | "database", ..] | [_, "database" | "tablespace", ..])
            || is_refused_in_transaction(&words, &sql[statement.range.clone()])
    };
    statements.len() > 1 && !statements.iter().any(needs_commit)
}

fn find_refusal(words: &[&str]) -> Option<&'static str> {
    match words {
        ["rollback", rest @ ..] if rest.contains(&"to") => None,
        ["rollback" | "abort", ..] | ["prepare", "transaction"] => {
            Some("this statement would end the migration's transaction without a commit; remove it")
        }
        ["\\", "restrict" | "unrestrict", ..] => None,
        ["\\", ..] => Some("this is a command of psql, not SQL; remove it"),
        ["copy", ..] if words.contains(&"stdin") => Some("COPY FROM stdin needs psql; write INSERT instead"),
        _ => None,
    }
}

fn find_effect(words: &[&str]) -> Effect {
    match words {
        words if is_commit(words) => Effect::Commit,
        ["do" | "call", ..] => Effect::Procedure,
        ["set" | "reset" | "begin" | "start" | "vacuum" | "analyze" | "reindex", ..] => Effect::Repeatable,
        ["drop", "index", ..] if words.contains(&"exists") => Effect::Repeatable,
        ["create", ..] if words.windows(3).take(5).any(|it| it == ["if", "not", "exists"]) => Effect::Repeatable,
        _ => Effect::Change,
    }
}

fn is_begin(words: &[&str]) -> bool {
    matches!(words, ["begin" | "start", ..])
}

fn is_commit(words: &[&str]) -> bool {
    matches!(words, ["commit" | "end", ..])
}

fn is_refused_in_transaction(words: &[&str], text: &str) -> bool {
    match words {
        ["create" | "drop" | "alter", ..] => words.contains(&"concurrently"),
        // Its options may be in parentheses.
        ["reindex", rest @ ..] => {
            text.to_lowercase().contains("concurrently") || matches!(rest, ["schema" | "database" | "system", ..])
        }
        words => words.first() == Some(&"vacuum"),
    }
}

/// The name in `CREATE INDEX CONCURRENTLY [IF NOT EXISTS] name ON`, in lower case.
fn concurrent_index(words: &[&str]) -> Option<String> {
    let head = &words[..words.iter().position(|word| *word == "on")?];
    let name = head.last().filter(|name| **name != "concurrently")?;
    (head[0] == "create" && head.contains(&"concurrently")).then(|| name.trim_matches('"').to_owned())
}

#[cfg(test)]
mod tests {
    use super::{super::sections::read_sections, *};

    fn plan(sql: &str) -> Result<MigrationScript, Refusal> {
        MigrationScript::plan(&read_sections(sql, None).unwrap())
    }

    fn steps(sql: &str) -> Steps {
        match plan(sql).unwrap() {
            MigrationScript::Steps(steps) | MigrationScript::Transaction { with_commits: Some(steps), .. } => steps,
            other @ MigrationScript::Transaction { .. } => panic!("{other:?}"),
        }
    }

    fn join(steps: &Steps) -> String {
        steps.steps.iter().map(|step| step.sql.trim_end_matches(';')).collect::<Vec<_>>().join("|")
    }

    #[test]
    fn a_file_cannot_end_its_transaction() {
        let start = "begin isolation level serializable;";
        let kept = "savepoint a; rollback to a; refresh materialized view concurrently v;";
        let found = plan(&format!("\\restrict k\n{start} select 'commit;'; COMMIT; {kept} end"));
        let Ok(MigrationScript::Transaction { begin, sql, .. }) = found else { panic!("{found:?}") };
        assert_eq!(begin, start);
        assert_eq!(sql, format!("           \n{start} select 'commit;';         {kept}    \n"));

        for (sql, line, expected) in [
            ("select 1;\nROLLBACK;", 2, "without a commit"),
            ("select 1;\r\rcreate index concurrently on t (a)", 3, "a file of its own"),
            ("\\connect other\nselect 1", 1, "a command of psql"),
            ("COPY t (a) FROM stdin;\n1\n\\.", 1, "write INSERT"),
        ] {
            let refusal = plan(sql).unwrap_err();
            assert!(refusal.line == Some(line) && refusal.reason.contains(expected), "{refusal:?}");
        }
    }

    #[test]
    fn statements_without_a_transaction_commit_one_by_one() {
        for (sql, expected) in [
            ("REINDEX (CONCURRENTLY) TABLE t", "REINDEX (CONCURRENTLY) TABLE t|BEGIN|COMMIT"),
            ("-- no-transaction\na; commit; begin; b; c; end; d", "a|BEGIN|COMMIT|begin|b|c|end|d|BEGIN|COMMIT"),
            ("a; b; commit; c", "BEGIN|a|b|commit|BEGIN|c"),
        ] {
            assert_eq!(join(&steps(sql)), expected);
        }
    }

    #[test]
    fn concurrent_indexes_are_named_unless_the_file_drops_them_first() {
        let sql = "-- no-transaction\nCREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS \"By_Name\" ON t (a); create index \
                   concurrently on t (a); drop index concurrently if exists b; create index concurrently b on t (b)";
        assert_eq!(steps(sql).indexes, ["by_name"]);
    }

    #[test]
    fn only_a_committed_change_prevents_a_second_run() {
        let steps = steps("-- no-transaction\nset a = 1; begin; insert; fail; commit; select; call p()");
        let has_changes = |sql| steps.has_changes_before(steps.steps.iter().position(|step| step.sql.starts_with(sql)));
        assert_eq!(["insert", "fail", "select", "unknown"].map(has_changes), [false, false, true, true]);
    }
}
