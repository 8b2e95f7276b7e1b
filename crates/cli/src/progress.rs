//! Progress on standard error: a progress bar on a terminal, else plain lines, and nothing with `-o json`.

use std::{
    io::{IsTerminal as _, stderr},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
use onrush_system::LogLimit;

use crate::{args::OutputFormat, output};

/// The shortest time between two lines about parts of one step.
const PART_INTERVAL: Duration = Duration::from_secs(10);

/// Reports the progress of a command.
pub(crate) enum ProgressReporter {
    /// For a terminal.
    Bar(ProgressBar),
    /// For a log or a pipe.
    Lines(LogLimit),
    /// Only warnings, as with `-o json`.
    Silent,
}

impl ProgressReporter {
    /// The kind that fits the output format and standard error.
    pub(crate) fn new(format: OutputFormat) -> Self {
        match format {
            OutputFormat::Json => Self::Silent,
            OutputFormat::Table if stderr().is_terminal() => {
                let bar = ProgressBar::new_spinner();
                bar.enable_steady_tick(Duration::from_millis(100));
                Self::Bar(bar)
            }
            OutputFormat::Table => Self::Lines(LogLimit::new(1, PART_INTERVAL)),
        }
    }

    /// For a release, whose steps would fill a log with several lines for each function.
    pub(crate) fn on_terminal(format: OutputFormat) -> Self {
        if stderr().is_terminal() { Self::new(format) } else { Self::Silent }
    }

    /// A function that adds bytes to those of the current upload.
    pub(crate) fn upload_counter(&self) -> impl Fn(u64) + Send + 'static {
        let bar = match self {
            Self::Bar(bar) => Some(bar.clone()),
            Self::Lines(_) | Self::Silent => None,
        };
        move |size| bar.iter().for_each(|bar| bar.inc(size))
    }

    /// An upload of `size` bytes starts. `part` is shown in front of the size.
    pub(crate) fn start_upload(&self, name: &str, part: &str, size: u64) {
        let text = format!("{name}: uploading {part}{}", output::format_bytes(size));
        if let Self::Bar(bar) = self {
            let style = ProgressStyle::with_template("{spinner} {msg} [{bar:30}] {bytes}/{total_bytes}");
            bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
            bar.set_length(size);
            bar.set_position(0);
        }
        self.show(text);
    }

    /// The next step starts.
    pub(crate) fn start_step(&self, text: String) {
        if let Self::Bar(bar) = self {
            bar.set_style(ProgressStyle::default_spinner());
        }
        self.show(text);
    }

    /// One of many parts of a step starts. A log gets only some of them.
    pub(crate) fn start_part(&self, text: String) {
        if !matches!(self, Self::Lines(limit) if limit.admit().is_none()) {
            self.start_step(text);
        }
    }

    /// Prints a warning above the progress bar, also with `-o json`.
    pub(crate) fn warn(&self, text: impl std::fmt::Display) {
        self.print(format_args!("warning: {text}"));
    }

    /// The same for any line that stays.
    pub(crate) fn print(&self, text: impl std::fmt::Display) {
        let print = || output::print_note(text);
        match self {
            Self::Bar(bar) => bar.suspend(print),
            Self::Lines(_) | Self::Silent => print(),
        }
    }

    /// Removes the progress bar, so that the result can be printed.
    pub(crate) fn finish(&self) {
        if let Self::Bar(bar) = self {
            bar.finish_and_clear();
        }
    }

    fn show(&self, text: String) {
        match self {
            Self::Bar(bar) => bar.set_message(output::replace_control_characters(&text)),
            Self::Lines(_) => output::print_note(text),
            Self::Silent => {}
        }
    }
}

impl Drop for ProgressReporter {
    fn drop(&mut self) {
        self.finish();
    }
}
