//! Keeps the text of functions and clients from controlling the terminal.

use std::{borrow::Cow, fmt::Write as _};

/// Control characters, and those that reorder or break a line.
fn is_unprintable(char: char) -> bool {
    char.is_control() || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// For text within one line: replaces control characters, line breaks included. Colours are removed.
pub(crate) fn replace_control_characters(text: &str) -> String {
    let replace = |char: char| if is_unprintable(char) && char != '\t' { '\u{fffd}' } else { char };
    remove_colours(text).chars().map(replace).collect()
}

/// For all output: escapes control characters other than line breaks and tabs. The escapes are those of JSON, so a
/// document keeps its value. Colours are removed.
pub(super) fn escape_control_characters(text: &str) -> Cow<'_, str> {
    let needs_escape = |char: char| is_unprintable(char) && !matches!(char, '\n' | '\t');
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::new();
    for char in remove_colours(text).replace("\r\n", "\n").chars() {
        if needs_escape(char) {
            let _infallible = write!(escaped, "\\u{:04x}", u32::from(char)).is_ok();
        } else {
            escaped.push(char);
        }
    }
    Cow::Owned(escaped)
}

fn remove_colours(text: &str) -> String {
    const START: &str = "\u{1b}[";
    let mut parts = text.split(START);
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once('m') {
            Some((code, rest)) if code.bytes().all(|byte| byte.is_ascii_digit() || byte == b';') => {
                plain.push_str(rest);
            }
            _ => plain.extend([START, part]),
        }
    }
    plain
}

/// Passes a body on in chunks: as text to a terminal, and unchanged to files and pipes.
pub(crate) struct BodyFilter {
    is_terminal: bool,
    /// The end of the last chunk, if it may be the beginning of a character or of a line break.
    pending: Vec<u8>,
}

impl BodyFilter {
    pub(crate) const fn new(is_terminal: bool) -> Self {
        Self { is_terminal, pending: Vec::new() }
    }

    pub(crate) fn push<'a>(&mut self, chunk: &'a [u8]) -> Cow<'a, [u8]> {
        if !self.is_terminal {
            return Cow::Borrowed(chunk);
        }
        self.pending.extend_from_slice(chunk);
        let incomplete = self.pending.utf8_chunks().last().map_or(0, |last| last.invalid().len());
        let kept = if self.pending.ends_with(b"\r") { 1 } else { incomplete };
        let rest = self.pending.split_off(self.pending.len() - kept);
        Cow::Owned(to_terminal_text(&std::mem::replace(&mut self.pending, rest)))
    }

    /// What is left at the end of the body.
    pub(crate) fn finish(self) -> Vec<u8> {
        to_terminal_text(&self.pending)
    }
}

fn to_terminal_text(bytes: &[u8]) -> Vec<u8> {
    escape_control_characters(&String::from_utf8_lossy(bytes)).into_owned().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\u{1b}]0;title\u{7}\rb\u{9b}2J\u{7f}\u{202e}é";

    #[test]
    fn colours_are_removed_and_other_control_characters_shown() {
        let log = "\u{1b}[31m\u{1b}[1;4merror\u{1b}[0m\tat m \u{1b}[2Jx\u{7}\n";
        assert_eq!(replace_control_characters(log), "error\tat m \u{fffd}[2Jx\u{fffd}\u{fffd}");
        assert_eq!(escape_control_characters(log), "error\tat m \\u001b[2Jx\\u0007\n");
    }

    #[test]
    fn a_json_document_keeps_its_value() {
        let document = serde_json::to_string_pretty(&[HOSTILE]).unwrap();
        let printed = escape_control_characters(&document);
        assert!(!printed.contains(|char| is_unprintable(char) && char != '\n'), "{printed:?}");
        assert_eq!(serde_json::from_str::<[String; 1]>(&printed).unwrap(), [HOSTILE]);
    }

    #[test]
    fn a_body_is_text_on_a_terminal_wherever_its_chunks_end_and_unchanged_elsewhere() {
        let body = [HOSTILE.as_bytes(), b"\r\n\x9b\r"].concat();
        for size in 1..=body.len() {
            let copy = |is_terminal| {
                let mut filter = BodyFilter::new(is_terminal);
                let copied: Vec<u8> = body.chunks(size).flat_map(|chunk| filter.push(chunk).into_owned()).collect();
                [copied, filter.finish()].concat()
            };
            let expected = "a\\u001b]0;title\\u0007\\u000db\\u009b2J\\u007f\\u202eé\n\u{fffd}\\u000d";
            assert_eq!(String::from_utf8(copy(true)).unwrap(), expected);
            assert_eq!(copy(false), body);
        }
    }
}
