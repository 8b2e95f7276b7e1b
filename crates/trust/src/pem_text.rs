//! PEM files as editors on Windows save them.

use onrush_types::decode_text;

/// Removes byte order marks, which hide the section that follows them, also in the middle of concatenated files. Bytes
/// that are not text are left to the parser.
pub(crate) fn remove_byte_order_marks(bytes: &[u8]) -> Vec<u8> {
    decode_text(bytes.to_vec()).map_or_else(|_| bytes.to_vec(), |text| text.replace('\u{feff}', "").into_bytes())
}
