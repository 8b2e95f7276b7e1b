//! The stalled tasks of all nodes, as warnings. Pure.

use std::{collections::BTreeMap, time::Duration};

use humantime::format_duration;
use onrush_types::{STALL_WARNING, Stall};

/// A lost quorum stalls the same tasks on every node.
const MAX_NAMED_NODES: usize = 5;

/// One warning for each task, from the stalls and the names of their nodes.
pub(super) fn describe_stalls<'a>(stalls: impl Iterator<Item = (&'a str, &'a Stall)>) -> Vec<String> {
    let mut by_task = BTreeMap::<&str, (&Stall, Vec<&str>)>::new();
    for (node, stall) in stalls {
        let (longest, nodes) = by_task.entry(&stall.task).or_insert((stall, Vec::new()));
        if stall.seconds > longest.seconds {
            *longest = stall;
        }
        nodes.push(node);
    }
    by_task.into_values().map(|(longest, nodes)| describe_stall(longest, &nodes)).collect()
}

/// Its first sentence is the finding, and the rest the remedy.
fn describe_stall(stall: &Stall, nodes: &[&str]) -> String {
    let Stall { task, seconds, error, remedy } = stall;
    let (named, others) = nodes.split_at(nodes.len().min(MAX_NAMED_NODES));
    let named = named.join(", ");
    let others = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let time = format_duration(Duration::from_secs(*seconds));
    let error = error.as_ref().map(|error| format!(" (last error: {})", error.replace(". ", "; "))).unwrap_or_default();
    format!("{STALL_WARNING}{task} on {named}{others} has made no progress for {time}{error}. {remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_that_stalls_on_many_nodes_is_one_warning() {
        let stall = |task: &str, seconds, error: Option<&str>| Stall {
            task: task.to_owned(),
            seconds,
            error: error.map(str::to_owned),
            remedy: "Act".to_owned(),
        };
        let short = stall("keys.catch-up", 31, None);
        let long = stall("keys.catch-up", 90, Some("no space. Free some"));
        let other = stall("calls.dispatch", 40, None);
        let stalls = ["a", "b", "c", "d", "e", "f"].map(|node| (node, &short));

        let warnings = describe_stalls(stalls.into_iter().chain([("g", &long), ("g", &other)]));
        let expected = [
            "stalled: calls.dispatch on g has made no progress for 40s. Act",
            "stalled: keys.catch-up on a, b, c, d, e and 2 more has made no progress for 1m 30s (last error: no space; \
             Free some). Act",
        ];
        assert_eq!(warnings, expected);
    }
}
