//! Finds the migrations in a folder, in the layouts of the common tools. The node orders, checks and applies them.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use onrush_api::operations::MAX_MIGRATION_BYTES;
use onrush_types::decode_text;

use crate::{error::CliError, output};

/// The migration in a folder of its own, as Prisma, Drizzle and Diesel name it.
const NESTED_STEMS: [&str; 2] = ["migration", "up"];

/// Comments after which goose, dbmate, sql-migrate and node-pg-migrate keep what undoes a migration.
const DOWN_MARKERS: [&str; 4] = ["+goose down", "migrate:down", "+migrate down", "down migration"];

/// The SQL by file name, without what undoes a migration.
pub(super) fn read_migrations(folder: &Path) -> Result<BTreeMap<String, String>, CliError> {
    let mut migrations = BTreeMap::new();
    let mut total_bytes = 0;
    for path in find_files(folder)? {
        total_bytes += fs::metadata(&path).map_err(|error| unreadable(&path, &error))?.len();
        if total_bytes > MAX_MIGRATION_BYTES as u64 {
            let limit = output::format_bytes(MAX_MIGRATION_BYTES as u64);
            let advice = "remove files that all environments have applied, and load data with psql";
            return Err(refuse(folder, format!("the files have more than {limit}; {advice}")));
        }
        let text = fs::read(&path).and_then(decode_text).map_err(|error| unreadable(&path, &error))?;
        let name = path.strip_prefix(folder).unwrap_or(&path).to_string_lossy().into_owned();
        migrations.insert(name, cut_down_section(&text).to_owned());
    }
    Ok(migrations)
}

fn find_files(folder: &Path) -> Result<Vec<PathBuf>, CliError> {
    let entries = list_visible(folder)?;
    let stems: Vec<_> = entries.iter().filter_map(|path| sql_stem(path)).collect();
    let mut files = Vec::new();
    for path in &entries {
        if path.is_dir() {
            files.extend(find_nested(path)?);
        } else if sql_stem(path).is_some_and(|stem| !is_down_file(&stem, &stems)) {
            files.push(path.clone());
        }
    }
    if files.is_empty() && entries.iter().any(|path| path.is_file()) {
        output::print_note(format_args!("warning: migrations: {} has no files that end with .sql", folder.display()));
    }
    Ok(files)
}

/// Other SQL files may be seeds, or migrations that were put aside, so they are neither applied nor skipped.
fn find_nested(folder: &Path) -> Result<Vec<PathBuf>, CliError> {
    let mut files = Vec::new();
    for path in list_visible(folder)? {
        match sql_stem(&path).as_deref() {
            Some(stem) if NESTED_STEMS.contains(&stem) => files.push(path),
            Some("down") | None => {}
            Some(_) => {
                let why = "in a folder of its own, a migration is named migration.sql or up.sql; rename or move it";
                return Err(refuse(&path, why));
            }
        }
    }
    Ok(files)
}

/// Hidden files belong to editors and file managers.
fn list_visible(folder: &Path) -> Result<Vec<PathBuf>, CliError> {
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.map_err(|error| unreadable(folder, &error))?;
    let visible = entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    Ok(visible.map(fs::DirEntry::path).collect())
}

/// The name of an SQL file in lower case, without its extension.
fn sql_stem(path: &Path) -> Option<String> {
    path.file_name()?.to_string_lossy().to_lowercase().strip_suffix(".sql").map(str::to_owned)
}

/// `1_a.down` always is one. `1_scale_down` is one only beside `1_scale_up`.
fn is_down_file(stem: &str, stems: &[String]) -> bool {
    let Some(start) = stem.strip_suffix("down") else { return false };
    start.is_empty() || start.ends_with('.') || stems.contains(&format!("{start}up"))
}

fn cut_down_section(text: &str) -> &str {
    let is_marker = |line: &str| {
        let comment = line.trim().strip_prefix("--").unwrap_or_default().trim_start().to_lowercase();
        DOWN_MARKERS.iter().any(|marker| comment == *marker) || comment.starts_with("migrate:down ")
    };
    let length = text.split_inclusive('\n').take_while(|line| !is_marker(line)).map(str::len).sum();
    &text[..length]
}

fn unreadable(path: &Path, error: &io::Error) -> CliError {
    match error.kind() {
        io::ErrorKind::NotFound => refuse(path, "does not exist"),
        io::ErrorKind::NotADirectory => refuse(path, "is not a folder; name the folder that contains the files"),
        _ => refuse(path, error),
    }
}

fn refuse(path: &Path, why: impl std::fmt::Display) -> CliError {
    CliError::bad_request(format!("migrations: {}: {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(files: &[(&str, &[u8])]) -> Result<BTreeMap<String, String>, CliError> {
        let folder = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        read_migrations(folder.path())
    }

    #[test]
    fn only_what_migrates_up_is_read() {
        let found = read(&[
            ("1_a.up.sql", b"up"),
            ("1_a.down.sql", b"down"),
            ("2_b.SQL", b"\xef\xbb\xbfup"),
            ("3_c/migration.sql", b"up"),
            ("4_d/up.sql", b"\xff\xfeu\0p\0"),
            ("4_d/down.sql", b"down"),
            ("5_e_up.sql", b"up"),
            ("5_e_down.sql", b"down"),
            ("6_scale_down.sql", b"up"),
            ("7_goose.sql", b"up\r\n-- +goose Down\r\ndown"),
            ("8_dbmate.sql", b"up\n-- migrate:down transaction:false\ndown"),
            ("meta/_journal.json", b"{}"),
            ("._1_a.up.sql", b"\0"),
            ("README.md", b"#"),
        ]);
        let found = found.unwrap();
        assert_eq!(found.keys().map(|name| &name[..1]).collect::<String>(), "12345678");
        assert!(found.values().all(|sql| sql.trim() == "up"), "{found:?}");
    }

    #[test]
    fn files_that_cannot_be_applied_are_named() {
        let large = vec![b' '; MAX_MIGRATION_BYTES + 1];
        for (file, expected) in [
            (("seeds/users.sql", &b""[..]), "users.sql: in a folder of its own"),
            (("1.sql", b"gr\xfc\xdfe"), "1.sql: is not text in UTF-8"),
            (("1.sql", &large), "have more than 4"),
        ] {
            let error = read(&[file]).unwrap_err();
            assert!(error.message().contains(expected), "{}", error.message());
        }
        assert!(read_migrations(Path::new("/missing")).unwrap_err().message().ends_with("does not exist"));
    }
}
