//! `logs`.

mod follow; // `--follow`, across restarts of nodes
mod position; // which lines are new after a reconnection

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    time::{Duration, SystemTime},
};

use futures::{
    Stream, StreamExt as _, TryStreamExt as _,
    future::ready,
    stream::{self, BoxStream},
};
use onrush_api::views::LogView;
use onrush_proto::v1::{LogLine, LogsRequest};
use onrush_system::merge_sorted;
use onrush_types::{Code, FunctionName, to_millis};
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

pub(super) use self::position::LogPosition;
use super::{CommandContext, deploy::function_name, routes::manifest_namespace};
use crate::{
    args::{LogsArgs, OutputFormat},
    client::{ApiClient, parse_function_name},
    error::CliError,
    manifest_file,
    output::{self, replace_control_characters},
};

/// With `--follow`, lines that arrive within this time are printed in the order of their time.
const MERGE_WINDOW: Duration = Duration::from_millis(200);

const DEFAULT_TAIL: u32 = 100;

/// With `--since` and `--follow`: as many lines as nodes send by default.
const FOLLOWED_TAIL: u32 = 10_000;

/// A line shows the end of its call's id, because the start is a time. `--grep` finds it.
const SHORT_ID_CHARS: usize = 8;

/// The logs of more functions are read one after the other into memory, because a node has few permits for readers.
const MAX_STREAMED_LOGS: usize = 32;

/// How many logs are requested concurrently.
const CONCURRENT_REQUESTS: usize = 8;

type LineStream = BoxStream<'static, Result<FunctionLine, tonic::Status>>;

/// A line with its function.
#[derive(Debug)]
struct FunctionLine {
    function: FunctionName,
    line: LogLine,
}

pub(super) async fn run(context: &CommandContext, args: &LogsArgs) -> Result<(), CliError> {
    let client = context.connect().await?;
    let names = select_functions(context, &client, args).await?;
    let default_tail = match (args.since, args.follow) {
        (None, _) => DEFAULT_TAIL,
        (Some(_), true) => FOLLOWED_TAIL,
        (Some(_), false) => u32::MAX,
    };
    let tail = args.tail.unwrap_or(default_tail);
    if args.follow {
        return Box::pin(follow::run(context, client, &names, args, tail)).await;
    }
    let logs = open_logs(context, &client, &names, args, tail).await?;
    // Only a hint, so an error is ignored.
    let nodes = client.brief_status().await.map(|status| status.nodes).unwrap_or_default();
    nodes.iter().filter(|node| !node.alive).for_each(|node| note_missing_node(&node.name));

    let mut counts = HashMap::<(FunctionName, String), u32>::new();
    let mut lines = merge_sorted(logs, |line| line.as_ref().map_or(0, |line| line.line.at_ms)).boxed();
    while let Some(FunctionLine { function, line }) = lines.try_next().await? {
        *counts.entry((function.clone(), line.node.clone())).or_default() += 1;
        print_line(context.format, function.name.as_str(), &line.into(), args.names.len() != 1)?;
    }

    if counts.is_empty() && tail > 0 && context.format == OutputFormat::Table {
        let names = output::join_names(&names.iter().map(ToString::to_string).collect::<Vec<_>>());
        let is_filtered = args.since.is_some() || args.until.is_some() || args.grep.is_some();
        let hint = if is_filtered { " match" } else { "; the log has what a function prints" };
        output::print_note(format_args!("no log lines of {names}{hint}"));
    }
    if tail > 0 && counts.values().any(|count| *count >= tail) {
        output::print_note(format_args!(
            "note: these are the newest {tail} lines per function and node; --since without --tail shows a whole period"
        ));
    }
    Ok(())
}

/// The named functions; otherwise the manifest's or, without a manifest, all functions of the namespace.
async fn select_functions(
    context: &CommandContext,
    client: &ApiClient,
    args: &LogsArgs,
) -> Result<Vec<FunctionName>, CliError> {
    if !args.names.is_empty() {
        let names = args.names.iter().map(|name| parse_function_name(name, context.namespace.as_deref()));
        return Ok(names.collect::<Result<BTreeSet<_>, _>>()?.into_iter().collect());
    }
    if let Ok(path) = manifest_file::find(None) {
        let manifest = manifest_file::read(&path, context.environment.as_deref())?;
        return manifest.functions.keys().map(|name| function_name(context, name)).collect();
    }

    let namespace = manifest_namespace(context)?;
    let functions = client.list(Some(namespace.as_str())).await?;
    if functions.is_empty() {
        return Err(CliError::new(Code::NotFound, format!("namespace {namespace} has no functions")));
    }
    functions.iter().map(|function| parse_function_name(&function.name, Some(namespace.as_str()))).collect()
}

