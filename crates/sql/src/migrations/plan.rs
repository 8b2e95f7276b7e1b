//! Which migrations are applied, given a history. Pure.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use onrush_types::{Code, CodedError, Digest};
use sha2::{Digest as _, Sha256};

use super::{
    folder::{FolderEntry, read_folder},
    script::MigrationScript,
    sections::{Refusal, UpScript},
    session_settings::{SESSION_SETTINGS, SessionSetting, SettingUse},
    statements::split_script,
    tool::{Tool, number_prefix, sort_key},
};

/// Maximum size of all migrations of a database.
pub const MAX_MIGRATION_BYTES: usize = 4 << 20;

/// Maximum number of files in the folder of a database's migrations.
pub const MAX_MIGRATION_FILES: usize = 10_000;

/// The longest name of a file in a folder of its own.
const MAX_NAME_BYTES: usize = 511;

/// How many refused files an error names.
const MAX_NAMED: usize = 10;

/// Checksums by the names of applied files.
pub(super) type Checksums = BTreeMap<String, String>;

/// A file of migrations.
#[derive(Debug)]
pub(super) struct Migration {
    pub(super) name: String,
    /// The SHA-256 of the text up to the end of the last up section, without white space at its end.
    pub(super) checksum: String,
    /// What cluster version 9 runs and takes the checksum of. None if only the name counts.
    former_text: Option<String>,
    source_length: usize,
    script: Result<UpScript, Refusal>,
    /// It has no statement to run. It is not recorded, so that it can still be filled in.
    is_empty: bool,
}

/// A file that is to be applied.
pub(super) struct PendingMigration<'a> {
    pub(super) migration: &'a Migration,
    pub(super) up: &'a UpScript,
    pub(super) script: MigrationScript,
}

/// The migrations of a database, in the order of their tool.
#[derive(Debug)]
pub struct Migrations {
    tool: Tool,
    files: Vec<Migration>,
}

impl Migrations {
    /// Takes the content of a folder, by path.
    ///
    /// # Errors
    /// If it exceeds a limit, or is not text.
    pub fn new(mut files: BTreeMap<String, String>) -> Result<Self, CodedError> {
        if files.len() > MAX_MIGRATION_FILES || files.values().map(String::len).sum::<usize>() > MAX_MIGRATION_BYTES {
            let mebibytes = MAX_MIGRATION_BYTES >> 20;
            let why = format!("migrations: a database may have {MAX_MIGRATION_FILES} files with {mebibytes} MiB");
            return Err(CodedError::new(Code::TooLarge, why));
        }
        for (name, text) in &mut files {
            if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
                return Err(CodedError::new(
                    Code::BadRequest,
                    format!("migrations: {name:?} is not the name of a file"),
                ));
            }
            if text.contains('\0') {
                return Err(CodedError::new(
                    Code::BadRequest,
                    format!("migration {name} contains NUL; save it in UTF-8"),
                ));
            }
            // So that the checksum is the same in a checkout on Windows.
            *text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        }
        let (tool, entries) =
            read_folder(&files).map_err(|why| CodedError::new(Code::BadRequest, format!("migrations: {why}")))?;
        Ok(Self { tool, files: entries.into_iter().map(Migration::new).collect() })
    }

    /// Whether there is no file to apply.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// The name and the checksum of each file.
    pub fn checksums(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.iter().map(|file| (file.name.as_str(), file.checksum.as_str()))
    }

    /// Without the empty files.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Migration> {
        self.files.iter().filter(|file| !file.is_empty)
    }

    /// The files up to the one with this name, which may also be a path to it or to its folder.
    pub(super) fn through(&self, path: &str) -> Result<impl Iterator<Item = &Migration>, CodedError> {
        let path = format!("/{}", path.trim_end_matches('/'));
        let is_named = |name: &str| path.ends_with(&format!("/{name}"));
        let is_meant =
            |file: &Migration| is_named(&file.name) || file.name.split_once('/').is_some_and(|it| is_named(it.0));
        let last = self.files.iter().rposition(is_meant).ok_or_else(|| {
            let example = self.iter().last().map(|file| format!(", such as {}", file.name)).unwrap_or_default();
            CodedError::new(
                Code::BadRequest,
                format!("cannot adopt {}: expected a migration of the folder{example}", &path[1..]),
            )
        })?;
        Ok(self.files[..=last].iter().filter(|file| !file.is_empty))
    }

    /// The applied files that are not among these.
    pub(super) fn missing<'a>(&self, applied: &'a Checksums) -> Vec<&'a str> {
        let mut missing: BTreeMap<_, _> = applied.iter().collect();
        for migration in self.iter() {
            missing.remove(&migration.name);
        }
        missing.into_keys().map(String::as_str).collect()
    }

    /// What is left to apply, or why it cannot run. `is_former` says that cluster version 9 has started the history.
    pub(super) fn pending(
        &self,
        applied: &Checksums,
        is_former: bool,
    ) -> Result<Vec<PendingMigration<'_>>, CodedError> {
        let mut pending: Vec<PendingMigration<'_>> = Vec::new();
        let mut refusals = Vec::new();
        for migration in self.iter().filter(|migration| !applied.contains_key(&migration.name)) {
            let previous = pending.last().map(|previous| previous.migration.name.as_str());
            match self.plan_file(migration, previous) {
                Ok(file) => pending.push(file),
                Err(Refusal { line, reason }) => {
                    let line = line.map(|line| format!(", line {line}")).unwrap_or_default();
                    refusals.push(format!("migration {}{line}: {reason}", migration.name));
                }
            }
        }
        refusals.extend(find_inherited_settings(&pending));
        if !refusals.is_empty() {
            let more = refusals.len().checked_sub(MAX_NAMED).filter(|more| *more > 0);
            refusals.truncate(MAX_NAMED);
            refusals.extend(more.map(|more| format!("and {more} more")));
            return Err(CodedError::new(Code::BadRequest, refusals.join("\n")));
        }

        match self.find_conflict(applied, is_former) {
            Some(why) => Err(CodedError::new(Code::Conflict, why)),
            None => Ok(pending),
        }
    }

    fn plan_file<'a>(&self, migration: &'a Migration, previous: Option<&str>) -> Result<PendingMigration<'a>, Refusal> {
        let (tool, name) = (self.tool, migration.name.as_str());
        let up = migration.script.as_ref().map_err(Clone::clone)?;
        if let Some(previous) = previous {
            if tool.unique_version(name).is_some_and(|version| Some(version) == tool.unique_version(previous)) {
                return Err(Refusal::of_file(format!(
                    "{previous} has the same number, which {tool} forbids; change it"
                )));
            }
            if tool.is_order_ambiguous(previous, name) {
                let why = format!("{tool} would apply it after {previous}; give their numbers the same length");
                return Err(Refusal::of_file(why));
            }
        }
        Ok(PendingMigration { migration, up, script: MigrationScript::plan(up)? })
    }

    /// The first file that contradicts the history.
    fn find_conflict(&self, applied: &Checksums, is_former: bool) -> Option<String> {
        let missing = self.missing(applied);
        let files: Vec<_> = self.iter().collect();
        files.iter().enumerate().find_map(|(index, migration)| {
            let name = migration.name.as_str();
            let accept = || format!("If the database needs no change, record it with `db migrate --adopt {name}`");
            if let Some(recorded) = applied.get(name) {
                let is_same = migration.is_recorded_as(recorded, is_former);
                let advice = "restore it, and make the change in a new file";
                return (!is_same)
                    .then(|| format!("migration {name} was changed after it was applied; {advice}. {}", accept()));
            }
            if let Some(old) = missing.iter().find(|old| migration.has_checksum(&applied[**old])) {
                return Some(format!("migration {name} was applied as {old}; give it that name again. {}", accept()));
            }

            // In both orders, since cluster version 9 has applied all folders in the order of the names.
            let later = files[index..].iter().map(|file| file.name.as_str()).filter(|it| applied.contains_key(*it));
            let key = sort_key(name);
            let is_after = |other: &&str| number_prefix(other) == number_prefix(name) && sort_key(other) > key;
            let last = later.chain(missing.iter().copied()).filter(is_after).max_by_key(|other| sort_key(other))?;
            Some(format!("migration {name} is new, but sorts before {last}, which is applied; rename it to sort last"))
        })
    }
}

