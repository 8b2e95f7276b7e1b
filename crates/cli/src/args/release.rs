//! Commands for releases, aliases and rollbacks.

use clap::{Args, Subcommand};
use onrush_types::AliasTarget;

use super::ClientArgs;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush publish hello
  onrush publish hello --undo 3       withdraws release 3

A published version is retained until its release is withdrawn. Other versions are dropped once there are 64 newer \
ones. Publishing a version again changes nothing. Clients of the AWS Lambda API see the release number as the \
version.")]
pub(crate) struct PublishArgs {
    /// NAME[.NAMESPACE] of the function whose newest version is published
    pub(crate) name: String,
    /// Withdraw this release instead
    #[arg(long, value_name = "RELEASE")]
    pub(crate) undo: Option<u64>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum AliasCommand {
    /// Create or change an alias
    Set(AliasSetArgs),
    /// List the aliases of a function
    List(AliasListArgs),
    /// Remove an alias
    #[command(visible_alias = "rm")]
    Remove(AliasRemoveArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush alias set hello live 3            all calls of hello@live run version 3
  onrush alias set hello live 3=90,4=10    90 % of them run version 3, and 10 % version 4
  onrush alias set hello dev latest        always the newest version
  onrush rollback hello live               back to the last version that had all calls

The versions of an alias are published, so that they are retained.")]
pub(crate) struct AliasSetArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    /// Name of the alias
    pub(crate) alias: String,
    /// VERSION, VERSION=WEIGHT,VERSION=WEIGHT..., or latest
    #[arg(value_name = "VERSIONS")]
    pub(crate) to: AliasTarget,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush alias list hello
  onrush alias list hello -o json")]
pub(crate) struct AliasListArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    /// Include every change that was acknowledged before this command; requires a quorum
    #[arg(long)]
    pub(crate) fresh: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  onrush alias remove hello live")]
pub(crate) struct AliasRemoveArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    /// Name of the alias
    pub(crate) alias: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush rollback                     restores the previous release of the manifest's application
  onrush rollback --env staging --to 7
  onrush rollback hello               deploys the code and settings of the previous version again
  onrush rollback hello live          resets the alias to the last version that had all of its calls

A rollback creates a new release, or a new version of the function. Run the command again to undo it.")]
pub(crate) struct RollbackArgs {
    /// NAME[.NAMESPACE] of a function [default: the whole release]
    pub(crate) name: Option<String>,
    /// Roll back only this alias
    pub(crate) alias: Option<String>,
    /// The manifest [default: onrush.toml, here or in the nearest directory above]
    #[arg(short = 'f', long, value_name = "FILE")]
    pub(crate) file: Option<std::path::PathBuf>,
    /// The application, instead of the manifest's
    #[arg(long, value_name = "NAME", conflicts_with = "name")]
    pub(crate) app: Option<String>,
    /// The number of the release to restore; `onrush app describe` lists them
    #[arg(long, value_name = "RELEASE", value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "name")]
    pub(crate) to: Option<u64>,
    /// Print the difference, but change nothing
    #[arg(long, conflicts_with = "name")]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl AliasCommand {
    /// The function whose aliases the command is about.
    pub(super) fn function(&self) -> &str {
        match self {
            Self::Set(args) => &args.name,
            Self::List(args) => &args.name,
            Self::Remove(args) => &args.name,
        }
    }

    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::Set(args) => &args.client,
            Self::List(args) => &args.client,
            Self::Remove(args) => &args.client,
        }
    }
}
