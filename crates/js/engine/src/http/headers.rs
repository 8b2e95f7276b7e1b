//! Header lists. JavaScript has them as flat arrays of names and values, with one character for each byte.

use rquickjs::{Ctx, Error, Result};
use wasip2::http::types::Fields;

use crate::convert::{Text, type_error};

/// Headers of one connection, which WASI refuses. They are dropped, as a proxy would.
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "host",
    "http2-settings",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "transfer-encoding",
    "upgrade",
];

const CONTENT_LENGTH: &str = "content-length";

pub(super) fn to_list(fields: &Fields) -> Vec<String> {
    fields.entries().into_iter().flat_map(|(name, value)| [name, decode(&value)]).collect()
}

/// Each name and each value ends with a line feed.
pub(crate) fn from_lines(lines: &[u8]) -> Vec<String> {
    lines.split_inclusive(|byte| *byte == b'\n').map(|line| decode(&line[..line.len() - 1])).collect()
}

fn decode(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

pub(crate) fn from_list(ctx: &Ctx<'_>, list: &[Text], length: Option<usize>) -> Result<Fields> {
    Fields::from_list(&to_entries(list, length)).map_err(|_| refuse(ctx))
}

/// The names are in lower case. `length` replaces the list's `content-length`.
pub(crate) fn to_entries(list: &[Text], length: Option<usize>) -> Vec<(String, Vec<u8>)> {
    let is_kept = |name: &str| !HOP_BY_HOP.contains(&name) && (length.is_none() || name != CONTENT_LENGTH);
    let encode = |value: &str| value.chars().map(|character| character as u8).collect();
    let (pairs, _) = list.as_chunks();
    let kept =
        pairs.iter().filter(|[name, _]| is_kept(&name.0)).map(|[name, value]| (name.0.clone(), encode(&value.0)));
    let length = length.map(|length| (CONTENT_LENGTH.to_owned(), length.to_string().into_bytes()));
    kept.chain(length).collect()
}

pub(crate) fn refuse(ctx: &Ctx<'_>) -> Error {
    type_error(ctx, "a header has a character that HTTP does not allow")
}
