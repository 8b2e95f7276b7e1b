//! Commands for channels.

use clap::{Args, Subcommand};

use super::ClientArgs;

#[derive(Debug, Subcommand)]
pub(crate) enum ChannelCommand {
    /// Send an event to all subscribers of a channel
    Publish(ChannelPublishArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  onrush channel publish live/score '{\"home\": 2}'
  onrush channel publish live/score 2:1 --latest  new subscribers get it too
  date | onrush channel publish live/time         from standard input, with its line break

Functions subscribe clients to the channels that their manifest lists, such as channels = [\"live\"]. The data is \
text of up to 64 KiB.")]
pub(crate) struct ChannelPublishArgs {
    /// NAME[.NAMESPACE][/PATH], such as live/score
    pub(crate) channel: String,
    /// The event's data; standard input if it is - or missing
    #[arg(allow_negative_numbers = true)]
    pub(crate) data: Option<String>,
    /// Replace all earlier events, and start new subscribers with this one
    #[arg(long)]
    pub(crate) latest: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl ChannelCommand {
    pub(super) const fn client_args(&self) -> &ClientArgs {
        let Self::Publish(args) = self;
        &args.client
    }
}
