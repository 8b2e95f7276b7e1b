//! The values of a statement, and their text for PostgreSQL.

use std::borrow::Cow;

use serde_json::value::RawValue;

use crate::{
    SqlError,
    request_json::invalid_json,
    value_json::{Encoding, Scalar},
};

/// As in PostgreSQL.
const MAX_DIMENSIONS: usize = 6;

/// The only built-in array with another delimiter.
const BOX_ARRAY: u32 = 1020;

/// The types of a database itself, such as domains, have this id or a higher one.
const FIRST_OWN_TYPE: u32 = 16_384;

/// `{}` is also a JSON object. A form feed is white space only in arrays, so a domain over `json` refuses this text.
const UNAMBIGUOUS_EMPTY_ARRAY: &str = "{\u{c}}";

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

    /// The text for a placeholder of this type, if that is known. `None` is NULL.
    pub(crate) fn encode(&self, type_id: Option<u32>) -> Result<Option<Cow<'_, str>>, SqlError> {
        let json = match self {
            Self::Null => return Ok(None),
            Self::Text(text) => return Ok(Some(text.into())),
            Self::List(json) => json,
        };
        if type_id.map(Encoding::of_type) == Some(Encoding::Scalar(Scalar::Json)) {
            return Ok(Some(json.into()));
        }

        let delimiter = if type_id == Some(BOX_ARRAY) { ';' } else { ',' };
        let array = array_text(json, delimiter, 1)?;
        let is_built_in = type_id.is_some_and(|id| id < FIRST_OWN_TYPE);
        Ok(Some(if array == "{}" && !is_built_in { UNAMBIGUOUS_EMPTY_ARRAY.into() } else { array.into() }))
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
