//! The message of a status travels in a header. Most clients accept 8 KiB of headers, and otherwise replace the whole
//! status with an error of their own.

/// The size of a message in its header, which leaves space for the other headers.
const MAX_ENCODED_BYTES: usize = 6 << 10;

/// Lines are not made shorter than this; then whole lines are left out.
const MIN_LINE_BYTES: usize = 192;

const GAP: &str = "[...]";

/// Whether a status has this message in full.
pub fn fits_status(message: &str) -> bool {
    encoded_len(message) <= MAX_ENCODED_BYTES
}

/// Shortens the longest lines first, and then leaves out the middle ones. A cause is usually a short line, or at the
/// start or the end.
pub(crate) fn shorten(message: String) -> String {
    let mut line_limit = MAX_ENCODED_BYTES;
    let mut shortened = message;
    while !fits_status(&shortened) && line_limit > MIN_LINE_BYTES {
        line_limit = line_limit * 3 / 4;
        // The first line is the node's own explanation.
        let limit = |index| if index == 0 { line_limit.max(MAX_ENCODED_BYTES / 4) } else { line_limit };
        let lines: Vec<_> = shortened.lines().enumerate().map(|(index, line)| cut_middle(line, limit(index))).collect();
        shortened = lines.join("\n");
    }
    if fits_status(&shortened) { shortened } else { cut_middle(&shortened, MAX_ENCODED_BYTES) }
}

/// Keeps the start and the end of a text, with at most `limit` encoded bytes in all.
fn cut_middle(text: &str, limit: usize) -> String {
    if encoded_len(text) <= limit {
        return text.to_owned();
    }
    let half = (limit - GAP.len()) / 2;
    let head = count_bytes_within(text.chars(), half);
    let tail = count_bytes_within(text.chars().rev(), half);
    format!("{}{GAP}{}", &text[..head], &text[text.len() - tail..])
}

/// The length in UTF-8 of the first characters that have at most `limit` encoded bytes.
fn count_bytes_within(characters: impl Iterator<Item = char>, limit: usize) -> usize {
    let mut encoded = 0;
    let mut bytes = 0;
    for character in characters {
        encoded += encoded_size(character);
        if encoded > limit {
            break;
        }
        bytes += character.len_utf8();
    }
    bytes
}

fn encoded_len(text: &str) -> usize {
    text.chars().map(encoded_size).sum()
}

/// With percent-encoding.
fn encoded_size(character: char) -> usize {
    let is_plain = character.is_ascii_graphic() && !"\"#%<>`?{}".contains(character);
    if is_plain { 1 } else { 3 * character.len_utf8() }
}

#[cfg(test)]
mod tests {
    use onrush_types::Code;

    use super::*;
    use crate::code_status;

    #[test]
    fn a_long_message_fits_into_a_header_and_keeps_its_cause() {
        let frames = |line: String, count| format!("{line}\n").repeat(count);
        let json = frames("{\"at\": \"x\"} ".repeat(60), 12);
        for message in [
            format!("start\n{json}the cause\n{json}end"),
            format!("start the cause {} end", "错".repeat(100_000)),
            format!("start\n{}the cause\nend", frames("at frame".to_owned(), 50_000)),
        ] {
            let status = code_status(Code::BadRequest, message);
            let kept = status.message().to_owned();
            assert!(kept.starts_with("start") && kept.contains("the cause") && kept.ends_with("end"), "{kept}");
            let response = status.into_http::<()>();
            assert!(response.headers()["grpc-message"].len() <= MAX_ENCODED_BYTES);
        }
        assert_eq!(shorten("short\n".to_owned()), "short\n");
    }
}
