//! Runs other programs of this machine, such as installers.

use std::process::{Command, Stdio};

use crate::{Note, Report};

/// Whether a command exists and succeeds. Its output is dropped.
pub fn succeeds(command: &mut Command) -> bool {
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok_and(|it| it.success())
}

/// Passes on what a tool has written, if anything.
pub(crate) fn report_output(output: &[u8], report: Report<'_>) {
    let text = String::from_utf8_lossy(output.trim_ascii_end());
    if !text.is_empty() {
        report(Note::Progress(text.into_owned()));
    }
}
