//! Reads the settings file. An invalid key is reported and left out, so that the other keys are still checked.
//!
//! The deserializers of all settings are large and run once. With `#[inline]` on the functions that lead to them, they
//! are compiled in `cli`, without optimisation.

use std::{collections::BTreeMap, fs, path::Path};

use onrush_types::decode_text;
use serde_path_to_error::Segment;
use toml::{
    Table, Value,
    de::{DeTable, DeValue},
};

use super::{RawSettings, SettingsProblem};

/// The minimum similarity of an unknown key and its suggestion.
const MIN_SIMILARITY: f64 = 0.7;

/// A settings file, and the line of each of its keys.
#[derive(Debug, Clone, Default)]
pub(super) struct SettingsFile {
    name: String,
    /// By the key's path, such as `tune.stores.timeout`.
    lines: BTreeMap<String, usize>,
}

impl SettingsFile {
    /// A key with its place: `node.toml:7: [tune.stores] timeout`.
    pub(super) fn locate(&self, path: &str) -> String {
        let key = match path.rsplit_once('.') {
            Some((table, key)) => format!("[{table}] {key}"),
            None => path.to_owned(),
        };
        match self.lines.get(path) {
            Some(line) => format!("{}:{line}: {key}", self.name),
            None if self.name.is_empty() => key,
            None => format!("{}: {key}", self.name),
        }
    }

    pub(super) fn has_keys(&self) -> bool {
        !self.lines.is_empty()
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        self.lines.contains_key(path)
    }

    fn add_lines(&mut self, text: &str, prefix: &str, table: &DeTable<'_>) {
        for (key, value) in table {
            let path = format!("{prefix}{}", key.get_ref());
            if let DeValue::Table(inner) = value.get_ref() {
                self.add_lines(text, &format!("{path}."), inner);
            }
            self.lines.insert(path, line_at(text, key.span().start));
        }
    }
}

impl RawSettings {
    /// Reads a settings file. [`resolve`](Self::resolve) reports its problems, also if it is unreadable.
    #[inline]
    pub fn from_file(path: &Path) -> Self {
        let name = path.display().to_string();
        match fs::read(path).and_then(decode_text) {
            Ok(text) => Self::from_toml(name, &text),
            Err(error) => {
                Self::unreadable(SettingsProblem { setting: format!("--config {name}"), why: error.to_string() })
            }
        }
    }

    #[inline]
    pub(super) fn from_toml(name: String, text: &str) -> Self {
        let parsed = DeTable::parse(text).and_then(|spanned| Ok((spanned, text.parse::<Table>()?)));
        let (spanned, table) = match parsed {
            Ok(parsed) => parsed,
            Err(error) => {
                // The line is not quoted, because it may contain a token.
                let line = line_at(text, error.span().map_or(0, |span| span.start));
                let why = format!("invalid TOML: {}", error.message());
                return Self::unreadable(SettingsProblem { setting: format!("{name}:{line}"), why });
            }
        };
        let mut file = SettingsFile { name, lines: BTreeMap::new() };
        file.add_lines(text, "", spanned.get_ref());

        let (mut settings, invalid_keys) = deserialize_valid_keys(table);
        let locate = |InvalidKey { path, why }| SettingsProblem { setting: file.locate(&path), why };
        settings.sources.problems = invalid_keys.into_iter().map(locate).collect();
        settings.sources.file = file;
        settings
    }

    fn unreadable(problem: SettingsProblem) -> Self {
        let mut settings = Self::default();
        settings.sources.problems.push(problem);
        settings.sources.is_file_unreadable = true;
        settings
    }
}

struct InvalidKey {
    path: String,
    why: String,
}

/// serde stops at the first error. So the key of each error is removed, until the rest is valid.
#[inline]
fn deserialize_valid_keys(mut table: Table) -> (RawSettings, Vec<InvalidKey>) {
    let mut invalid_keys: Vec<InvalidKey> = Vec::new();
    loop {
        let error = match serde_path_to_error::deserialize(Value::Table(table.clone())) {
            Ok(settings) => return (settings, invalid_keys),
            Err(error) => error,
        };
        let keys = error.path().iter().map_while(|segment| match segment {
            Segment::Map { key } => Some(key.as_str()),
            _ => None,
        });
        let keys: Vec<_> = keys.collect();
        let path = keys.join(".");
        let message = error.inner().message();

        let was_removed = |key| invalid_keys.iter().any(|invalid| invalid.path == format!("{path}.{key}"));
        let missing_key = message.strip_prefix("missing field `").and_then(|rest| rest.strip_suffix('`'));
        if !missing_key.is_some_and(was_removed) {
            invalid_keys.push(InvalidKey { path, why: explain(message) });
        }
        if remove_key(&mut table, &keys).is_none() {
            return (RawSettings::default(), invalid_keys);
        }
    }
}

fn remove_key(table: &mut Table, keys: &[&str]) -> Option<Value> {
    match keys {
        [] => None,
        [key] => table.remove(*key),
        [key, rest @ ..] => match table.get_mut(*key)? {
            Value::Table(inner) => remove_key(inner, rest),
            _ => table.remove(*key),
        },
    }
}

/// Rewords the messages of serde and bytesize that do not say what to write.
fn explain(message: &str) -> String {
    const SIZE: &str = "expected a size, such as \"64MiB\" or 65536";
    let Some(names) = message.strip_prefix("unknown field ") else {
        let expectations = ["expected parsable string", "expected an integer or string", "expected integer overflow"];
        return expectations.iter().fold(message.to_owned(), |message, vague| message.replace(vague, SIZE));
    };

    let mut names = names.split('`').skip(1).step_by(2);
    let unknown = names.next().unwrap_or_default();
    let known: Vec<_> = names.collect();
    let spelling = unknown.to_lowercase().replace('_', "-");
    let similar = known.iter().map(|key| (strsim::normalized_damerau_levenshtein(&spelling, key), key));
    let similar = similar.filter(|(similarity, _)| *similarity >= MIN_SIMILARITY);
    match similar.max_by(|(one, _), (other, _)| one.total_cmp(other)) {
        Some((_, meant)) => format!("unknown key `{unknown}`; did you mean `{meant}`?"),
        None => format!("unknown key `{unknown}`: expected one of {}", known.join(", ")),
    }
}

fn line_at(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|byte| *byte == b'\n').count() + 1
}
