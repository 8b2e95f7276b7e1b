//! PostgreSQL's text values as JSON. Only what JSON's parsers keep exactly gets a type; all else stays a string.

use serde::Serialize;

/// The JSON type of a value, or of the elements of an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scalar {
    Boolean,
    Number,
    Json,
    Text,
}

/// How the values of a column are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Scalar(Scalar),
    Array(Scalar),
}

impl Encoding {
    /// The ids of built-in types never change (`pg_type`).
    pub(crate) const fn of_type(id: u32) -> Self {
        match id {
            16 => Self::Scalar(Scalar::Boolean),
            // int2, int4, oid, float4, float8
            21 | 23 | 26 | 700 | 701 => Self::Scalar(Scalar::Number),
            114 | 3802 => Self::Scalar(Scalar::Json),
            1000 => Self::Array(Scalar::Boolean),
            1005 | 1007 | 1028 | 1021 | 1022 => Self::Array(Scalar::Number),
            199 | 3807 => Self::Array(Scalar::Json),
            // bytea, name, text, char, varchar, int8, numeric, money, uuid
            1001 | 1003 | 1009 | 1014 | 1015 | 1016 | 1231 | 791 | 2951
            // timestamp, date, time, timestamptz, interval, timetz, cidr, macaddr, macaddr8, inet
            | 1115 | 1182 | 1183 | 1185 | 1187 | 1270 | 651 | 1040 | 775 | 1041 => Self::Array(Scalar::Text),
            _ => Self::Scalar(Scalar::Text),
        }
    }

    pub(crate) fn write(self, text: &str, json: &mut Vec<u8>) {
        match self {
            Self::Scalar(scalar) => write_scalar(scalar, text, json),
            Self::Array(scalar) if text.starts_with('{') => write_array(scalar, text, json),
            // Its indexes do not start at 1, which a list cannot express.
            Self::Array(_) => write_json(text, json),
        }
    }
}

pub(crate) fn write_json(value: &(impl Serialize + ?Sized), json: &mut Vec<u8>) {
    serde_json::to_writer(json, value).expect("strings, numbers and their records are written to memory");
}

fn write_scalar(scalar: Scalar, text: &str, json: &mut Vec<u8>) {
    match scalar {
        Scalar::Boolean => write_json(&(text == "t"), json),
        // Python would read an integer, which has no negative zero.
        Scalar::Number if text == "-0" => json.extend(b"-0.0"),
        // Not NaN and Infinity.
        Scalar::Number if text.ends_with(|last: char| last.is_ascii_digit()) => json.extend(text.as_bytes()),
        Scalar::Json => json.extend(text.as_bytes()),
        Scalar::Number | Scalar::Text => write_json(text, json),
    }
}

fn write_array(scalar: Scalar, mut text: &str, json: &mut Vec<u8>) {
    while let Some(next) = text.bytes().next() {
        let length = match next {
            b'{' | b'}' | b',' => {
                json.push(match next {
                    b'{' => b'[',
                    b'}' => b']',
                    _ => b',',
                });
                1
            }
            b'"' => {
                let (element, length) = read_quoted(text);
                write_scalar(scalar, &element, json);
                length
            }
            _ => {
                let length = text.find([',', '}']).unwrap_or(text.len());
                match &text[..length] {
                    "NULL" => json.extend(b"null"),
                    element => write_scalar(scalar, element, json),
                }
                length
            }
        };
        text = &text[length..];
    }
}

/// The element with which `text` starts, and its length with quotes and escapes.
fn read_quoted(text: &str) -> (String, usize) {
    let mut element = String::new();
    let mut characters = text.char_indices().skip(1);
    while let Some((index, next)) = characters.next() {
        match next {
            '"' => return (element, index + 1),
            '\\' => element.extend(characters.next().map(|(_, escaped)| escaped)),
            _ => element.push(next),
        }
    }
    (element, text.len())
}
