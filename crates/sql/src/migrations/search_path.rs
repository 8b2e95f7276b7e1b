//! Most tools keep one session for all files of a run, so a `search_path` reaches the next file. Here each file has its
//! own session, and would create its tables in another schema. Pure.

use super::statements::split_script;

/// Values with which new tables go where they go by default. `false` follows the empty path of `pg_dump`.
const DEFAULT_SCHEMAS: [&str; 4] = ["public", "$user", "default", "false"];

/// What a script does with `search_path`.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SearchPathUse {
    /// It takes the path of its session.
    Inherits,
    /// It sets one only for its own transaction.
    Local,
    /// It leaves the default path to its session.
    Restores,
    /// It leaves another path to its session.
    Changes,
}

impl SearchPathUse {
    pub(super) fn of(sql: &str) -> Self {
        let mut found = Self::Inherits;
        for statement in split_script(sql) {
            let text = sql[statement.range].to_lowercase();
            let words = text.split(|letter: char| !(letter.is_alphanumeric() || "_$".contains(letter)));
            let words: Vec<_> =
                words.filter(|word| !["", "session", "to", "pg_catalog"].contains(word)).take(8).collect();
            match words[..] {
                ["set", "local", "search_path", ..] | ["select", "set_config", "search_path", .., "true"] => {
                    found = found.max(Self::Local);
                }
                ["set", "search_path" | "schema", first, ..] | ["select", "set_config", "search_path", first, ..]
                    if !DEFAULT_SCHEMAS.contains(&first) =>
                {
                    found = Self::Changes;
                }
                ["set" | "reset", "search_path", ..]
                | ["select", "set_config", "search_path", ..]
                | ["reset", "all"] => {
                    found = Self::Restores;
                }
                _ => {}
            }
        }
        found
    }
}
