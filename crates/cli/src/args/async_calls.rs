//! Commands for asynchronous calls.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use onrush_types::InvocationId;

use super::{ClientArgs, parse_duration, parse_id};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush result 0190163d-8694-739b-aea5-966c26f8ad91
  onrush result $(onrush invoke report --async) --wait 5m -o report.pdf

Every node answers. If the call has failed, is not known or has not ended yet, the exit code is 1, and standard error \
says which.")]
pub(crate) struct ResultArgs {
    /// The id, as `onrush invoke --async` prints it
    #[arg(value_parser = parse_id)]
    pub(crate) id: InvocationId,
    /// Wait for the end of the call for up to this time
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "0s")]
    pub(crate) wait: Duration,
    /// Write the reply to a file instead of standard output
    #[arg(short = 'o', long, value_name = "FILE", id = "output_file")]
    pub(crate) output: Option<PathBuf>,
    /// URL of the API, on any node [default: $ONRUSH_API, or http://127.0.0.1:7070]
    #[arg(long, value_name = "URL", help_heading = "Cluster")]
    pub(crate) api: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    /// List calls that have not ended
    #[command(after_help = "\
Examples:
  onrush queue list
  onrush queue list -n shop -o json")]
    List(QueueListArgs),
    /// End a call that has not ended
    #[command(after_help = "\
Examples:
  onrush queue cancel 0190163d-8694-739b-aea5-966c26f8ad91")]
    Cancel(QueueCancelArgs),
    /// Let no call of a function begin; calls are still accepted
    #[command(after_help = "\
Examples:
  onrush queue pause mail")]
    Pause(QueueFunctionArgs),
    /// Let the calls of a function begin again
    #[command(after_help = "\
Examples:
  onrush queue resume mail")]
    Resume(QueueFunctionArgs),
    /// Show whether the calls of a function are paused, and how long its backlog will take
    #[command(after_help = "\
Examples:
  onrush queue status mail")]
    Status(QueueFunctionArgs),
    /// Count the calls of a function that wait or run, in all and per key
    #[command(after_help = "\
Examples:
  onrush queue backlog mail")]
    Backlog(QueueFunctionArgs),
    /// Start the calls, runs and triggers that a restored cluster holds
    #[command(after_help = "\
Examples:
  onrush queue release --dry-run
  onrush queue release

After `onrush restore`, the calls and runs from the backup wait, and triggers take no messages from NATS, because the \
original cluster may still be doing that work. Release them once it has stopped. This applies to all namespaces, and \
requires a token with admin.")]
    Release(QueueReleaseArgs),
    /// Print the keys that check the signatures of callbacks
    #[command(after_help = "\
Examples:
  onrush queue keys -n shop

The first key signs. Receivers accept all of them, because a new one follows when the cluster's keys are rotated.")]
    Keys(QueueListArgs),
}

/// A command about a namespace.
#[derive(Debug, Args)]
pub(crate) struct QueueListArgs {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct QueueReleaseArgs {
    /// Only show what is held
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct QueueCancelArgs {
    /// The id of the call
    #[arg(value_parser = parse_id)]
    pub(crate) id: InvocationId,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct QueueFunctionArgs {
    /// NAME[.NAMESPACE]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum DlqCommand {
    /// List dead letters
    #[command(after_help = "\
Examples:
  onrush dlq list
  onrush dlq list mail --reason too_old")]
    List(LetterArgs),
    /// Show dead letters with all that is known about their failures
    #[command(after_help = "\
Examples:
  onrush dlq show mail
  onrush dlq show 0190163d-8694-739b-aea5-966c26f8ad91

`onrush result ID` prints the last answer of the function.")]
    Show(LetterArgs),
    /// Send dead letters again, with all their attempts
    #[command(after_help = "\
Examples:
  onrush dlq redrive mail
  onrush dlq redrive mail --rate 10           ten calls per second
  onrush dlq redrive 0190163d-8694-739b-aea5-966c26f8ad91

Without a name, those of the whole namespace are sent again.")]
    Redrive(RedriveArgs),
    /// Delete dead letters
    #[command(after_help = "\
Examples:
  onrush dlq purge mail
  onrush dlq purge -n shop

Without a name, those of the whole namespace are deleted.")]
    Purge(LetterArgs),
}

/// Which dead letters a command is about.
#[derive(Debug, Args)]
pub(crate) struct LetterArgs {
    /// NAME[.NAMESPACE] of a function, or the id of a call
    pub(crate) name: Option<String>,
    /// Only those that have failed for this reason
    #[arg(
        long,
        value_name = "REASON",
        value_parser = ["retries_exhausted", "too_old", "permanent", "function_gone"]
    )]
    pub(crate) reason: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Debug, Args)]
pub(crate) struct RedriveArgs {
    #[command(flatten)]
    pub(crate) letters: LetterArgs,
    /// How many calls begin per second [default: all at once]
    #[arg(long, value_name = "CALLS", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: Option<u32>,
}

impl QueueCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(args) | Self::Keys(args) => &args.client,
            Self::Cancel(args) => &args.client,
            Self::Release(args) => &args.client,
            Self::Pause(args) | Self::Resume(args) | Self::Status(args) | Self::Backlog(args) => &args.client,
        }
    }
}

impl DlqCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        match self {
            Self::List(args) | Self::Show(args) | Self::Purge(args) => &args.client,
            Self::Redrive(args) => &args.letters.client,
        }
    }
}