fn note_missing_node(name: &str) {
    output::print_note(format_args!("note: node {name} is down, so its lines are missing"));
}

async fn open_logs(
    context: &CommandContext,
    client: &ApiClient,
    names: &[FunctionName],
    args: &LogsArgs,
    tail: u32,
) -> Result<Vec<LineStream>, CliError> {
    let open = |name| async move {
        if args.follow || names.len() == 1 {
            open_log(client, name, args, tail).await
        } else if names.len() <= MAX_STREAMED_LOGS {
            // On one connection, a log that waits for its turn would use up the window of the others.
            open_log(&context.connect().await?, name, args, tail).await
        } else {
            let lines: Vec<_> = open_log(client, name, args, tail).await?.collect().await;
            Ok(stream::iter(lines).boxed())
        }
    };
    let streams = stream::iter(names).map(open).buffered(CONCURRENT_REQUESTS).try_collect().await;
    streams.map_err(|error| explain_namespace(error, context.namespace.as_deref()))
}

/// In milliseconds since the epoch.
pub(super) fn to_epoch_ms(time: SystemTime) -> u64 {
    to_millis(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

async fn open_log(client: &ApiClient, name: &FunctionName, args: &LogsArgs, tail: u32) -> Result<LineStream, CliError> {
    let grep = args.grep.clone().unwrap_or_default();
    let mut new_lines = (tail == 0).then(NewLines::starting_now);
    let request = LogsRequest {
        namespace: name.namespace.to_string(),
        name: name.name.to_string(),
        // 0 is the API's default. `NewLines` removes the one existing line of each node.
        tail: tail.max(1),
        follow: args.follow,
        since_ms: args.since.map_or(0, to_epoch_ms),
        until_ms: args.until.map(to_epoch_ms),
        grep,
    };
    let lines = client.functions().logs(request).await?.into_inner();

    let lines = lines.try_filter(move |line| ready(new_lines.as_mut().is_none_or(|new| new.is_new(line))));
    let function = name.clone();
    Ok(lines.map_ok(move |line| FunctionLine { function: function.clone(), line }).boxed())
}

/// Lines of several nodes, in the order of their time.
struct LineBatch<T, E> {
    lines: Vec<T>,
    /// How the stream has ended; `None` if it goes on.
    end: Option<Result<(), E>>,
}

/// The next lines. The nodes' lines arrive interleaved, so those that arrive within `window` after the first one
/// are collected and sorted.
async fn next_batch<T, E>(
    stream: &mut (impl Stream<Item = Result<T, E>> + Unpin),
    window: Duration,
    time_of: fn(&T) -> u64,
) -> LineBatch<T, E> {
    let mut lines = Vec::new();
    let mut window_end = None;
    let end = loop {
        let next = match window_end {
            Some(end) => timeout_at(end, stream.next()).await,
            None => Ok(stream.next().await),
        };
        match next {
            Ok(Some(Ok(line))) => lines.push(line),
            Ok(Some(Err(error))) => break Some(Err(error)),
            Ok(None) => break Some(Ok(())),
            Err(_) => break None,
        }
        window_end.get_or_insert_with(|| Instant::now() + window);
    };
    lines.sort_by_key(time_of);
    LineBatch { lines, end }
}

/// Tells new lines from existing ones, of which each node sends at most one, before all others.
struct NewLines {
    started_ms: u64,
    nodes: HashSet<String>,
}

impl NewLines {
    fn starting_now() -> Self {
        Self { started_ms: to_epoch_ms(SystemTime::now()), nodes: HashSet::new() }
    }

    /// Only the first line of a node is compared with this machine's clock, because clocks differ.
    fn is_new(&mut self, line: &LogLine) -> bool {
        let is_first = self.nodes.insert(line.node.clone());
        !is_first || line.at_ms >= self.started_ms
    }
}

/// Explains the error for `logs NAME -n 20`. Other tools have `-n` for the number of lines.
fn explain_namespace(error: CliError, namespace: Option<&str>) -> CliError {
    match (error, namespace.and_then(|namespace| namespace.parse::<u32>().ok())) {
        (CliError::Failed { code: Code::NotFound, message }, Some(lines)) => CliError::new(
            Code::NotFound,
            format!("{message}. -n is the namespace; for the number of lines, use --tail {lines}"),
        ),
        (error, _) => error,
    }
}

/// `shows_function` is for the table format; JSON always has the function.
fn print_line(format: OutputFormat, function: &str, line: &LogView, shows_function: bool) -> Result<(), CliError> {
    #[derive(Serialize)]
    struct Document<'a> {
        function: &'a str,
        #[serde(flatten)]
        line: &'a LogView,
    }

    output::stream_line(match format {
        OutputFormat::Json => output::to_json_line(&Document { function, line })?,
        OutputFormat::Table if shows_function => format_line(line).replacen(' ', &format!(" {function} "), 1),
        OutputFormat::Table => format_line(line),
    })
}

fn format_line(line: &LogView) -> String {
    let LogView { at_ms, node, version, invocation, stream, text } = line;
    let node = if node.is_empty() { "-" } else { node };
    let call = invocation.as_ref().and_then(|id| id.get(id.len().checked_sub(SHORT_ID_CHARS)?..));
    let call = call.map(|id| format!(" {id}")).unwrap_or_default();
    format!("{} {node}{call} v{version} {stream}: {}", output::format_time(*at_ms), replace_control_characters(text))
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    fn line(node: &str, at_ms: u64) -> LogLine {
        LogLine { node: node.to_owned(), at_ms, ..LogLine::default() }
    }

    fn times(batch: &LineBatch<LogLine, String>) -> Vec<u64> {
        batch.lines.iter().map(|line| line.at_ms).collect()
    }

    #[test]
    fn a_line_has_time_node_and_version_and_no_escape_sequences() {
        let line = LogView {
            at_ms: 1_500,
            node: "node-1".into(),
            version: 2,
            invocation: None,
            stream: "stdout".into(),
            text: "a\x1b[2Jb".into(),
        };
        assert_eq!(format_line(&line), "1970-01-01T00:00:01.500Z node-1 v2 stdout: a\u{fffd}[2Jb");
        let line = LogView { invocation: Some("01943a6e-52f0-7c11-8d3e-5b7a9c0e41d2".into()), ..line };
        assert!(format_line(&line).contains(" node-1 9c0e41d2 v2 stdout: "));
    }

    #[tokio::test]
    async fn the_lines_of_all_nodes_are_in_the_order_of_their_time() {
        let lines = [line("a", 1), line("b", 300), line("a", 200), line("b", 400)].map(Ok);
        let failed = lines.into_iter().chain([Err("the node stopped".to_owned())]);
        let batch = next_batch(&mut stream::iter(failed), MERGE_WINDOW, |line| line.at_ms).await;
        assert_eq!(times(&batch), [1, 200, 300, 400]);
        assert_eq!(batch.end, Some(Err("the node stopped".to_owned())), "the lines before it are not lost");
    }

    #[tokio::test(start_paused = true)]
    async fn followed_lines_are_printed_after_a_moment() {
        let existing = stream::iter([line("a", 2), line("b", 1)].map(Ok));
        let mut lines = Box::pin(existing.chain(stream::pending::<Result<LogLine, String>>()));
        let batch = next_batch(&mut lines, MERGE_WINDOW, |line| line.at_ms).await;
        assert_eq!((times(&batch), batch.end), (vec![1, 2], None));
    }

    #[test]
    fn without_existing_lines_only_new_ones_are_printed() {
        let mut new_lines = NewLines { started_ms: 1_000, nodes: HashSet::new() };
        let printed = [line("a", 900), line("b", 1_100), line("a", 990), line("b", 1_200)];
        let printed: Vec<_> = printed.iter().map(|line| new_lines.is_new(line)).collect();
        assert_eq!(printed, [false, true, true, true], "the clock of node a is slow");
    }

    #[test]
    fn a_number_as_namespace_is_explained() {
        let missing = || CliError::new(Code::NotFound, "there is no function hello.20");
        let message = |error| match error {
            CliError::Failed { message, .. } => message,
            other => panic!("{other:?}"),
        };
        assert!(message(explain_namespace(missing(), Some("20"))).contains("--tail 20"));
        assert!(!message(explain_namespace(missing(), Some("shop"))).contains("--tail"));
    }
}
