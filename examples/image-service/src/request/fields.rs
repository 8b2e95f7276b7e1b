//! Reads the fields of a JSON object. Numbers may come as text.

use std::ops::RangeInclusive;

use serde_json::{Map, Value};

use crate::error::{Error, Result};

/// A JSON object. Fields that are `null` count as absent.
pub struct Fields(Map<String, Value>);

impl Fields {
    pub fn parse(body: &[u8]) -> Result<Self> {
        let invalid = |error| Error::BadRequest(format!("invalid body: expected a JSON object ({error})"));
        serde_json::from_slice(body).map(Self).map_err(invalid)
    }

    /// An object within this one. An absent one has no fields.
    pub fn object(&self, name: &str) -> Result<Self> {
        self.read(name, "an object", Some(Map::new()), |value| value.as_object().cloned()).map(Self)
    }

    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    pub fn text(&self, name: &str, max_characters: usize) -> Result<String> {
        let is_valid = |text: &String| !text.trim().is_empty() && text.chars().count() <= max_characters;
        self.read(name, &format!("text of 1 to {max_characters} characters"), None, |value| match value {
            Value::String(text) => Some(text.clone()).filter(is_valid),
            Value::Number(number) => Some(number.to_string()),
            _ => None,
        })
    }

    pub fn number(&self, name: &str, range: RangeInclusive<f64>, default: Option<f64>) -> Result<f64> {
        let expected = format!("a number from {} to {}", range.start(), range.end());
        self.read(name, &expected, default, |value| to_number(value).filter(|number| range.contains(number)))
    }

    pub fn integer(&self, name: &str, range: RangeInclusive<u32>, default: Option<u32>) -> Result<u32> {
        let expected = format!("a whole number from {} to {}", range.start(), range.end());
        self.read(name, &expected, default, |value| to_integer(value).filter(|number| range.contains(number)))
    }

    /// An angle in degrees, from 0 to 360.
    pub fn angle(&self, name: &str, default: Option<f64>) -> Result<f64> {
        // `abs` makes -0 the same request as 0.
        self.read(name, "a number of degrees", default, |value| Some(to_number(value)?.rem_euclid(360.0).abs()))
    }

    /// False if it is absent.
    pub fn flag(&self, name: &str) -> Result<bool> {
        let from_number = |value: &Value| to_integer(value).filter(|number| *number <= 1).map(|number| number == 1);
        self.read(name, "0 or 1", Some(false), |value| value.as_bool().or_else(|| from_number(value)))
    }

    pub fn point(&self, name: &str) -> Result<(u32, u32)> {
        self.read(name, "a pixel [x, y]", None, |value| match value.as_array()?.as_slice() {
            [x, y] => to_integer(x).zip(to_integer(y)),
            _ => None,
        })
    }

    /// Converts a field. Without a default, it is required.
    pub fn read<T>(
        &self,
        name: &str,
        expected: &str,
        default: Option<T>,
        convert: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<T> {
        match self.get(name) {
            Some(value) => convert(value).ok_or_else(|| format!("invalid {name}: expected {expected}")),
            None => default.ok_or_else(|| format!("{name} is missing: expected {expected}")),
        }
        .map_err(Error::BadRequest)
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }
}

fn to_number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.trim().parse().ok()).filter(|number| number.is_finite())
}

fn to_integer(value: &Value) -> Option<u32> {
    let number = to_number(value)?;
    (f64::from(number as u32) == number).then_some(number as u32)
}
