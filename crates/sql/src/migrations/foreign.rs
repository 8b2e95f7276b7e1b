//! Recognizes the names and comments of other tools, whose files must be neither run nor skipped. Pure.

use super::{
    statements::{find_comments, split_script},
    tool::{number_prefix, version_parts},
};

/// Migrations in these formats need their own tool.
const CODE_EXTENSIONS: &str = "cjs clj conf cql cs cts ddl edn erb ex exs fizz go groovy hcl j2 java jinja js json kt \
                               mjs mts pgsql php pl plan psql py rb rs scala sh swift tmpl tpl ts xml yaml yml";

/// Files that change what a tool does with the SQL files beside them.
const CONTROL_FILES: [(&str, &str); 2] = [("tern.conf", "tern"), ("sqitch.plan", "Sqitch")];

/// Pop keeps a file for each kind of server in one folder.
const OTHER_SERVERS: [&str; 6] = ["cockroach", "mariadb", "mssql", "mysql", "sqlite", "sqlite3"];

const UNDO_WORDS: [&str; 8] = ["down", "downs", "undo", "rollback", "revert", "downgrade", "backward", "backwards"];

/// Words that may stand beside one of [`UNDO_WORDS`] in a marker.
const MARKER_WORDS: [&str; 9] =
    ["migration", "migrations", "migrate", "script", "section", "sql", "begin", "start", "rambler"];

/// The starts of comments that change how a tool runs a file.
const DIRECTIVES: [(&str, &str); 12] = [
    ("liquibase formatted", "Liquibase"),
    ("atlas:txmode", "Atlas"),
    ("atlas:checkpoint", "Atlas"),
    ("atlas:delimiter", "Atlas"),
    ("atlas:import", "Atlas"),
    ("depends:", "yoyo"),
    ("transactional:", "yoyo"),
    ("tern:", "tern"),
    ("! Previous:", "Graphile Migrate"),
    ("!include", "Graphile Migrate"),
    ("morph:", "morph"),
    (":disable-transaction", "Migratus"),
];

const KEEP_THE_TOOL: &str = "or remove `migrations` from the manifest and keep your tool";

/// Whether a file has a format in which tools write migrations, other than SQL.
pub(super) fn is_code(name: &str) -> bool {
    let extension = name.rsplit_once('.').map(|(_, extension)| extension.to_lowercase()).unwrap_or_default();
    CODE_EXTENSIONS.split(' ').any(|known| known == extension)
}

/// Why a file of code prevents the folder's use; none for a helper such as `embed.go`.
pub(super) fn check_code(name: &str, has_sql_files: bool) -> Option<String> {
    if let Some((_, tool)) = CONTROL_FILES.iter().find(|(known, _)| *known == name) {
        return Some(format!(
            "the files of {tool} are not supported; convert them and remove this one, {KEEP_THE_TOOL}"
        ));
    }
    let is_numbered = number_prefix(name).is_some_and(|prefix| prefix.len() <= 1) && !name.ends_with("_test.go");
    (is_numbered || !has_sql_files)
        .then(|| format!("only files that end with .sql can be applied; rewrite it or move it away, {KEEP_THE_TOOL}"))
}

/// Why the name of an SQL file shows that it is not a migration. `others` are the names of all files that would run.
pub(super) fn check_name(name: &str, others: &[&str]) -> Option<String> {
    let lower = name.to_lowercase();
    let is_flyway = |letter| name.contains("__") && number_prefix(name) == Some(letter);
    let has_undo_word = || split_words(&lower).any(|word| UNDO_WORDS.contains(&word));
    let has_twin = || others.iter().any(|other| *other != name && version_parts(other) == version_parts(name));

    let kind = if is_flyway("U") || lower.split('.').any(|part| UNDO_WORDS.contains(&part)) {
        "undoes a migration"
    } else if has_undo_word() && has_twin() {
        "may undo the migration with the same number"
    } else if is_flyway("B") || name.starts_with("R__") {
        "is a baseline or a repeatable script of Flyway"
    } else if lower.split('.').skip(1).any(|part| OTHER_SERVERS.contains(&part)) {
        "is for another kind of server"
    } else {
        return None;
    };
    Some(format!("by its name, this file {kind}; move it out of the folder, {KEEP_THE_TOOL}"))
}

/// The offset of the first comment that another tool would act on, and why it is refused.
pub(super) fn check_comments(sql: &str) -> Option<(usize, String)> {
    let statements = split_script(sql);
    find_comments(sql).into_iter().find_map(|range| {
        let earlier = statements.partition_point(|statement| statement.range.start < range.start);
        if earlier > 0 && statements[earlier - 1].range.end > range.start {
            return None;
        }
        let text = sql[range.start + 2..range.end].trim_start_matches(['-', ' ', '\t']).trim_end();
        if let Some((_, tool)) = DIRECTIVES.iter().find(|(start, _)| text.starts_with(start)) {
            return Some((
                range.start,
                format!("the directives of {tool} are not supported; remove it, {KEEP_THE_TOOL}"),
            ));
        }
        let why = "the statements after this comment seem to undo the migration; delete them, or reword the comment \
                   if they are meant to run";
        (earlier < statements.len() && is_undo_marker(text, earlier > 0)).then(|| (range.start, why.to_owned()))
    })
}

/// Before the first statement, comments often describe a rollback, so fewer forms count there.
fn is_undo_marker(comment: &str, follows_statement: bool) -> bool {
    let comment = comment.to_lowercase();
    let words: Vec<_> = split_words(&comment).collect();
    let core: Vec<_> = words.iter().copied().filter(|word| !MARKER_WORDS.contains(word)).collect();
    if !follows_statement {
        return matches!(core[..], ["down" | "downs"]);
    }
    let is_undo = |word: &str| UNDO_WORDS.contains(&word);
    let has_sigil = comment.split(' ').next().is_some_and(|first| first.contains(['+', '@', ':', '!']));
    match (&words[..], &core[..]) {
        (["create", "above", "drop", "below"] | ["down" | "rollback", "migration", ..], _) => true,
        (_, [word]) => is_undo(word),
        (["down", ..], _) => comment.trim_start_matches("down").trim_start().starts_with([':', '(', '-']),
        ([_, "down" | "undo", ..], _) => has_sigil && words.len() <= 3,
        _ => false,
    }
}

fn split_words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty())
}
