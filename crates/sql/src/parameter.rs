//! The values of a statement, and their text for PostgreSQL.

use std::borrow::Cow;

use serde_json::value::RawValue;

use crate::{SqlError, request_json::invalid_json};

/// As in PostgreSQL.
const MAX_DIMENSIONS: usize = 6;

/// The value of one placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Parameter {
    /// SQL's NULL.
    Null,
    /// In PostgreSQL's text format.
    Text(String),
    /// A list in JSON. It stays JSON where the statement expects that, and otherwise becomes an array.
    List(String),
}

/// How a placeholder takes a list.
#[derive(Clone, Copy)]
pub(crate) enum ListFormat {
    Json,
    Array { delimiter: char },
}

impl Default for ListFormat {
    fn default() -> Self {
        Self::Array { delimiter: ',' }
    }
}

impl Parameter {
    /// Numbers, booleans and objects keep their JSON as text.
    pub(crate) fn from_json(value: &RawValue) -> Result<Self, SqlError> {
        let json = value.get();
        if !json.starts_with('[') {
            return Ok(scalar_text(json)?.map_or(Self::Null, Self::Text));
        }
        // A request is refused before it takes a connection.
        array_text(json, ',', 1)?;
        Ok(Self::List(json.to_owned()))
    }

    pub(crate) const fn size(&self) -> usize {
        match self {
            Self::Null => 0,
            Self::Text(text) | Self::List(text) => text.len(),
        }
    }

    pub(crate) const fn is_list(&self) -> bool {
        matches!(self, Self::List(_))
    }

    /// Its text; `None` is NULL.
    pub(crate) fn encode(&self, format: ListFormat) -> Result<Option<Cow<'_, str>>, SqlError> {
        Ok(match (self, format) {
            (Self::Null, _) => None,
            (Self::Text(text), _) | (Self::List(text), ListFormat::Json) => Some(text.into()),
            (Self::List(json), ListFormat::Array { delimiter }) => Some(array_text(json, delimiter, 1)?.into()),
        })
    }
}

fn scalar_text(json: &str) -> Result<Option<String>, SqlError> {
    match json.as_bytes().first() {
        Some(b'n') => Ok(None),
        Some(b'"') => serde_json::from_str(json).map_err(invalid_json),
        _ => Ok(Some(json.to_owned())),
    }
}

fn array_text(json: &str, delimiter: char, depth: usize) -> Result<String, SqlError> {
    if depth > MAX_DIMENSIONS {
        return Err(SqlError::bad_request(format!("a list may have {MAX_DIMENSIONS} dimensions: pass JSON as text")));
    }
    let mut array = String::from("{");
    for (index, element) in serde_json::from_str::<Vec<&RawValue>>(json).map_err(invalid_json)?.iter().enumerate() {
        if index > 0 {
            array.push(delimiter);
        }
        if element.get().starts_with('[') {
            array.push_str(&array_text(element.get(), delimiter, depth + 1)?);
        } else if let Some(text) = scalar_text(element.get())? {
            array.extend(["\"", &text.replace('\\', r"\\").replace('"', "\\\""), "\""]);
        } else {
            array.push_str("NULL");
        }
    }
    array.push('}');
    Ok(array)
}
