//! Results on standard output, as tables or JSON; everything else on standard error. All text passes through
//! here, so that none of it controls the terminal.

mod body_output;
mod terminal_text;

use std::{
    io::{self, Write},
    time::{Duration, SystemTime},
};

pub(crate) use onrush_project::join_names;
use serde::Serialize;

use self::terminal_text::escape_control_characters;
pub(crate) use self::{
    body_output::BodyOutput,
    terminal_text::{BodyFilter, replace_control_characters},
};
use crate::error::CliError;

/// Prints a line. If standard output is closed (`onrush up | grep -q deployed`), the command still completes, and its
/// exit code says whether it succeeded.
pub(crate) fn print_line(text: impl std::fmt::Display) -> Result<(), CliError> {
    match stream_line(text) {
        Err(CliError::OutputClosed) => Ok(()),
        result => result,
    }
}

/// Prints a line of an endless stream. If standard output is closed (`onrush logs -f | head -1`), the command ends.
pub(crate) fn stream_line(text: impl std::fmt::Display) -> Result<(), CliError> {
    Ok(write_line(io::stdout().lock(), text)?)
}

fn write_line(mut out: impl Write, text: impl std::fmt::Display) -> io::Result<()> {
    writeln!(out, "{}", escape_control_characters(&text.to_string()))?;
    out.flush()
}

/// Prints a line to standard error: progress, warnings and errors. Unlike `eprintln!`, it does not panic if standard
/// error is closed.
pub(crate) fn print_note(text: impl std::fmt::Display) {
    let _closed = write_line(io::stderr().lock(), text).is_err();
}

/// Prints a JSON document, indented.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), CliError> {
    print_line(serde_json::to_string_pretty(value).map_err(|error| CliError::internal(error.to_string()))?)
}

/// A JSON document in one line.
pub(crate) fn to_json_line(value: &impl Serialize) -> Result<String, CliError> {
    serde_json::to_string(value).map_err(|error| CliError::internal(error.to_string()))
}

/// A table with aligned columns. Empty cells are shown as `-`, so that `awk` finds the same number of columns in each
/// row.
pub(crate) fn format_table<const N: usize>(head: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    format_rows(head.map(str::to_owned).into(), rows.into_iter().map(Vec::from))
}

/// The same for columns that are known only at run time.
pub(crate) fn format_rows(head: Vec<String>, rows: impl Iterator<Item = Vec<String>>) -> String {
    let to_text = |cell: String| match replace_control_characters(&cell).replace('\t', " ") {
        cell if cell.is_empty() => "-".to_owned(),
        cell => cell,
    };
    let columns = head.len();
    let mut lines = vec![head];
    lines.extend(rows.map(|row| row.into_iter().map(to_text).collect()));
    let width =
        |column| lines.iter().filter_map(|line| line.get(column)).map(|cell: &String| cell.chars().count()).max();
    let widths: Vec<usize> = (0..columns).map(|column: usize| width(column).unwrap_or(0)).collect();
    let padded = lines.iter().map(|line| {
        let cells = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    padded.collect::<Vec<_>>().join("\n")
}

/// A flag in a table.
pub(crate) fn yes_or_dash(flag: bool) -> String {
    if flag { "yes" } else { "-" }.to_owned()
}

/// The time since a timestamp, in its largest unit: `3h`.
pub(crate) fn format_age(then_ms: u64) -> String {
    let then = SystemTime::UNIX_EPOCH + Duration::from_millis(then_ms);
    let seconds = SystemTime::now().duration_since(then).unwrap_or_default().as_secs();
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m", seconds / 60),
        3_600..86_400 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// A timestamp in UTC, with milliseconds.
pub(crate) fn format_time(ms: u64) -> String {
    humantime::format_rfc3339_millis(SystemTime::UNIX_EPOCH + Duration::from_millis(ms)).to_string()
}

/// A number with a noun whose plural ends in `s`, such as `1 object` or `2 objects`.
pub(crate) fn format_count(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// A number of bytes, such as `79.6 KiB`.
pub(crate) fn format_bytes(count: u64) -> String {
    bytesize::ByteSize(count).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_has_the_singular() {
        assert_eq!([0, 1, 11].map(|count| format_count(count, "object")), ["0 objects", "1 object", "11 objects"]);
    }

    #[test]
    fn columns_are_aligned_and_empty_cells_have_a_dash() {
        let text =
            format_table(["NAME", "X"], [["a".to_owned(), String::new()], ["longer".to_owned(), "1".to_owned()]]);
        assert_eq!(text, "NAME    X\na       -\nlonger  1");
    }

    #[test]
    fn no_text_controls_the_terminal_or_adds_a_row() {
        let table = format_table(["A"], [["x\ny\tz\u{1b}[2J".to_owned()]]);
        assert_eq!(table, "A\nx\u{fffd}y z\u{fffd}[2J");
        let mut printed = Vec::new();
        write_line(&mut printed, "one\n\u{9b}2Jtwo").unwrap();
        assert_eq!(printed, b"one\n\\u009b2Jtwo\n");
    }
}
