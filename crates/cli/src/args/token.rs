//! Commands for tokens: of clients, and of nodes that join.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use onrush_types::Rate;

use super::{ClientArgs, OutputArgs, parse_duration};

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token
    Create(TokenCreateArgs),
    /// List tokens, without their secrets
    List(TokenListArgs),
    /// Revoke a token, with immediate effect
    #[command(visible_alias = "rm")]
    Revoke(TokenRevokeArgs),
    /// Create a new admin token on the node itself, if no other one is left
    Reset(TokenResetArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush token create ci --allow shop:deploy+logs    deploys and reads logs in the namespace shop
  onrush token create site --allow shop:invoke --expires 1y
  onrush token create bot --allow shop:invoke --rate 100/s
  onrush token create --join 3    three nodes can join within a day: onrush start --join-token TOKEN
  onrush token create --join 1000000 --ephemeral --expires 1y    for an autoscaler
  onrush token create --aws --keys aws.key    an access key for clients of the AWS Lambda API

The permissions are read, invoke, logs, deploy and admin. The namespace * stands for all namespaces, and for nodes and \
tokens. The token is shown only once. It identifies its cluster, so clients need no certificate.

Access keys (--aws) are derived from the file that all nodes were started with (--aws-keys). This does not contact the \
cluster and stores nothing.")]
pub(crate) struct TokenCreateArgs {
    /// Name of the token: a-z, 0-9 and '-'
    #[arg(required_unless_present_any = ["join", "aws"])]
    pub(crate) name: Option<String>,
    /// Permissions: NAMESPACE:PERMISSION+PERMISSION (repeatable)
    #[arg(long, value_name = "RULE", required_unless_present_any = ["join", "aws"])]
    pub(crate) allow: Vec<String>,
    /// Create a join token instead, for this number of nodes
    #[arg(long, value_name = "NODES", num_args = 0..=1, default_missing_value = "1", conflicts_with = "allow",
          value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) join: Option<u32>,
    /// Admit only nodes that start with --ephemeral
    #[arg(long, requires = "join", conflicts_with = "allow")]
    pub(crate) ephemeral: bool,
    /// Lifetime [default: 90d for clients, 1d for nodes]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) expires: Option<Duration>,
    /// Rate limit per node for calls and requests with this token: 100/s, 5/m, 50/10s [default: no limit]
    #[arg(long, value_name = "RATE", conflicts_with = "join")]
    pub(crate) rate: Option<Rate>,
    /// Create an access key for clients of the AWS Lambda API instead
    #[arg(long, requires = "keys", conflicts_with_all = ["name", "allow", "join", "expires", "rate"])]
    pub(crate) aws: bool,
    /// The file that all nodes were started with (--aws-keys)
    #[arg(long, value_name = "FILE", env = "ONRUSH_AWS_KEYS")]
    pub(crate) keys: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  onrush token list")]
pub(crate) struct TokenListArgs {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  onrush token revoke ci")]
pub(crate) struct TokenRevokeArgs {
    /// Name of the token
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  sudo onrush token reset --data-dir /var/lib/onrush

Run this on a node with the role control, as root or as the user of the node. A running node creates the token within \
a second and writes it to DIR/admin-token; a stopped one does so after its next start. This requires a majority of \
the voters: without one, the node keeps trying. Existing tokens stay valid; `onrush token revoke` ends them.")]
pub(crate) struct TokenResetArgs {
    /// Data directory of the node
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

impl TokenCommand {
    /// The client flags; `None` for the command that does not use the API.
    pub(super) const fn client_args(&self) -> Option<&ClientArgs> {
        match self {
            Self::Create(args) => Some(&args.client),
            Self::List(args) => Some(&args.client),
            Self::Revoke(args) => Some(&args.client),
            Self::Reset(_) => None,
        }
    }
}
