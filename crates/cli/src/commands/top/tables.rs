//! Lines of nodes and functions, for the screen and for `--once`. Names come last, because they can be long.

use onrush_api::views::{CallNumbers, FunctionStatsView, FunctionUsageView, NodeStatsView, StatsView};

use crate::{args::SortKey, output};

/// The most important sentence, and the numbers of the cluster.
pub(super) fn summary_lines(stats: &StatsView) -> Vec<String> {
    let CallNumbers { calls_per_s, errors_per_s, refusals_per_s, p50_ms, p99_ms, .. } = stats.cluster.calls;
    let numbers = format!(
        "{} calls/s, {} errors/s, {} refused/s, p50 {} ms, p99 {} ms",
        format_number(calls_per_s),
        format_number(errors_per_s),
        format_number(refusals_per_s),
        format_number(p50_ms),
        format_number(p99_ms)
    );
    vec![describe_nodes(stats), numbers]
}

/// Whether all nodes are ready, or what is wrong with them.
fn describe_nodes(stats: &StatsView) -> String {
    let not_ready = stats.nodes.iter().filter(|node| node.state != "ready");
    let mut problems: Vec<_> = not_ready.map(|node| format!("{} is {}", node.name, node.state)).collect();
    let is_ready = |name: &String| stats.nodes.iter().any(|node| node.name == *name && node.state == "ready");
    let silent = stats.missing_nodes.iter().filter(|name| is_ready(name));
    problems.extend(silent.map(|name| format!("{name} does not report its calls")));
    match (problems.is_empty(), stats.nodes.len()) {
        (true, 1) => "the node is ready".to_owned(),
        (true, count) => format!("all {count} nodes are ready"),
        (false, _) => output::join_names(&problems),
    }
}

/// A head, and a line for each node. Those that are not ready come first.
pub(super) fn node_lines(nodes: &[NodeStatsView]) -> Vec<String> {
    let mut nodes: Vec<_> = nodes.iter().collect();
    nodes.sort_by_key(|node| (node.state == "ready", node.id));
    let head = format!("{} {:>6}  {:<9} {:<7} NODE", number_head(), "LOAD", "STATE", "VERSION");
    let rows = nodes.into_iter().map(|node| {
        let load = node.load.map_or_else(|| "-".to_owned(), |load| format!("{:.0}%", load * 100.0));
        let leader = if node.leader { " (leader)" } else { "" };
        let numbers = number_cells(&node.calls);
        let version = if node.version.is_empty() { "-" } else { &node.version };
        format!("{numbers} {load:>6}  {:<9} {version:<7} {}{leader}", node.state, node.name)
    });
    std::iter::once(head).chain(rows).collect()
}

/// A head, and a line for each function.
pub(super) fn function_lines(functions: &[FunctionStatsView]) -> Vec<String> {
    let head = format!(
        "{} {:>6} {:>5} {:>9} {:>7} {:>6}  FUNCTION",
        number_head(),
        "FAILED",
        "CORES",
        "MEMORY",
        "RUNNING",
        "OLDEST"
    );
    let rows = functions.iter().map(|function| {
        let failed = function.last_error_ms.map_or_else(|| "-".to_owned(), output::format_age);
        format!("{} {failed:>6} {}  {}", number_cells(&function.calls), usage_cells(&function.usage), function.name)
    });
    std::iter::once(head).chain(rows).collect()
}

/// Sorts functions. Those without a number come last.
pub(super) fn sort_functions(functions: &mut [FunctionStatsView], key: SortKey) {
    let number = |function: &FunctionStatsView| {
        let CallNumbers { calls_per_s, errors_per_s, refusals_per_s, p99_ms, .. } = function.calls;
        let number = match key {
            SortKey::Calls => calls_per_s,
            SortKey::Errors => errors_per_s,
            SortKey::Refused => refusals_per_s,
            SortKey::Latency => p99_ms,
            SortKey::Name => None,
        };
        number.unwrap_or(-1.0)
    };
    functions.sort_by(|one, other| number(other).total_cmp(&number(one)).then_with(|| one.name.cmp(&other.name)));
}

fn number_head() -> String {
    format!("{:>8} {:>8} {:>9} {:>8} {:>8}", "CALLS/S", "ERRORS/S", "REFUSED/S", "P50 MS", "P99 MS")
}

fn number_cells(calls: &CallNumbers) -> String {
    let CallNumbers { calls_per_s, errors_per_s, refusals_per_s, p50_ms, p99_ms, .. } = *calls;
    format!(
        "{:>8} {:>8} {:>9} {:>8} {:>8}",
        format_number(calls_per_s),
        format_number(errors_per_s),
        format_number(refusals_per_s),
        format_number(p50_ms),
        format_number(p99_ms)
    )
}

