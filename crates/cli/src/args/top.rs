//! `top`.

use clap::{Args, ValueEnum};

use super::ClientArgs;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush top
  onrush top --sort errors
  onrush top --routes                    the most frequent paths, referrers, clients and errors
  onrush top --once                      a table for scripts
  onrush top hello cart.shop -o json     a JSON document every second

Keys: c, e, r, l and n sort by calls, errors, refused calls, latency and name; the arrows scroll; \
tab switches between functions and routes; q quits.")]
pub(crate) struct TopArgs {
    /// Only these functions: NAME[.NAMESPACE] [default: those with most calls and most failures in all namespaces]
    pub(crate) functions: Vec<String>,
    /// Show the requests of the last five minutes on all routes, or on NAME[.NAMESPACE]; with -o json, only once
    #[arg(long, value_name = "ROUTE", conflicts_with = "functions")]
    pub(crate) routes: Option<Option<String>>,
    /// Print the present numbers and exit; also without a terminal
    #[arg(long)]
    pub(crate) once: bool,
    /// Order of the functions
    #[arg(long, value_name = "KEY", default_value = "calls")]
    pub(crate) sort: SortKey,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// The order of functions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum SortKey {
    /// Most calls first
    Calls,
    /// Most errors first
    Errors,
    /// Most refused calls first
    Refused,
    /// Highest latency (p99) first
    Latency,
    /// By name
    Name,
}

impl SortKey {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Calls => "calls",
            Self::Errors => "errors",
            Self::Refused => "refused calls",
            Self::Latency => "latency",
            Self::Name => "name",
        }
    }
}
