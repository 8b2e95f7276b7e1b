//! How many calls fail under each policy if some nodes fail or refuse theirs quickly, and so look idle.

use crate::{
    compare::Effort,
    markdown::{MarkdownTable, format_value},
    policies::PolicyKind,
    scenario::{Failures, Lag, Scenario},
    stats::MeanEstimate,
};

const POLICIES: [PolicyKind; 5] = [
    PolicyKind::Random,
    PolicyKind::Prequal,
    PolicyKind::ShortestQueue,
    PolicyKind::OnrushWithoutFailures,
    PolicyKind::Onrush,
];

/// The label of each column, the nodes of its cluster, and their failures.
const CASES: [(&str, usize, Failures); 4] = [
    ("1 of 3 fails all calls", 3, Failures { nodes: 1, share: 1.0 }),
    ("1 of 3 fails a third", 3, Failures { nodes: 1, share: 1.0 / 3.0 }),
    ("3 of 30 fail all calls", 30, Failures { nodes: 3, share: 1.0 }),
    ("30 of 30 fail a tenth", 30, Failures { nodes: 30, share: 0.1 }),
];

/// A node finds that it is behind after 3 s, and gossip takes up to a second.
const LAG_CASES: [(&str, usize, Lag); 4] = [
    ("1 of 3, not announced", 3, Lag { nodes: 1, announced_at: None }),
    ("1 of 3, announced after 4 s", 3, Lag { nodes: 1, announced_at: Some(4.0) }),
    ("3 of 30, not announced", 30, Lag { nodes: 3, announced_at: None }),
    ("3 of 30, announced after 4 s", 30, Lag { nodes: 3, announced_at: Some(4.0) }),
];

/// Two sections for the report.
pub(crate) fn report_failures(effort: Effort) -> String {
    let cluster = |nodes| Scenario { nodes, warm_up: 0, ..Scenario::new(0.5, 50e-3, effort.scale(100_000)) };
    let failing = CASES.map(|(label, nodes, failures)| (label, Scenario { failures, ..cluster(nodes) }));
    let lagging = LAG_CASES.map(|(label, nodes, lag)| (label, Scenario { lag, ..cluster(nodes) }));
    format!(
        "## Failing nodes: calls of 50 ms, 50 % load\n\nFailed calls in percent.\n\n{}\n\
         ## Lagging nodes: calls of 50 ms, 50 % load\n\nCalls that are refused as `behind`, in percent.\n\n{}\n",
        tabulate_failures(&failing, effort),
        tabulate_failures(&lagging, effort),
    )
}

fn tabulate_failures(columns: &[(&str, Scenario)], effort: Effort) -> String {
    let header: Vec<_> = ["policy"].into_iter().chain(columns.iter().map(|(label, _)| *label)).collect();
    let mut table = MarkdownTable::new(&header);
    for policy in POLICIES {
        eprintln!("compare: failures: {}", policy.name());
        let cells = columns.iter().map(|(_, scenario)| {
            let runs = (0..effort.runs).map(|index| policy.run(scenario, effort.seed + index).failed_per_call());
            format_value(MeanEstimate::from_runs(&runs.collect::<Vec<_>>()).mean * 100.0)
        });
        table.add_row([policy.name().to_owned()].into_iter().chain(cells));
    }
    table.into_text()
}
