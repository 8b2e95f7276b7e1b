//! Shows what the watched functions print, across deploys and restarts of the cluster.

use std::time::Duration;

use futures::future::try_join_all;
use onrush_api::views::LogView;
use onrush_proto::v1::LogsRequest;
use onrush_types::{Code, FunctionName};
use serde::Serialize;
use tokio::{sync::watch, time::sleep};

use crate::{
    args::OutputFormat,
    commands::{CommandContext, deploy::gateway_name, logs::LogPosition},
    error::CliError,
    output,
};

/// The pause before a log is requested again.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(500);

/// Existing lines per node that are requested, for what was printed while there was no connection.
const CATCH_UP_LINES: u32 = 100;

/// Prints the new log lines of the functions in the channel. Returns an error when standard output is closed.
pub(super) async fn follow(
    context: &CommandContext,
    mut functions: watch::Receiver<Vec<FunctionName>>,
) -> Result<(), CliError> {
    loop {
        let names: Vec<FunctionName> = functions.borrow_and_update().clone();
        let followers = try_join_all(names.iter().map(|name| follow_function(context, name)));
        tokio::select! {
            Err(error) = followers => return Err(error),
            changed = functions.changed() => {
                if changed.is_err() {
                    return Ok(());
                }
            }
        }
    }
}

async fn follow_function(context: &CommandContext, name: &FunctionName) -> Result<(), CliError> {
    let mut position = LogPosition::starting_now();
    loop {
        match print_lines(context, name, &mut position).await {
            Err(CliError::OutputClosed) => return Err(CliError::OutputClosed),
            Err(CliError::Failed { code: Code::Forbidden | Code::Unauthenticated, message }) => {
                output::print_note(format_args!("warning: the output of {name} is not shown: {message}"));
                return Ok(());
            }
            // The function is not deployed yet, or the cluster is unavailable. Deploys report both.
            Ok(()) | Err(_) => sleep(RECONNECT_INTERVAL).await,
        }
    }
}

/// Prints lines until the connection ends.
async fn print_lines(
    context: &CommandContext,
    name: &FunctionName,
    position: &mut LogPosition,
) -> Result<(), CliError> {
    let client = context.connect().await?;
    let request = LogsRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        tail: CATCH_UP_LINES,
        follow: true,
        ..LogsRequest::default()
    };
    let mut lines = client.functions().logs(request).await?.into_inner();
    position.reconnect();
    while let Some(line) = lines.message().await? {
        if position.advance(&line) {
            output::stream_line(format_line(context.format, gateway_name(name), line.into())?)?;
        }
    }
    Ok(())
}

/// A line as `logs -o json` prints it, with its function.
#[derive(Serialize)]
struct FunctionLine {
    function: String,
    #[serde(flatten)]
    line: LogView,
}

fn format_line(format: OutputFormat, function: String, line: LogView) -> Result<String, CliError> {
    match format {
        OutputFormat::Json => output::to_json_line(&FunctionLine { function, line }),
        OutputFormat::Table => {
            let text = output::replace_control_characters(&line.text);
            Ok(format!("{function} v{} {}: {text}", line.version, line.stream))
        }
    }
}
