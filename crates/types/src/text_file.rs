//! The text of files that people write, such as tokens, credentials and settings. Editors on Windows begin a file with
//! a byte order mark, and `>` in Windows PowerShell writes UTF-16.

use std::io;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Whether a file begins with the byte order mark of UTF-8 or UTF-16.
pub fn has_byte_order_mark(bytes: &[u8]) -> bool {
    matches!(bytes, [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..])
}

/// Decodes a file in UTF-8, or in UTF-16 with a byte order mark. The mark is not part of the text.
///
/// # Errors
/// The file has another encoding. The error never quotes the file, which may be a secret.
pub fn decode_text(bytes: Vec<u8>) -> io::Result<String> {
    let text = match bytes.as_slice() {
        [0xff, 0xfe, units @ ..] => decode_utf16(units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => decode_utf16(units, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] => String::from_utf8(text.to_vec()).ok(),
        _ => String::from_utf8(bytes).ok(),
    };
    text.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "is not text in UTF-8"))
}

/// Removes white space and a byte order mark around a token, which `$(cat FILE)` leaves in place.
pub fn trim_token(text: &str) -> &str {
    text.trim_matches(|char: char| char.is_whitespace() || char == BYTE_ORDER_MARK)
}

fn decode_utf16(bytes: &[u8], to_unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (units, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(units.iter().copied().map(to_unit)).collect::<Result<_, _>>().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encodings_of_windows_give_the_same_text() {
        let marked = "\u{feff}pässword\r\n";
        let little_endian = marked.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        let big_endian = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [marked.as_bytes().to_vec(), little_endian, big_endian] {
            assert!(has_byte_order_mark(&bytes));
            assert_eq!(decode_text(bytes).unwrap(), "pässword\r\n");
        }
        assert!(!has_byte_order_mark(b"plain"));
        assert_eq!(trim_token(marked), "pässword");
    }

    #[test]
    fn other_bytes_are_refused() {
        for bytes in [&b"p\xe4ssword"[..], b"\xff\xfea", b"\xff\xfe\x00\xd8"] {
            assert!(decode_text(bytes.to_vec()).is_err(), "{bytes:?}");
        }
    }
}
