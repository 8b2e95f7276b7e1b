//! `app`, `down`, `host` and `stream`.

use clap::{Args, Subcommand};

use super::ClientArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum AppCommand {
    /// List applications with their newest release
    #[command(visible_alias = "ls", after_help = "Examples:\n  onrush app list")]
    List(PlainArgs),
    /// Show an application's releases with their time, author and commit
    #[command(after_help = "Examples:\n  onrush app describe shop -n staging")]
    Describe(AppArgs),
    /// Remove an application with its releases and its claim to the namespace; its functions, routes and workflows stay
    #[command(after_help = "Examples:\n  onrush app forget shop")]
    Forget(AppArgs),
}

#[derive(Debug, Subcommand)]
pub(crate) enum HostCommand {
    /// Let tokens of the namespace set routes for a host
    #[command(after_help = "\
Examples:
  onrush host grant staging.example.com -n staging
  onrush host grant '*.preview.example.com' -n preview")]
    Grant(HostArgs),
    /// Take a grant back; existing routes stay
    #[command(after_help = "Examples:\n  onrush host revoke staging.example.com")]
    Revoke(HostArgs),
    /// List the granted hosts
    #[command(visible_alias = "ls", after_help = "Examples:\n  onrush host list")]
    List(PlainArgs),
}

#[derive(Debug, Subcommand)]
pub(crate) enum StreamCommand {
    /// Let tokens of the namespace set triggers on a NATS stream
    #[command(after_help = "Examples:\n  onrush stream grant ORDERS -n shop")]
    Grant(StreamArgs),
    /// Take a grant back, and remove the namespace's triggers on the stream
    #[command(after_help = "Examples:\n  onrush stream revoke ORDERS -n shop")]
    Revoke(StreamArgs),
    /// List the granted streams
    #[command(visible_alias = "ls", after_help = "Examples:\n  onrush stream list")]
    List(PlainArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush down --env pr-7

It removes the preview's functions, routes, triggers, workflows, releases, secrets, dead letters and keys, and the \
objects in the stores of its functions. It refuses environments that do not come from a pattern such as [env.\"pr-*\"].")]
pub(crate) struct DownArgs {
    /// The manifest [default: onrush.toml, here or in the nearest directory above]
    #[arg(short = 'f', long, value_name = "FILE")]
    pub(crate) file: Option<std::path::PathBuf>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct PlainArgs {
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct AppArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct HostArgs {
    /// As in a route: example.com, or *.example.com for one more label
    #[arg(value_parser = |text: &str| Ok::<_, String>(onrush_project::manifest::to_ascii_host(text)))]
    pub(crate) host: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct StreamArgs {
    /// The name of the JetStream, as in a trigger
    pub(crate) stream: String,
    #[command(flatten)]
    client: ClientArgs,
}

impl AppCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(args) => &args.client,
            Self::Describe(args) | Self::Forget(args) => &args.client,
        }
    }
}

impl HostCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(args) => &args.client,
            Self::Grant(args) | Self::Revoke(args) => &args.client,
        }
    }
}

impl StreamCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(args) => &args.client,
            Self::Grant(args) | Self::Revoke(args) => &args.client,
        }
    }
}
