//! Recognizes the tool of a folder, and decides for each file whether it runs, is skipped or is refused. A refusal
//! takes effect only if the file is not applied yet. Pure.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{
    foreign,
    script::can_be_atomic,
    sections::{NO_TRANSACTION, Refusal, UpScript, find_tool, read_sections},
    statements::split_script,
    tool::{Tool, number_prefix},
};

const DRIZZLE_JOURNAL: &str = "meta/_journal.json";
const DIESEL_METADATA: &str = "/metadata.toml";

/// Whether the content of the file with this path is needed. For all other files, the name suffices.
pub fn is_migration_content(name: &str) -> bool {
    let name = name.to_lowercase();
    let is_up = name.strip_suffix(".sql").is_some_and(|stem| !is_down_stem(stem));
    is_up || name == DRIZZLE_JOURNAL || name.ends_with(DIESEL_METADATA)
}

/// A file that is, or may be meant as, a migration.
#[derive(Debug)]
pub(super) struct FolderEntry {
    pub(super) name: String,
    /// None if it is not SQL, or is listed and missing.
    pub(super) text: Option<String>,
    /// The length of the text that its checksum covers.
    pub(super) source_length: usize,
    pub(super) script: Result<UpScript, Refusal>,
}

/// The tool, and the entries in its order.
pub(super) fn read_folder(files: &BTreeMap<String, String>) -> Result<(Tool, Vec<FolderEntry>), String> {
    let folder = Folder::recognize(files)?;
    let mut entries: Vec<_> = folder.scripts.iter().map(|name| folder.read_script(name)).collect();
    let refused = |name: &str, reason| FolderEntry {
        name: name.to_owned(),
        text: None,
        source_length: 0,
        script: Err(Refusal::of_file(reason)),
    };
    entries.extend(files.keys().filter_map(|name| Some(refused(name, folder.check_code(name)?))));
    for name in folder.journal.iter().filter(|name| !files.contains_key(*name)) {
        entries.push(refused(name, format!("{DRIZZLE_JOURNAL} lists it, but it does not exist; restore it")));
    }

    entries.sort_by_cached_key(|entry| {
        let listed = folder.journal.iter().position(|name| *name == entry.name).unwrap_or(usize::MAX);
        (listed, folder.tool.order_key(&entry.name))
    });
    Ok((folder.tool, entries))
}

struct Folder<'a> {
    files: &'a BTreeMap<String, String>,
    tool: Tool,
    /// The names of the SQL files, except for the ones that undo another.
    scripts: Vec<&'a str>,
    /// The files that Drizzle applies, in its order.
    journal: Vec<String>,
    /// What precedes the number in each name.
    prefix: Option<&'a str>,
}

impl<'a> Folder<'a> {
    fn recognize(files: &'a BTreeMap<String, String>) -> Result<Self, String> {
        let is_script = |name: &&str| {
            let is_sql = is_sql_name(name) || !(foreign::is_code(name) || files[*name].is_empty() || is_metadata(name));
            is_sql && !is_down_file(name, files)
        };
        let scripts: Vec<_> = files.keys().map(String::as_str).filter(is_script).collect();
        let journal = files.get(DRIZZLE_JOURNAL).map(|text| parse_journal(text)).transpose()?;
        let prefixes = || scripts.iter().filter(|name| !name.contains('/')).filter_map(|name| number_prefix(name));
        let prefix = prefixes().min_by_key(|prefix| (prefix.len(), *prefix != "V"));

        let marked = || scripts.iter().rev().filter_map(|name| find_tool(&files[*name]));
        let has_suffix = |suffix| scripts.iter().any(|name| stem(name).ends_with(suffix));
        let tool = if journal.is_some() {
            Tool::Drizzle
        } else if let Some(tool) = scripts.iter().rev().find_map(|name| nested_tool(name)) {
            tool
        } else if let Some(tool) = marked().find(|tool| *tool != Tool::NodePgMigrate) {
            tool
        } else if has_suffix(".up") {
            Tool::GolangMigrate
        } else if prefix == Some("V") && scripts.iter().any(|name| name.contains("__")) {
            Tool::Versioned
        } else {
            marked().next().unwrap_or(Tool::Plain)
        };
        Ok(Self { files, tool, scripts, journal: journal.unwrap_or_default(), prefix })
    }

    fn read_script(&self, name: &str) -> FolderEntry {
        let text = &self.files[name];
        let marked = find_tool(text);
        let script = read_sections(text, marked);
        // From the file alone, so that its checksum does not depend on the files beside it.
        let source_length = script.as_ref().map_or(text.len(), |script| script.source_length);
        let script = script.and_then(|mut script| {
            if split_script(&script.sql).is_empty() && !script.skips_statements {
                return Ok(script);
            }
            if let Some(reason) = self.check_name(name).or_else(|| self.check_markers(marked, &script)) {
                return Err(Refusal::of_file(reason));
            }
            script.has_no_transaction |= self.tool == Tool::Diesel && !self.runs_in_transaction(name);
            // dbmate sends a section as one query, whose statements PostgreSQL commits together.
            if self.tool == Tool::Dbmate && !text.contains(NO_TRANSACTION) && can_be_atomic(&script.sql) {
                script.has_no_transaction = false;
            }
            Ok(script)
        });
        FolderEntry { name: name.to_owned(), text: Some(text.clone()), source_length, script }
    }

