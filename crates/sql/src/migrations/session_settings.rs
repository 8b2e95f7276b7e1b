//! Most tools keep one session for all files of a run, so a setting reaches the next file. Here each file has its own
//! session, and would create its tables in another schema, for another owner or with other times. Pure.

use super::statements::split_script;

/// A setting of a session that changes what later statements store.
pub(super) struct SessionSetting {
    /// As it follows `reset`.
    pub(super) name: &'static str,
    /// The words that may follow `set`, without `session`.
    spellings: &'static [&'static [&'static str]],
    /// The values that have the effect of a reset.
    defaults: &'static [&'static str],
}

pub(super) const SESSION_SETTINGS: [SessionSetting; 5] = [
    // `false` follows the empty path of `pg_dump`.
    SessionSetting {
        name: "search_path",
        spellings: &[&["search_path"], &["schema"]],
        defaults: &["public", "$user", "default", "false"],
    },
    SessionSetting { name: "role", spellings: &[&["role"]], defaults: &["none", "default"] },
    SessionSetting { name: "session authorization", spellings: &[&["authorization"]], defaults: &["default"] },
    SessionSetting {
        name: "timezone",
        spellings: &[&["timezone"], &["time", "zone"]],
        defaults: &["local", "default"],
    },
    SessionSetting { name: "datestyle", spellings: &[&["datestyle"]], defaults: &["default"] },
];

/// What a script does with a setting.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SettingUse {
    /// It takes the value of its session.
    Inherits,
    /// It sets one only for its own transaction.
    Local,
    /// It leaves the default to its session.
    Restores,
    /// It leaves another value to its session.
    Changes,
}

impl SessionSetting {
    pub(super) fn find_use(&self, sql: &str) -> SettingUse {
        let mut found = SettingUse::Inherits;
        for statement in split_script(sql) {
            let text = sql[statement.range].to_lowercase();
            let words = text.split(|letter: char| !(letter.is_alphanumeric() || "_$".contains(letter)));
            let words: Vec<_> =
                words.filter(|word| !["", "session", "to", "pg_catalog"].contains(word)).take(8).collect();
            found = match self.read_statement(&words) {
                SettingUse::Inherits => found,
                SettingUse::Local => found.max(SettingUse::Local),
                lasting @ (SettingUse::Restores | SettingUse::Changes) => lasting,
            };
        }
        found
    }

    fn read_statement(&self, words: &[&str]) -> SettingUse {
        let (is_local, rest) = match words {
            // It leaves the role alone.
            ["reset", "all"] if !matches!(self.name, "role" | "session authorization") => return SettingUse::Restores,
            ["set", "local", rest @ ..] | ["select", "set_config", rest @ .., "true"] => (true, rest),
            ["set" | "reset", rest @ ..] | ["select", "set_config", rest @ ..] => (false, rest),
            _ => return SettingUse::Inherits,
        };
        match self.spellings.iter().find_map(|spelling| rest.strip_prefix(*spelling)) {
            None => SettingUse::Inherits,
            Some(_) if is_local => SettingUse::Local,
            Some([value, ..]) if !self.defaults.contains(value) => SettingUse::Changes,
            Some(_) => SettingUse::Restores,
        }
    }
}
