//! Commands for schedules and other triggers.

use clap::{Args, Subcommand};

use super::ClientArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum ScheduleCommand {
    /// List schedules, with their next and last run
    #[command(after_help = "\
Examples:
  onrush schedule list
  onrush schedule list -n shop -o json

Schedules are in the manifest: `onrush up` sets them, and removes those that are no longer there.")]
    List(TriggerListArgs),
    /// Call the function of a schedule now, and print the id of the call
    #[command(after_help = "\
Examples:
  onrush schedule run nightly
  onrush result $(onrush schedule run nightly) --wait 5m")]
    Run(ScheduleArgs),
    /// Stop a schedule until it is resumed
    #[command(after_help = "\
Examples:
  onrush schedule pause nightly")]
    Pause(ScheduleArgs),
    /// Let a schedule go on with its next run
    #[command(after_help = "\
Examples:
  onrush schedule resume nightly")]
    Resume(ScheduleArgs),
}

#[derive(Debug, Subcommand)]
pub(crate) enum TriggerCommand {
    /// List webhooks and other events that start functions
    #[command(after_help = "\
Examples:
  onrush trigger list
  onrush trigger list -n shop -o json

Triggers are in the manifest, as schedules are.")]
    List(TriggerListArgs),
}

#[derive(Debug, Args)]
pub(crate) struct TriggerListArgs {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ScheduleArgs {
    /// NAME[.NAMESPACE] of the schedule
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl ScheduleCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(args) => &args.client,
            Self::Run(args) | Self::Pause(args) | Self::Resume(args) => &args.client,
        }
    }
}

impl TriggerCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        let Self::List(args) = self;
        &args.client
    }
}
