//! Commands for workflows.

use clap::{Args, Subcommand};
use onrush_types::{InvocationId, Label};

use super::{ClientArgs, parse_id};

#[derive(Debug, Subcommand)]
pub(crate) enum WorkflowCommand {
    /// Start a run, and print its id
    #[command(after_help = "\
Examples:
  onrush workflow start order -d '{\"item\": 7}'
  onrush workflow start gallery -d @photos.json
  onrush result $(onrush workflow start order) --wait 1m

The first step gets the data. `onrush result ID` prints what the last one has returned.")]
    Start(WorkflowStartArgs),
    /// Show a run step by step, or the latest runs of a workflow
    #[command(after_help = "\
Examples:
  onrush workflow status order
  onrush workflow status 0190163d-8694-739b-aea5-966c26f8ad91")]
    Status(WorkflowTargetArgs),
    /// Print the body that a step of a run got
    #[command(after_help = "Examples:\n  onrush workflow input 0190163d-8694-739b-aea5-966c26f8ad91 2")]
    Input(WorkflowStepArgs),
    /// Print the body that a step of a run has passed on
    #[command(after_help = "Examples:\n  onrush workflow output 0190163d-8694-739b-aea5-966c26f8ad91 2")]
    Output(WorkflowStepArgs),
    /// End a run, or all runs of a workflow
    #[command(after_help = "\
Examples:
  onrush workflow cancel 0190163d-8694-739b-aea5-966c26f8ad91
  onrush workflow cancel order
  onrush workflow cancel order --failed")]
    Cancel(WorkflowCancelArgs),
    /// Let a failed run go on with the step that has failed
    #[command(after_help = "\
Examples:
  onrush workflow resume 0190163d-8694-739b-aea5-966c26f8ad91")]
    Resume(WorkflowRunArgs),
    /// Tell a run that an event has happened for which it waits
    #[command(after_help = "\
Examples:
  onrush workflow signal 0190163d-8694-739b-aea5-966c26f8ad91 paid
  onrush workflow signal 0190163d-8694-739b-aea5-966c26f8ad91 paid -d '{\"amount\": 12}'")]
    Signal(WorkflowSignalArgs),
    /// List workflows with their steps
    #[command(after_help = "\
Examples:
  onrush workflow list
  onrush workflow list -n shop -o json

Workflows are defined in the manifest, and `onrush up` sets them.")]
    List(WorkflowListArgs),
    /// Remove a workflow; runs that have begun go on
    #[command(
        visible_alias = "rm",
        after_help = "\
Examples:
  onrush workflow remove order"
    )]
    Remove(WorkflowNameArgs),
}

#[derive(Debug, Args)]
pub(crate) struct WorkflowStartArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    /// What the first step gets: text, @FILE, or - for standard input
    #[arg(short = 'd', long, value_name = "DATA")]
    pub(crate) data: Option<String>,
    /// Start no second run if one was started with this key
    #[arg(long, value_name = "KEY")]
    pub(crate) key: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// A run or a workflow.
#[derive(Debug, Args)]
pub(crate) struct WorkflowTargetArgs {
    /// The id of a run, or NAME[.NAMESPACE] of a workflow
    #[arg(value_name = "ID_OR_NAME")]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WorkflowCancelArgs {
    /// The id of a run, or NAME[.NAMESPACE] of a workflow
    #[arg(value_name = "ID_OR_NAME")]
    pub(crate) target: String,
    /// Give up the workflow's failed runs instead of its running ones, which frees their space
    #[arg(long)]
    pub(crate) failed: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WorkflowRunArgs {
    /// The id of the run
    #[arg(value_parser = parse_id)]
    pub(crate) id: InvocationId,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WorkflowSignalArgs {
    /// The id of the run
    #[arg(value_parser = parse_id)]
    pub(crate) id: InvocationId,
    /// The name of the signal, as in the workflow
    pub(crate) name: Label,
    /// What the next step gets: text, @FILE, or - for standard input [default: what the step before has returned]
    #[arg(short = 'd', long, value_name = "DATA")]
    pub(crate) data: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WorkflowListArgs {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WorkflowNameArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct WorkflowStepArgs {
    /// The id of the run
    #[arg(value_parser = super::parse_id)]
    pub(crate) id: onrush_types::InvocationId,
    /// The number of the step, from 1
    pub(crate) step: u32,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl WorkflowCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::Start(args) => &args.client,
            Self::Status(args) => &args.client,
            Self::Cancel(args) => &args.client,
            Self::Resume(args) => &args.client,
            Self::Input(args) | Self::Output(args) => &args.client,
            Self::Signal(args) => &args.client,
            Self::List(args) => &args.client,
            Self::Remove(args) => &args.client,
        }
    }
}
