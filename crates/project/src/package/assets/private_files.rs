//! Recognises static files that are rarely meant to be public: credentials, backups and databases.

use std::{
    fs::File,
    io::{BufReader, Read, Seek as _},
    path::Path,
};

use flate2::read::MultiGzDecoder;
use onrush_assets::{MAX_SITE_BYTES, SourceFile, credentials};
use zip::ZipArchive;

use crate::package::ZIP_MAGIC;

const CREDENTIALS: &str = "may have credentials";
const BACKUP: &str = "a backup";

/// The first file in the backup of a cluster, in every released format.
const CATALOG: &str = "catalog";

/// How much of a file shows its format.
const HEAD_BYTES: u64 = 1 << 10;

/// How much of a text is searched. A bundle may have a key anywhere.
const TEXT_BYTES: u64 = 16 << 20;

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

/// Where a tar archive has the word `ustar`.
const TAR_MAGIC_OFFSET: usize = 257;

/// How the schemes in URLs of databases and brokers start, as in `postgresql+psycopg` or `rediss`.
const SERVER_SCHEMES: [&str; 9] = ["amqp", "mariadb", "mongodb", "mssql", "mysql", "nats", "postgres", "redis", "smtp"];

/// What manuals write in place of a password.
const SAMPLE_PASSWORDS: [&str; 10] = [
    "changeme",
    "example",
    "mypassword",
    "mysecretpassword",
    "pass",
    "passwd",
    "password",
    "pwd",
    "secret",
    "yourpassword",
];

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

/// What the file is, if it is private. `is_harmless` is the result of [`has_harmless_content`].
pub(super) fn classify(file: &SourceFile, is_harmless: bool) -> Option<&'static str> {
    let name = Path::new(&file.path[1..]);
    let is_suspect = !is_harmless || credentials::classify_name(name).is_some();
    if is_suspect && credentials::classify_file(name, &file.location).is_some() {
        return Some(CREDENTIALS);
    }
    if has_backup_name(&file.path.to_lowercase()) {
        return Some(BACKUP);
    }
    if is_harmless { None } else { classify_format(&file.location) }
}

/// Whether a file with this content is private only if its name says so.
pub(super) fn has_harmless_content(location: &Path) -> bool {
    credentials::classify_file(Path::new("file"), location).is_none() && classify_format(location).is_none()
}

/// Packing reports an unreadable file.
fn classify_format(location: &Path) -> Option<&'static str> {
    let mut opened = File::open(location).ok()?;
    let head = read_head(&mut opened)?;
    opened.rewind().ok()?;
    if head.starts_with(ZIP_MAGIC) {
        classify_zip(opened)
    } else if head.starts_with(GZIP_MAGIC) {
        classify_content(MultiGzDecoder::new(opened).take(MAX_SITE_BYTES))
    } else {
        classify_content(BufReader::new(opened))
    }
}

fn read_head(content: &mut impl Read) -> Option<Vec<u8>> {
    let mut head = Vec::with_capacity(HEAD_BYTES as usize);
    content.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    Some(head)
}

fn classify_content(mut content: impl Read) -> Option<&'static str> {
    let mut bytes = read_head(&mut content)?;
    if bytes.starts_with(b"SQLite format 3\0") {
        return Some("a database");
    }
    if bytes.get(TAR_MAGIC_OFFSET..).is_some_and(|rest| rest.starts_with(b"ustar")) && bytes.contains(&0) {
        let mut archive = tar::Archive::new(bytes.as_slice().chain(content));
        let mut entries = archive.entries().ok()?.map_while(Result::ok);
        return entries.find_map(|entry| classify_entry(&String::from_utf8_lossy(&entry.path_bytes())));
    }
    if is_dump(&String::from_utf8_lossy(&bytes)) {
        return Some(BACKUP);
    }
    if bytes.contains(&0) {
        return None;
    }
    content.take(TEXT_BYTES).read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    (credentials::classify_text(&text).is_some() || has_url_with_password(&text)).then_some(CREDENTIALS)
}

/// Whether the text has the URL of a database or a broker with a password, other than an example.
fn has_url_with_password(text: &str) -> bool {
    let is_scheme_part = |sign: char| sign.is_ascii_alphanumeric() || sign == '+';
    let ends_authority = |sign: char| sign.is_whitespace() || "/\"'`<>\\".contains(sign);
    let is_private = |at: usize| {
        let scheme = text[..at].rsplit(|sign| !is_scheme_part(sign)).next()?;
        SERVER_SCHEMES.iter().find(|known| scheme.starts_with(**known))?;
        let (login, address) = text[at + "://".len()..].split(ends_authority).next()?.rsplit_once('@')?;
        let password = login.split_once(':')?.1.to_lowercase();
        let host = address.split(':').next()?;
        let letters = password.replace('3', "e").replace('0', "o").replace('4', "a").replace(['_', '-'], "");
        let is_sample = SAMPLE_PASSWORDS.contains(&letters.as_str())
            || password.starts_with(['$', '{', '[', '&'])
            || password.chars().all(|sign| "x*.".contains(sign))
            || ["localhost", "127.0.0.1"].contains(&host)
            || host.split('.').any(|label| label == "example");
        Some(!is_sample)
    };
    memchr::memmem::find_iter(text.as_bytes(), "://").any(|at| is_private(at) == Some(true))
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
    names.find_map(|name| classify_entry(&name))
}

/// Judges a file of an archive by its name.
fn classify_entry(name: &str) -> Option<&'static str> {
    if name == CATALOG {
        return Some("a backup of a cluster");
    }
    let is_of_tool = credentials::classify_name(Path::new(name)) == Some(credentials::CredentialPolicy::LeaveOut);
    is_of_tool.then_some(CREDENTIALS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_in_urls_of_servers_are_found_but_not_those_of_examples() {
        for text in ["postgresql+psycopg://u:a1@db/x", "url = 'rediss://:a1@10.0.0.1:6379'", "ü mongodb+srv://u:a@b@c"]
        {
            assert!(has_url_with_password(text), "{text}");
        }
        let harmless = "postgres://u@db postgres://db:5432/a@b postgres://u:password@db mysql://u:${PASSWORD}@db \
                        mysql://u:***@db redis://u:a1@localhost amqp://u:a1@mq.example.com https://a:b@c \
                        postgres://admin:s3cr3t@db";
        assert!(!has_url_with_password(harmless));
    }
}
