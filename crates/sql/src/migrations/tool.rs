//! The tools whose folders are read, and the order in which each applies its files. Pure.

use std::{fmt, time::UNIX_EPOCH};

/// Shorter numbers in names are compared by value. Longer ones are dates, with or without a time.
const NUMBER_DIGITS: usize = 8;

/// The tool that has written a folder, or the markers in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tool {
    /// Numbered files without markers.
    Plain,
    /// Numbered files whose versions have several parts, such as `V1.1__a.sql`.
    Versioned,
    GolangMigrate,
    Goose,
    Dbmate,
    SqlMigrate,
    NodePgMigrate,
    Prisma,
    Diesel,
    Drizzle,
}

impl fmt::Display for Tool {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Plain | Self::Versioned => "plain SQL",
            Self::GolangMigrate => "golang-migrate",
            Self::Goose => "goose",
            Self::Dbmate => "dbmate",
            Self::SqlMigrate => "sql-migrate",
            Self::NodePgMigrate => "node-pg-migrate",
            Self::Prisma => "Prisma",
            Self::Diesel => "Diesel",
            Self::Drizzle => "Drizzle",
        })
    }
}

/// Compares by numbers first, and then by text.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OrderKey {
    numbers: Vec<u128>,
    text: Vec<u8>,
}

impl Tool {
    /// The marker without which the tool refuses a file.
    pub(super) const fn required_marker(self) -> Option<&'static str> {
        match self {
            Self::Goose => Some("-- +goose Up"),
            Self::Dbmate => Some("-- migrate:up"),
            Self::SqlMigrate => Some("-- +migrate Up"),
            _ => None,
        }
    }

    /// A file's place in the tool's order. Drizzle's journal takes precedence.
    pub(super) fn order_key(self, name: &str) -> OrderKey {
        let by_number = |number: Option<u128>, text| OrderKey { numbers: vec![number.unwrap_or(u128::MAX)], text };
        let by_text = |text| OrderKey { numbers: Vec::new(), text };
        match self {
            Self::Plain | Self::Drizzle => by_text(sort_key(name)),
            Self::Versioned => OrderKey { numbers: version_parts(name), text: sort_key(name) },
            Self::GolangMigrate | Self::Goose => by_number(leading_number(name), sort_key(name)),
            Self::SqlMigrate => by_number(leading_number(name), name.into()),
            Self::NodePgMigrate => by_number(utc_milliseconds(name).or_else(|| leading_number(name)), sort_key(name)),
            Self::Dbmate => by_text(name.into()),
            Self::Prisma => by_text(name.split('/').next().unwrap_or(name).into()),
            Self::Diesel => by_text(diesel_version(name).into()),
        }
    }

    /// What the tool records in place of the name, if it applies only one file for each.
    pub(super) fn unique_version(self, name: &str) -> Option<String> {
        match self {
            Self::Goose | Self::Dbmate => Some(leading_digits(name).to_owned()).filter(|digits| !digits.is_empty()),
            Self::Diesel => Some(diesel_version(name)),
            _ => None,
        }
    }

    /// Whether the tool applies `first` before `second` although their numbers suggest the opposite, as with `10_b`
    /// and `9_a`. Either order would surprise some authors.
    pub(super) fn is_order_ambiguous(self, first: &str, second: &str) -> bool {
        let is_explicit = match self {
            Self::Drizzle | Self::Versioned => true,
            Self::NodePgMigrate => [first, second].iter().any(|name| utc_milliseconds(name).is_some()),
            Self::Diesel => [first, second].iter().any(|name| diesel_version(name) != leading_digits(name)),
            _ => false,
        };
        let differ = leading_number(first).zip(leading_number(second)).is_some_and(|(left, right)| left != right);
        !is_explicit && differ && sort_key(first) > sort_key(second)
    }
}

/// Pads numbers with zeros, so that `10_b.sql` comes after `9_a.sql`.
pub(super) fn sort_key(name: &str) -> Vec<u8> {
    let mut key = Vec::new();
    for part in name.as_bytes().chunk_by(|left, right| left.is_ascii_digit() == right.is_ascii_digit()) {
        if part[0].is_ascii_digit() {
            key.resize(key.len() + NUMBER_DIGITS.saturating_sub(part.len()), b'0');
        }
        key.extend(part);
    }
    key
}

/// The text before a name's first digit, such as `V`; none if it has no digit.
pub(super) fn number_prefix(name: &str) -> Option<&str> {
    name.find(|letter: char| letter.is_ascii_digit()).map(|at| &name[..at])
}

/// The first numbers of a name, which only punctuation separates.
pub(super) fn version_parts(name: &str) -> Vec<u128> {
    let version = name[number_prefix(name).map_or(name.len(), str::len)..].split("__").next().unwrap_or_default();
    version.split(['.', '_', '-']).map_while(|part| part.parse().ok()).collect()
}

fn leading_digits(name: &str) -> &str {
    &name[..name.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(name.len())]
}

fn leading_number(name: &str) -> Option<u128> {
    leading_digits(name).parse().ok()
}

fn diesel_version(name: &str) -> String {
    name.split(['_', '/']).next().unwrap_or(name).replace('-', "")
}

/// For node-pg-migrate, 17 digits are a date and a time, which sort among numbers of milliseconds.
fn utc_milliseconds(name: &str) -> Option<u128> {
    let digits = Some(leading_digits(name)).filter(|digits| digits.len() == 17)?;
    let date = format!("{}-{}-{}", &digits[..4], &digits[4..6], &digits[6..8]);
    let time = format!("{}:{}:{}.{}", &digits[8..10], &digits[10..12], &digits[12..14], &digits[14..]);
    Some(humantime::parse_rfc3339(&format!("{date}T{time}Z")).ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis())
}