fn usage_cells(usage: &FunctionUsageView) -> String {
    let FunctionUsageView { cores, memory_bytes, running_calls, oldest_call_ms } = *usage;
    let memory = if memory_bytes == 0 { "-".to_owned() } else { output::format_bytes(memory_bytes) };
    let oldest = if running_calls == 0 { "-".to_owned() } else { format!("{:.1}s", oldest_call_ms as f64 / 1_000.0) };
    format!("{:>5} {memory:>9} {running_calls:>7} {oldest:>6}", format_number(Some(cores)))
}

/// A number with about three digits, or `-`.
fn format_number(number: Option<f64>) -> String {
    match number {
        None => "-".to_owned(),
        Some(number) if number < 0.005 => "0".to_owned(),
        Some(number) if number < 10.0 => format!("{number:.2}"),
        Some(number) if number < 100.0 => format!("{number:.1}"),
        Some(number) => format!("{number:.0}"),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn calls(calls_per_s: f64, errors_per_s: f64) -> CallNumbers {
        CallNumbers {
            calls_per_s: Some(calls_per_s),
            errors_per_s: Some(errors_per_s),
            refusals_per_s: Some(0.0),
            unserved_per_s: Some(0.0),
            p50_ms: Some(0.8),
            p99_ms: Some(12.34),
        }
    }

    /// Two nodes, one of which is dead, and two functions.
    pub(in crate::commands::top) fn stats() -> StatsView {
        let node = |id, state: &str, calls| NodeStatsView {
            id,
            name: format!("n{id}"),
            state: state.to_owned(),
            leader: id == 1,
            version: "0.1.0".to_owned(),
            load: (state == "ready").then_some(0.25),
            calls,
        };
        let function =
            |name: &str, calls| FunctionStatsView { name: name.to_owned(), calls, ..FunctionStatsView::default() };
        let mut stats = StatsView {
            nodes: vec![node(1, "ready", calls(120.0, 1.5)), node(2, "dead", CallNumbers::default())],
            functions: vec![function("hello.default", calls(110.0, 0.0)), function("cart.shop", calls(10.0, 1.5))],
            missing_nodes: vec!["n2".to_owned()],
            ..StatsView::default()
        };
        stats.cluster.calls = calls(120.0, 1.5);
        stats.functions[1].usage =
            FunctionUsageView { cores: 1.25, memory_bytes: 3 << 20, running_calls: 4, oldest_call_ms: 28_100 };
        stats
    }

    #[test]
    fn the_first_sentence_names_what_is_wrong() {
        let mut stats = stats();
        let expected = "120 calls/s, 1.50 errors/s, 0 refused/s, p50 0.80 ms, p99 12.3 ms";
        assert_eq!(summary_lines(&stats), ["n2 is dead", expected]);
        stats.nodes[1].state = "ready".to_owned();
        assert_eq!(summary_lines(&stats)[0], "n2 does not report its calls");
        stats.missing_nodes.clear();
        assert_eq!(summary_lines(&stats)[0], "all 2 nodes are ready");
    }

    #[test]
    fn columns_are_aligned_and_nodes_with_problems_come_first() {
        let lines = node_lines(&stats().nodes);
        let expected = [
            " CALLS/S ERRORS/S REFUSED/S   P50 MS   P99 MS   LOAD  STATE     VERSION NODE",
            "       -        -         -        -        -      -  dead      0.1.0   n2",
            "     120     1.50         0     0.80     12.3    25%  ready     0.1.0   n1 (leader)",
        ];
        assert_eq!(lines, expected);
        assert_eq!(function_lines(&stats().functions).len(), 3);
    }

    #[test]
    fn functions_are_sorted_by_a_number_or_by_name() {
        let mut functions = stats().functions;
        functions.push(FunctionStatsView { name: "idle.default".to_owned(), ..FunctionStatsView::default() });
        for (key, expected) in [
            (SortKey::Calls, ["hello.default", "cart.shop", "idle.default"]),
            (SortKey::Errors, ["cart.shop", "hello.default", "idle.default"]),
            (SortKey::Name, ["cart.shop", "hello.default", "idle.default"]),
        ] {
            sort_functions(&mut functions, key);
            let names: Vec<_> = functions.iter().map(|function| function.name.as_str()).collect();
            assert_eq!(names, expected, "{key:?}");
        }
    }
}
