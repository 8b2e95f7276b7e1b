//! How many calls fail under each policy if some nodes fail theirs quickly, and so look idle.

use crate::{
    compare::Effort,
    markdown::{MarkdownTable, format_value},
    policies::PolicyKind,
    scenario::{Failures, Scenario},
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

/// A section for the report.
pub(crate) fn report_failures(effort: Effort) -> String {
    let header: Vec<_> = ["policy"].into_iter().chain(CASES.map(|(label, ..)| label)).collect();
    let mut table = MarkdownTable::new(&header);
    for policy in POLICIES {
        eprintln!("compare: failures: {}", policy.name());
        let cells = CASES.map(|(_, nodes, failures)| {
            let scenario = Scenario { nodes, failures, warm_up: 0, ..Scenario::new(0.5, 50e-3, effort.scale(100_000)) };
            let runs = (0..effort.runs).map(|index| policy.run(&scenario, effort.seed + index).failed_per_call());
            format_value(MeanEstimate::from_runs(&runs.collect::<Vec<_>>()).mean * 100.0)
        });
        table.add_row([policy.name().to_owned()].into_iter().chain(cells));
    }
    format!("## Failing nodes: calls of 50 ms, 50 % load\n\nFailed calls in percent.\n\n{}\n", table.into_text())
}