    /// Why the tool would not take a file with this name for a migration.
    fn check_name(&self, name: &str) -> Option<String> {
        let tool = self.tool;
        let expected = match tool {
            Tool::Drizzle if self.journal.iter().any(|listed| listed == name) => return None,
            Tool::Drizzle => "be listed in meta/_journal.json".to_owned(),
            Tool::Prisma | Tool::Diesel if nested_tool(name) == Some(tool) => return None,
            Tool::Prisma => "be named NAME/migration.sql".to_owned(),
            Tool::Diesel => "be named NAME/up.sql".to_owned(),
            _ if name.contains('/') => "be in the folder that `migrations` names, not below it".to_owned(),
            _ => match foreign::check_name(name, &self.scripts) {
                Some(reason) => return Some(reason),
                None if tool == Tool::GolangMigrate && !stem(name).ends_with(".up") => "end with .up.sql".to_owned(),
                None if tool.required_marker().is_some()
                    && is_sql_name(name)
                    && name.rsplit('.').next() != Some("sql") =>
                {
                    "end with .sql, in lower case".to_owned()
                }
                None if tool == Tool::SqlMigrate || self.scripts.len() == 1 => return None,
                None if self.prefix.is_some() && number_prefix(name) == self.prefix => return None,
                None => format!("start with a number, as in {}1_name.sql", self.prefix.unwrap_or_default()),
            },
        };
        Some(format!("in a folder of {tool}, a migration must {expected}; correct that, or move the file away"))
    }

    /// Why the folder's tool would read a file differently.
    fn check_markers(&self, marked: Option<Tool>, script: &UpScript) -> Option<String> {
        let tool = self.tool;
        match (marked, tool.required_marker()) {
            (Some(own), _) if own == tool => None,
            (None | Some(Tool::NodePgMigrate), Some(marker)) => {
                Some(format!("the folder has files of {tool}, which needs `{marker}` in each; add that line"))
            }
            (Some(Tool::NodePgMigrate), None) if !script.skips_statements => None,
            (Some(other), _) => {
                Some(format!("it has markers of {other}, but the folder is one of {tool}; remove them"))
            }
            (None, None) if tool == Tool::Versioned && script.sql.contains("${") => {
                Some("the placeholders of Flyway are not supported; write their values instead".to_owned())
            }
            (None, None) => None,
        }
    }

    /// Why a file that is not SQL would be a migration for the folder's tool.
    fn check_code(&self, name: &str) -> Option<String> {
        let is_beside_script = name.split_once('/').is_some_and(|(folder, _)| {
            let is_inside = |script: &&str| script.split_once('/').is_some_and(|(own, _)| own == folder);
            folder == "meta" || self.scripts.iter().any(is_inside)
        });
        if !foreign::is_code(name) || is_beside_script || self.tool == Tool::Drizzle {
            return None;
        }
        foreign::check_code(name, !self.scripts.is_empty())
    }

    /// For Diesel, a `metadata.toml` turns the transaction off unless it says otherwise.
    fn runs_in_transaction(&self, name: &str) -> bool {
        let folder = name.split('/').next().unwrap_or(name);
        self.files.get(&format!("{folder}{DIESEL_METADATA}")).is_none_or(|text| {
            let mut settings = text.lines().map(|line| line.split('#').next().unwrap_or(line).replace([' ', '\t'], ""));
            settings.any(|setting| setting == "run_in_transaction=true")
        })
    }
}

fn parse_journal(text: &str) -> Result<Vec<String>, String> {
    #[derive(Deserialize)]
    struct Journal {
        entries: Vec<JournalEntry>,
    }
    #[derive(Deserialize)]
    struct JournalEntry {
        tag: String,
    }
    let journal: Journal = serde_json::from_str(text).map_err(|error| format!("{DRIZZLE_JOURNAL}: {error}"))?;
    Ok(journal.entries.into_iter().map(|entry| format!("{}.sql", entry.tag)).collect())
}

/// The tool that keeps a migration with this name in a folder of its own.
fn nested_tool(name: &str) -> Option<Tool> {
    match stem(name).split_once('/')?.1 {
        "migration" => Some(Tool::Prisma),
        "up" => Some(Tool::Diesel),
        _ => None,
    }
}

fn is_sql_name(name: &str) -> bool {
    name.to_lowercase().ends_with(".sql")
}

fn is_metadata(name: &str) -> bool {
    name.to_lowercase().ends_with(DIESEL_METADATA)
}

/// In lower case, without the extension `.sql`.
fn stem(name: &str) -> String {
    let name = name.to_lowercase();
    name.trim_suffix(".sql").to_owned()
}

fn is_down_stem(stem: &str) -> bool {
    stem.strip_suffix("down").is_some_and(|start| start.is_empty() || start.ends_with(['.', '/']))
}

/// `1_a.down.sql` always is one. `1_scale_down.sql` is one only beside `1_scale_up.sql`.
fn is_down_file(name: &str, files: &BTreeMap<String, String>) -> bool {
    let own = stem(name);
    let has_up_file = |start| files.keys().any(|other| stem(other) == format!("{start}up"));
    is_down_stem(&own) || own.strip_suffix("down").is_some_and(has_up_file)
}
