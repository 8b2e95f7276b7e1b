//! `settings`: every `[tune.*]` key of a node, with its default and its meaning.

use crate::{error::CliError, output};

/// Generated from the doc comments of the settings by `crates/node/tests/reference/settings.rs`.
const KEYS: &str = include_str!("settings.txt");

pub(super) fn run() -> Result<(), CliError> {
    output::print_line(KEYS.trim_end())
}
