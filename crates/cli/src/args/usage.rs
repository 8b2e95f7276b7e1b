//! `usage`.

use std::time::SystemTime;

use clap::{Args, ValueEnum};

use super::{OutputFormat, function::parse_time};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush usage                                  each function in the last 24 hours
  onrush usage --since 30d --by namespace
  onrush usage web --since 2d --until 1d --by hour
  onrush usage --since 90d --by day -o csv      for a spreadsheet")]
pub(crate) struct UsageArgs {
    /// Only this function: NAME[.NAMESPACE] [default: those of --namespace, or all]
    pub(crate) name: Option<String>,
    /// The last period, such as 30d, or a start, such as 2026-12-17T08:00:00+01:00 [default: 24 hours before the end]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(crate) since: Option<SystemTime>,
    /// The end: a time, or how long ago [default: now]
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    pub(crate) until: Option<SystemTime>,
    /// What has a row
    #[arg(long, value_name = "ROWS", default_value = "function", ignore_case = true)]
    pub(crate) by: UsageRows,
    /// URL of the API, on any node [default: $ONRUSH_API, the current context, or http://127.0.0.1:7070]
    #[arg(long, value_name = "URL", help_heading = "Cluster")]
    pub(crate) api: Option<String>,
    /// Format of the rows
    #[arg(id = "answer_format", short = 'o', long = "output", value_name = "FORMAT", ignore_case = true)]
    pub(crate) format: Option<UsageFormat>,
}

/// What has a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum UsageRows {
    /// Each function
    Function,
    /// Each namespace
    Namespace,
    /// Each day of UTC, for up to 400 days
    Day,
    /// Each hour, for up to 14 days
    Hour,
}

/// The format of the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum UsageFormat {
    /// For people
    Table,
    /// For programs
    Json,
    /// For spreadsheets
    Csv,
}

impl UsageArgs {
    /// The format of everything but CSV.
    pub(super) fn output_format(&self) -> Option<OutputFormat> {
        self.format.map(|format| if format == UsageFormat::Json { OutputFormat::Json } else { OutputFormat::Table })
    }
}
