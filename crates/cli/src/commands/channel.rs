//! `channel publish`.

use std::io::{self, IsTerminal as _, Read as _};

use onrush_client::EventOptions;
use serde_json::json;

use super::CommandContext;
use crate::{
    args::{ChannelCommand, OutputFormat},
    error::CliError,
    output,
};

/// More than an event may have, so that the node refuses longer input and names its limit.
const MAX_READ_BYTES: u64 = 128 << 10;

pub(super) async fn run(context: &CommandContext, command: &ChannelCommand) -> Result<(), CliError> {
    let ChannelCommand::Publish(args) = command;
    let channel = full_name(&args.channel, context.namespace.as_deref());
    let data = read_data(args.data.as_deref())?;
    let id = context.connect().await?.publish_event(&channel, data, EventOptions { latest: args.latest }).await?;
    match context.format {
        OutputFormat::Json => output::print_json(&json!({ "channel": channel, "id": id })),
        OutputFormat::Table => output::print_line(format_args!("published event {id} to {channel}")),
    }
}

/// Adds the command's namespace, unless the name has its own.
fn full_name(channel: &str, namespace: Option<&str>) -> String {
    let (root, path) = channel.split_at(channel.find('/').unwrap_or(channel.len()));
    match namespace {
        Some(namespace) if !root.contains('.') => format!("{root}.{namespace}{path}"),
        _ => channel.to_owned(),
    }
}

fn read_data(argument: Option<&str>) -> io::Result<Vec<u8>> {
    if let Some(text) = argument.filter(|text| *text != "-") {
        return Ok(text.into());
    }
    let input = io::stdin().lock();
    if input.is_terminal() {
        output::print_note("reading the data from standard input; Ctrl-D ends it");
    }
    let mut data = Vec::new();
    input.take(MAX_READ_BYTES).read_to_end(&mut data)?;
    Ok(data)
}
