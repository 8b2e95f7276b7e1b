//! Commands for routes and filters.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use onrush_project::manifest::parse_filter;
use onrush_types::RouteFilter;

use super::ClientArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum RouteCommand {
    /// Create or replace routes
    Set(Box<RouteSetArgs>),
    /// List routes
    List(RouteListArgs),
    /// Remove a route
    #[command(visible_alias = "rm")]
    Remove(RouteRemoveArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush route set thumb --path '/thumb/{*rest}' --function thumbnail
  onrush route set site --host shop.example.com --function web
  onrush route set shop --host '*.example.com' --path / --method GET,HEAD --function shop@3
  onrush route set thumb --path '/thumb/{*rest}' --method GET --function thumbnail \\
    --filter 'rate-limit rate=100/s per=ip' --filter coalesce
  onrush route set thumb --path / --function thumbnail --filter '{ use = \"cache\", ttl = \"60s\" }'
  onrush route set -f onrush.toml          the routes of a manifest, whose functions are deployed

The command replaces the whole route: flags that you leave out get their defaults. `onrush filter list` shows all \
filters.")]
pub(crate) struct RouteSetArgs {
    /// NAME[.NAMESPACE]; with a manifest, only this route is set
    #[arg(required_unless_present = "file")]
    pub(crate) name: Option<String>,
    /// The manifest
    #[arg(
        short = 'f',
        long,
        value_name = "FILE",
        conflicts_with_all = ["path", "function", "host", "methods", "filters"]
    )]
    pub(crate) file: Option<PathBuf>,
    /// Path to match: {name} matches one segment, {*name} the rest [default with --host: the whole site]
    #[arg(long, value_name = "PATH", required_unless_present_any = ["file", "host"])]
    pub(crate) path: Option<String>,
    /// Function in the route's namespace [default version: the newest]
    #[arg(long, value_name = "NAME[@VERSION]", required_unless_present = "file")]
    pub(crate) function: Option<String>,
    /// Host to match, such as example.com or *.example.com [default: all hosts]
    #[arg(long, value_name = "HOST")]
    pub(crate) host: Option<String>,
    /// HTTP method to match (repeatable) [default: all methods]
    #[arg(long = "method", value_name = "METHOD", value_delimiter = ',')]
    pub(crate) methods: Vec<String>,
    /// Filter for requests and replies: NAME [KEY=VALUE...], or as in a manifest (repeatable)
    #[arg(long = "filter", value_name = "FILTER", value_parser = parse_filter)]
    pub(crate) filters: Vec<RouteFilter>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush route list
  onrush route list -n shop -o json")]
pub(crate) struct RouteListArgs {
    /// Include every change that was acknowledged before this command; requires a quorum
    #[arg(long)]
    pub(crate) fresh: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush route remove thumb
  onrush route remove thumb -n shop")]
pub(crate) struct RouteRemoveArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl RouteCommand {
    pub(super) fn client_args(&self) -> &ClientArgs {
        match self {
            Self::Set(args) => &args.client,
            Self::List(args) => &args.client,
            Self::Remove(args) => &args.client,
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum FilterCommand {
    /// List the available filters, in the order in which requests pass them
    List(FilterListArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush filter list
  onrush filter list cache          the parameters of one filter
  onrush filter list -o json")]
pub(crate) struct FilterListArgs {
    /// Show only this filter, with its parameters
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl FilterCommand {
    pub(super) fn client_args(&self) -> &ClientArgs {
        let Self::List(args) = self;
        &args.client
    }
}
