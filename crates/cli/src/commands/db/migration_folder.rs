//! Reads a folder of migrations. The node recognizes its tool, and orders, checks and applies the files.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use onrush_sql::{MAX_MIGRATION_BYTES, MAX_MIGRATION_FILES, is_migration_content};
use onrush_types::decode_text;

use crate::{error::CliError, output};

/// Below this level, no tool keeps migrations, so only SQL files are of interest.
const TOOL_DEPTH: usize = 2;

/// Ends a cycle of links.
const MAX_DEPTH: usize = 8;

/// The files by their paths in the folder. The text is empty where the name suffices.
pub(super) fn read_migrations(folder: &Path) -> Result<BTreeMap<String, String>, CliError> {
    let mut paths = Vec::new();
    find_files(folder, 1, &mut paths)?;

    let mut files = BTreeMap::new();
    let mut total_bytes = 0;
    for path in paths {
        let name = path.trim_prefix(folder).to_string_lossy().into_owned();
        if !is_migration_content(&name) {
            files.insert(name, String::new());
            continue;
        }
        total_bytes += fs::metadata(&path).map_err(|error| unreadable(&path, &error))?.len();
        if total_bytes > MAX_MIGRATION_BYTES as u64 {
            let limit = output::format_bytes(MAX_MIGRATION_BYTES as u64);
            let advice = "remove files that all environments have applied, and load data with psql";
            return Err(refuse(folder, format!("the files have more than {limit}; {advice}")));
        }
        files.insert(name, fs::read(&path).and_then(decode_text).map_err(|error| unreadable(&path, &error))?);
    }
    Ok(files)
}

fn find_files(folder: &Path, depth: usize, found: &mut Vec<PathBuf>) -> Result<(), CliError> {
    let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    for entry in entries.map_err(|error| unreadable(folder, &error))? {
        let name = entry.file_name().to_string_lossy().to_lowercase();
        let path = entry.path();
        // Hidden files belong to editors and file managers.
        if name.starts_with('.') || name == "node_modules" {
            continue;
        }
        if path.is_dir() && depth == MAX_DEPTH {
            return Err(refuse(&path, "is nested too deeply; name the folder that contains the files"));
        } else if path.is_dir() {
            find_files(&path, depth + 1, found)?;
        } else if depth <= TOOL_DEPTH || name.ends_with(".sql") {
            found.push(path);
        }
        if found.len() > MAX_MIGRATION_FILES {
            return Err(refuse(folder, format!("there are more than {MAX_MIGRATION_FILES} files")));
        }
    }
    Ok(())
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
    fn the_node_gets_the_text_of_scripts_and_the_names_of_other_files() {
        let found = read(&[
            ("1_a.down.sql", b"\xff"),
            ("2_b.SQL", b"\xef\xbb\xbfup"),
            ("3_c.go", b"code"),
            ("default/4_d/up.sql", b"\xff\xfeu\0p\0"),
            ("default/4_d/notes.txt", b"#"),
            ("meta/_journal.json", b"{}"),
            ("._1_a.up.sql", b"\0"),
        ]);
        let found: Vec<_> = found.unwrap().iter().map(|(name, text)| format!("{name}={text}")).collect();
        assert_eq!(found, ["1_a.down.sql=", "2_b.SQL=up", "3_c.go=", "default/4_d/up.sql=up", "meta/_journal.json={}"]);
    }

    #[test]
    fn files_that_cannot_be_read_are_named() {
        let large = vec![b' '; MAX_MIGRATION_BYTES + 1];
        for (file, expected) in
            [(("1.sql", &b"gr\xfc\xdfe"[..]), "1.sql: is not text in UTF-8"), (("1.sql", &large), "have more than 4")]
        {
            let error = read(&[file]).unwrap_err();
            assert!(error.message().contains(expected), "{}", error.message());
        }
        assert!(read_migrations(Path::new("/missing")).unwrap_err().message().ends_with("does not exist"));
    }
}
