//! `logs --follow`. A node merges the lines of the nodes that are alive when it gets the request, so the request is
//! repeated when it fails, when the stream of one node fails, and when a node joins or returns.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    pin::pin,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use futures::{StreamExt as _, stream::select_all};
use onrush_types::{Code, FunctionName};
use tokio::time::sleep;

use super::{FunctionLine, LineBatch, LogPosition, MERGE_WINDOW, next_batch, note_missing_node, open_logs, print_line};
use crate::{args::LogsArgs, client::ApiClient, commands::CommandContext, error::CliError, output};

/// The backoff between connections, and the polling interval of the list of nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Existing lines per node that a new connection requests, for what was printed in the meantime.
const CATCH_UP_LINES: u32 = 1_000;

struct LogFollower<'a> {
    context: &'a CommandContext,
    names: &'a [FunctionName],
    args: &'a LogsArgs,
    positions: HashMap<FunctionName, LogPosition>,
    /// Whether a request has succeeded. Lines of later ones may be printed already.
    has_connected: bool,
    /// Whether the user was told that the connection is lost.
    is_lost: bool,
    /// The nodes that the user was told are down.
    down: BTreeSet<String>,
    /// Errors of other nodes that were reported since the last change of `down`.
    reported: HashSet<String>,
}

/// Prints lines until standard output is closed, or the cluster refuses the request.
pub(super) async fn run(
    context: &CommandContext,
    client: ApiClient,
    names: &[FunctionName],
    args: &LogsArgs,
    tail: u32,
) -> Result<(), CliError> {
    let mut follower = LogFollower {
        context,
        names,
        args,
        positions: names.iter().map(|name| (name.clone(), LogPosition::starting_now())).collect(),
        has_connected: false,
        is_lost: false,
        down: BTreeSet::new(),
        reported: HashSet::new(),
    };
    let mut outcome = follower.print_lines(&client, tail).await;
    loop {
        if let Err(error) = outcome {
            if !follower.has_connected || is_final(&error) {
                return Err(error);
            }
            if !std::mem::replace(&mut follower.is_lost, true) {
                output::print_note("note: the connection to the node is lost; reconnecting");
            }
        }
        sleep(POLL_INTERVAL).await;
        outcome = async { follower.print_lines(&context.connect().await?, CATCH_UP_LINES).await }.await;
    }
}

fn is_final(error: &CliError) -> bool {
    match error {
        CliError::Failed { code, .. } => matches!(code, Code::Unauthenticated | Code::Forbidden | Code::NotFound),
        CliError::Usage(_) | CliError::OutputClosed => true,
        CliError::Unreachable(_) => false,
    }
}

impl LogFollower<'_> {
    /// Prints the lines of one request, until it has to be repeated.
    async fn print_lines(&mut self, client: &ApiClient, tail: u32) -> Result<(), CliError> {
        // Before the request, so that a node that returns in between counts as a change.
        let nodes = list_nodes(client).await.unwrap_or_default();
        let lines = select_all(open_logs(self.context, client, self.names, self.args, tail).await?);
        let is_first = !std::mem::replace(&mut self.has_connected, true);
        self.positions.values_mut().for_each(LogPosition::reconnect);
        self.report_nodes(&nodes);

        let is_incomplete = AtomicBool::new(false);
        let mut lines = pin!(lines.take_until(wait_until_outdated(client, nodes, &is_incomplete)));
        loop {
            let LineBatch { lines, end } = next_batch(&mut lines, MERGE_WINDOW, |line| line.line.at_ms).await;
            for FunctionLine { function, line } in lines {
                if line.node.is_empty() {
                    is_incomplete.store(true, Ordering::Relaxed);
                    self.report_error(line.text);
                } else if self.positions.get_mut(&function).is_some_and(|position| position.advance(&line)) || is_first
                {
                    print_line(self.context.format, function.name.as_str(), &line.into(), self.args.names.len() != 1)?;
                }
            }
            if let Some(end) = end {
                return Ok(end?);
            }
        }
    }

    fn report_nodes(&mut self, nodes: &NodeNames) {
        if std::mem::take(&mut self.is_lost) {
            output::print_note("note: reconnected");
        }
        if nodes.down != self.down {
            nodes.down.difference(&self.down).for_each(|name| note_missing_node(name));
            self.down.clone_from(&nodes.down);
            self.reported.clear();
        }
    }

    /// Reports each error once, except the broken connection of a restart: the next request fetches the missed lines.
    fn report_error(&mut self, text: String) {
        if !text.contains("h2 protocol error") && !self.reported.contains(&text) {
            output::print_note(format_args!("note: {text}"));
            self.reported.insert(text);
        }
    }
}

#[derive(Default, PartialEq, Eq)]
struct NodeNames {
    alive: BTreeSet<String>,
    down: BTreeSet<String>,
}

async fn list_nodes(client: &ApiClient) -> Option<NodeNames> {
    let mut names = NodeNames::default();
    for node in client.brief_status().await.ok()?.nodes {
        let set = if node.alive { &mut names.alive } else { &mut names.down };
        set.insert(node.name);
    }
    Some(names)
}

/// Returns when the stream of a node has failed, or the nodes have changed.
async fn wait_until_outdated(client: &ApiClient, known: NodeNames, is_incomplete: &AtomicBool) {
    loop {
        sleep(POLL_INTERVAL).await;
        if is_incomplete.load(Ordering::Relaxed) || list_nodes(client).await.is_some_and(|nodes| nodes != known) {
            return;
        }
    }
}
