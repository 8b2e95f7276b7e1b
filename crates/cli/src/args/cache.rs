//! Commands for caches.

use clap::{ArgGroup, Args, Subcommand};

use super::ClientArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum CacheCommand {
    /// Drop cached responses of a namespace on all nodes
    Purge(CachePurgeArgs),
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("selection").required(true).multiple(true)))]
#[command(after_help = "\
Examples:
  onrush cache purge https://example.com/og/7
  onrush cache purge --prefix /photos/7/          on every host
  onrush cache purge --tag photo-7 --tag feed     responses with these in cache-tag

Nodes that do not confirm are named. They drop the responses when they are in contact again.")]
pub(crate) struct CachePurgeArgs {
    /// A URL, or a path for every host. Without a query, it covers all queries
    #[arg(value_name = "URL", group = "selection")]
    pub(crate) urls: Vec<String>,
    /// Each URL or path that begins with this; repeatable
    #[arg(long = "prefix", value_name = "URL", group = "selection")]
    pub(crate) prefixes: Vec<String>,
    /// Each response that lists this in cache-tag; repeatable
    #[arg(long = "tag", value_name = "TAG", group = "selection")]
    pub(crate) tags: Vec<String>,
    /// Everything of the function NAME[.NAMESPACE]; repeatable
    #[arg(long = "function", value_name = "NAME", group = "selection")]
    pub(crate) functions: Vec<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl CacheCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        let Self::Purge(args) = self;
        &args.client
    }
}
