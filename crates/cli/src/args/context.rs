//! `login`, `context` and `dashboard`.

use clap::{Args, Subcommand};

use super::{ClientArgs, OutputArgs};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush login https://10.0.0.1:7070                          asks for the token
  onrush login https://10.0.0.1:7070 --token @admin-token --name production
  onrush login https://10.0.0.1:7070 -n staging < ci-token    with a default namespace

The context becomes the current one. It is saved in ~/.config/onrush/contexts.toml, which only you can read.")]
pub(crate) struct LoginArgs {
    /// URL of the API, on any node
    pub(crate) url: String,
    /// Name of the context [default: the host of the URL]
    #[arg(long, value_name = "NAME")]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ContextCommand {
    /// List the contexts, without their tokens
    #[command(visible_alias = "ls", after_help = "Examples:\n  onrush context list")]
    List(OutputArgs),
    /// Make a context the current one
    #[command(after_help = "\
Examples:
  onrush context use production
  onrush context use local            the cluster of `onrush dev`")]
    Use(ContextArgs),
    /// Delete a context with its token
    #[command(visible_alias = "rm", after_help = "Examples:\n  onrush context remove production")]
    Remove(ContextArgs),
}

#[derive(Debug, Args)]
pub(crate) struct ContextArgs {
    /// The name of the context
    pub(crate) name: String,
    #[command(flatten)]
    output: OutputArgs,
}

impl ContextCommand {
    pub(super) const fn output(&self) -> &OutputArgs {
        match self {
            Self::List(output) => output,
            Self::Use(args) | Self::Remove(args) => &args.output,
        }
    }
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush dashboard
  onrush dashboard --no-open --port 7171

The dashboard is served on loopback, under a secret path, until Ctrl-C. This command adds your token to each request \
and checks the cluster's certificate, so the browser needs neither.")]
pub(crate) struct DashboardArgs {
    /// The port on loopback [default: a free one]
    #[arg(long, value_name = "PORT")]
    pub(crate) port: Option<u16>,
    /// Only print the address
    #[arg(long)]
    pub(crate) no_open: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