impl Migration {
    fn new(FolderEntry { name, text, source_length, script }: FolderEntry) -> Self {
        let checksum = hash(text.as_ref().map_or("", |text| &text[..source_length]));
        let former_text = text.map(|text| cut_like_version_9(&text).to_owned());
        let is_empty = script.as_ref().is_ok_and(|script| split_script(&script.sql).is_empty());
        Self { name, checksum, former_text, source_length, script, is_empty }
    }

    pub(super) fn has_checksum(&self, recorded: &str) -> bool {
        self.checksum == recorded || self.former_text.as_ref().is_none_or(|text| hash(text) == recorded)
    }

    /// Only in a history of cluster version 9 may a record lack sections. Elsewhere, they were added later.
    pub(super) fn is_recorded_as(&self, recorded: &str, is_former: bool) -> bool {
        self.has_checksum(recorded) && (is_former || !self.was_cut_short(recorded))
    }

    /// Whether the recorded checksum lacks an up section, which therefore has not run.
    pub(super) fn was_cut_short(&self, recorded: &str) -> bool {
        let is_shorter = |text: &String| text.len() < self.source_length && hash(text) == recorded;
        self.checksum != recorded && self.script.is_ok() && self.former_text.as_ref().is_some_and(is_shorter)
    }
}

/// A refusal for each file that its tool would run with a setting of an earlier file of the same run.
fn find_inherited_settings(pending: &[PendingMigration<'_>]) -> Vec<String> {
    let mut refusals = Vec::new();
    for setting @ SessionSetting { name, .. } in &SESSION_SETTINGS {
        let mut changed_by = None;
        for PendingMigration { migration, up, .. } in pending {
            match (setting.find_use(&up.sql), changed_by) {
                (SettingUse::Changes, _) => changed_by = Some(&migration.name),
                (SettingUse::Restores, _) => changed_by = None,
                (SettingUse::Inherits, Some(earlier)) => refusals.push(format!(
                    "migration {}: the {name} that {earlier} sets does not reach this file; set it here too, or start \
                     with `reset {name}`",
                    migration.name
                )),
                (SettingUse::Inherits | SettingUse::Local, _) => {}
            }
        }
    }
    refusals
}

fn hash(text: &str) -> String {
    Digest(Sha256::digest(text.trim_end()).into()).to_string()
}

/// Histories have checksums of this part of a file.
fn cut_like_version_9(text: &str) -> &str {
    let is_marker = |line: &str| {
        let comment = line.trim().strip_prefix("--").unwrap_or_default().trim_start().to_lowercase();
        let markers = ["+goose down", "migrate:down", "+migrate down", "down migration"];
        markers.contains(&comment.as_str()) || comment.starts_with("migrate:down ")
    };
    &text[..text.split_inclusive('\n').take_while(|line| !is_marker(line)).map(str::len).sum()]
}
