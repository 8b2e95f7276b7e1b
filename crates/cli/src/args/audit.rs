//! `audit`.

use std::time::Duration;

use clap::Args;

use super::{ClientArgs, parse_duration};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush audit                     the newest changes and refused requests of each node
  onrush audit --since 2h --tail 1000
  onrush audit -f -o json          new entries as they are written, one JSON document per line

Requires a token with admin for *. Each node logs the requests that it received, in the folder audit of its data \
directory; this command collects the logs of all live nodes.")]
pub(crate) struct AuditArgs {
    /// Keep printing new entries
    #[arg(short = 'f', long)]
    pub(crate) follow: bool,
    /// Skip entries older than this, such as 2h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) since: Option<Duration>,
    /// Maximum number of existing entries per node, the newest
    #[arg(long, default_value_t = 100, value_name = "LINES")]
    pub(crate) tail: u32,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
