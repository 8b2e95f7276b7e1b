//! The workers that gateways avoid, as warnings of the status. Pure.

use std::collections::{BTreeMap, BTreeSet};

use onrush_types::{AvoidedWorker, FunctionName, NodeId};

/// A worker that cannot reach a database may fail hundreds of functions.
const MAX_NAMED_FUNCTIONS: usize = 3;

/// One warning for each worker and reason, from the reports of all gateways. `name_of` knows the members' names.
pub(super) fn describe_avoided<'a>(
    reports: impl Iterator<Item = &'a AvoidedWorker>,
    name_of: impl Fn(NodeId) -> Option<String>,
) -> Vec<String> {
    let mut functions = BTreeMap::<_, BTreeSet<_>>::new();
    for AvoidedWorker { worker, function, reason } in reports {
        if let Some(node) = name_of(*worker) {
            functions.entry((node, reason)).or_default().insert(function);
        }
    }
    functions.into_iter().map(|((node, reason), functions)| describe_worker(&node, reason, &functions)).collect()
}

/// Its first sentence is the finding, and the rest the remedy.
fn describe_worker(node: &str, reason: &str, functions: &BTreeSet<&FunctionName>) -> String {
    let named = functions.iter().take(MAX_NAMED_FUNCTIONS).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let others = functions.len().saturating_sub(MAX_NAMED_FUNCTIONS);
    let others = if others == 0 { String::new() } else { format!(" and {others} more") };
    format!(
        "worker {node} is avoided for {named}{others}: {reason}, unlike on other workers. Look for the cause with \
         `onrush logs`, and check that {node} reaches the services that the function needs"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reports_of_all_gateways_become_one_warning_with_the_name_of_the_worker() {
        let report = |(worker, name): (u64, &str)| AvoidedWorker {
            worker: NodeId(worker),
            function: FunctionName::new("n".parse().unwrap(), name.parse().unwrap()),
            reason: "calls time out there".to_owned(),
        };
        let reports = [(1, "w"), (1, "x"), (1, "w"), (1, "y"), (1, "z"), (9, "removed")].map(report);

        let warnings = describe_avoided(reports.iter(), |node| (node == NodeId(1)).then(|| "a".to_owned()));
        let findings: Vec<_> = warnings.iter().map(|warning| warning.split_once(", unlike").unwrap().0).collect();
        assert_eq!(findings, ["worker a is avoided for w.n, x.n, y.n and 1 more: calls time out there"]);
    }
}
