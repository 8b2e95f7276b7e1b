//! Configuration files as JSON values that keep the order of their keys, which decides between conditions.

use std::{fmt, path::Path};

use serde::{
    Deserialize, Deserializer,
    de::{IgnoredAny, MapAccess, Visitor},
};

use crate::{
    problems::SourceFile,
    text::{InvalidBytes, read_text},
};

#[derive(Clone, Deserialize)]
#[serde(untagged)]
pub(super) enum Json {
    Bool(bool),
    String(String),
    Array(Vec<Json>),
    Object(#[serde(deserialize_with = "deserialize_entries")] Vec<(String, Json)>),
    /// `null` or a number.
    Other(IgnoredAny),
}

impl Json {
    /// Accepts comments and trailing commas, and an empty file as an empty object.
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let name = path.display().to_string();
        let text = read_text(path, &name, InvalidBytes::Replace)?;
        let strict = blank_extensions(&text);
        if strict.trim_ascii().is_empty() {
            return Ok(Self::Object(Vec::new()));
        }
        serde_json::from_slice(&strict)
            .map_err(|error| SourceFile { name: &name, text: &text }.describe_json_error(&error))
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        self.entries().iter().rfind(|(other, _)| other == key).map(|(_, value)| value)
    }

    pub(super) fn entries(&self) -> &[(String, Self)] {
        if let Self::Object(entries) = self { entries } else { &[] }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// The string itself, or the strings of an array.
    pub(super) fn strings(&self) -> impl Iterator<Item = &str> {
        let items = if let Self::Array(items) = self { items } else { std::slice::from_ref(self) };
        items.iter().filter_map(Self::as_str)
    }
}

fn deserialize_entries<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<(String, Json)>, D::Error> {
    struct EntriesVisitor;

    impl<'de> Visitor<'de> for EntriesVisitor {
        type Value = Vec<(String, Json)>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            formatter.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            std::iter::from_fn(|| map.next_entry().transpose()).collect()
        }
    }

    deserializer.deserialize_map(EntriesVisitor)
}

/// Parses JSON that may have comments and trailing commas.
///
/// # Errors
/// The text is invalid, or does not have the form of `T`.
pub fn parse_jsonc<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, serde_json::Error> {
    serde_json::from_slice(&blank_extensions(text))
}

/// Overwrites comments and trailing commas with spaces, so that errors keep their positions.
fn blank_extensions(text: &str) -> Vec<u8> {
    let mut bytes = text.as_bytes().to_vec();
    let mut last_comma = None;
    let mut index = 0;
    while index < bytes.len() {
        let rest = &text.as_bytes()[index..];
        if let Some(length) = comment_length(rest) {
            bytes[index..index + length].iter_mut().filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
            index += length;
            continue;
        }

        if let (b'}' | b']', Some(comma)) = (rest[0], last_comma) {
            bytes[comma] = b' ';
        }
        if !rest[0].is_ascii_whitespace() {
            last_comma = (rest[0] == b',').then_some(index);
        }
        index += if rest[0] == b'"' { string_length(rest) } else { 1 };
    }
    bytes
}

fn comment_length(rest: &[u8]) -> Option<usize> {
    match rest {
        [b'/', b'/', ..] => Some(rest.iter().position(|&byte| byte == b'\n').unwrap_or(rest.len())),
        [b'/', b'*', body @ ..] => body.windows(2).position(|pair| pair == b"*/").map(|end| end + 4),
        _ => None,
    }
}

fn string_length(rest: &[u8]) -> usize {
    let mut length = 1;
    while let Some(&byte) = rest.get(length).filter(|&&byte| byte != b'"') {
        length += if byte == b'\\' { 2 } else { 1 };
    }
    length + 1
}
