//! Recognises static files that are rarely meant to be public: credentials, backups and databases.

use std::{
    fs::File,
    io::{BufReader, Read as _},
    path::Path,
};

use onrush_assets::SourceFile;
use onrush_node::recovery::CATALOG;
use zip::ZipArchive;

use crate::package::{ZIP_MAGIC, credentials};

const CREDENTIALS: &str = "may have credentials";
const BACKUP: &str = "a backup";

/// How much of a file shows its format.
const HEAD_BYTES: u64 = 1 << 10;

/// How much of a text is searched. A bundle may have a key anywhere.
const TEXT_BYTES: u64 = 16 << 20;

/// How the dumps of PostgreSQL, Redis and SQLite start.
const DUMP_STARTS: [&str; 3] = ["PGDMP", "REDIS00", "PRAGMA foreign_keys=OFF;"];

/// How one of the first lines of a dump in SQL starts.
const DUMP_TITLES: [&str; 6] = [
    "-- Adminer",
    "-- MariaDB dump",
    "-- MySQL dump",
    "-- phpMyAdmin SQL Dump",
    "-- PostgreSQL database cluster dump",
    "-- PostgreSQL database dump",
];

const BACKUP_EXTENSIONS: [&str; 9] = ["backup", "bak", "dump", "old", "onrush", "orig", "pgdump", "save", "swp"];
const ARCHIVE_EXTENSIONS: [&str; 9] = ["7z", "bz2", "gz", "rar", "tar", "tgz", "xz", "zip", "zst"];
const BACKUP_WORDS: [&str; 4] = ["backup", "backups", "dump", "dumps"];

/// What the file is, if it is private. Packing reports an unreadable one.
pub(super) fn classify(file: &SourceFile) -> Option<&'static str> {
    let name = Path::new(&file.path[1..]);
    if credentials::classify_file(name, &file.location).is_some() {
        return Some(CREDENTIALS);
    }
    if has_backup_name(&file.path.to_lowercase()) {
        return Some(BACKUP);
    }

    let mut opened = File::open(&file.location).ok()?;
    let mut bytes = Vec::new();
    opened.by_ref().take(HEAD_BYTES).read_to_end(&mut bytes).ok()?;
    if bytes.starts_with(b"SQLite format 3\0") {
        return Some("a database");
    }
    if bytes.starts_with(ZIP_MAGIC) {
        return classify_zip(opened);
    }
    if is_dump(&String::from_utf8_lossy(&bytes)) {
        return Some(BACKUP);
    }
    if bytes.contains(&0) {
        return None;
    }
    opened.take(TEXT_BYTES).read_to_end(&mut bytes).ok()?;
    credentials::classify_text(&String::from_utf8_lossy(&bytes)).map(|_| CREDENTIALS)
}

/// `path` is in lower case.
fn has_backup_name(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or_default();
    let extensions: Vec<_> = name.rsplit('.').take(name.matches('.').count()).collect();
    let has_backup_word = path.split(|sign: char| !sign.is_alphabetic()).any(|word| BACKUP_WORDS.contains(&word));
    match extensions.as_slice() {
        [last, ..] if BACKUP_EXTENSIONS.contains(last) || last.ends_with('~') => true,
        [last, "sql" | "dump" | "onrush" | "sqlite" | "sqlite3" | "db", ..] if ARCHIVE_EXTENSIONS.contains(last) => {
            true
        }
        [last, ..] => has_backup_word && (*last == "sql" || ARCHIVE_EXTENSIONS.contains(last)),
        [] => false,
    }
}

fn is_dump(head: &str) -> bool {
    let head = head.trim_start_matches('\u{feff}');
    DUMP_STARTS.iter().any(|start| head.starts_with(start))
        || head.lines().take(3).any(|line| DUMP_TITLES.iter().any(|title| line.starts_with(title)))
}

/// Judges a zip by the names in it.
fn classify_zip(file: File) -> Option<&'static str> {
    let mut zip = ZipArchive::new(BufReader::new(file)).ok()?;
    let mut names = (0..zip.len()).filter_map(|index| Some(zip.by_index_raw(index).ok()?.name().ok()?.into_owned()));
    names.find_map(|name| {
        if name == CATALOG {
            return Some("a backup of a cluster");
        }
        let is_of_tool = credentials::classify_name(Path::new(&name)) == Some(credentials::CredentialPolicy::LeaveOut);
        is_of_tool.then_some(CREDENTIALS)
    })
}
