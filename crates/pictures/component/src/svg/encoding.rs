//! Recognises the file of an SVG, and reads it as text.

use crate::error::{Error, Result};

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Whether a file is XML that mentions the element. An error page in HTML may do that too.
pub fn recognize(file: &[u8]) -> bool {
    let converted = from_utf16(file);
    let file = converted.as_ref().map_or(file, String::as_bytes);
    let text = file.strip_prefix(BYTE_ORDER_MARK).unwrap_or(file).trim_ascii_start();
    let is_html = |start: &[u8]| text.get(..start.len()).is_some_and(|found| found.eq_ignore_ascii_case(start));
    text.starts_with(b"<")
        && !is_html(b"<!doctype html")
        && !is_html(b"<html")
        && text.windows(4).any(|word| word == b"<svg" || word == b":svg")
}

/// The result declares no encoding but UTF-8.
pub fn decode(file: Vec<u8>) -> Result<String> {
    let mut text = match from_utf16(&file).map_or_else(|| String::from_utf8(file), Ok) {
        Ok(text) => text,
        Err(error) if declares(error.as_bytes(), "iso-8859-1") => {
            error.as_bytes().iter().copied().map(char::from).collect()
        }
        Err(_) => return Err(Error::damaged("the SVG is not in UTF-8, UTF-16 or ISO-8859-1")),
    };
    // Templates often begin with a line break, which XML does not allow before its declaration.
    text.drain(..text.len() - text.trim_start_matches(['\u{FEFF}', ' ', '\t', '\r', '\n']).len());
    if declares(text.as_bytes(), "encoding") && !declares(text.as_bytes(), "utf-8") {
        text.drain(..text.find('>').map_or(0, |end| end + 1));
    }
    Ok(text)
}

/// Whether the XML declaration has a word.
fn declares(file: &[u8], word: &str) -> bool {
    let declaration = file.strip_prefix(b"<?xml ").and_then(|rest| rest.split(|byte| *byte == b'>').next());
    declaration.is_some_and(|it| it.windows(word.len()).any(|found| found.eq_ignore_ascii_case(word.as_bytes())))
}

fn from_utf16(file: &[u8]) -> Option<String> {
    let ([mark, units @ ..], _) = file.as_chunks::<2>() else { return None };
    let read = match mark {
        [0xFF, 0xFE] => u16::from_le_bytes,
        [0xFE, 0xFF] => u16::from_be_bytes,
        _ => return None,
    };
    char::decode_utf16(units.iter().copied().map(read)).collect::<Result<_, _>>().ok()
}
