//! Compares two builds of Onrush and the peer of a row on its workload: `./x bench run ROW... --beside FILE`.
//!
//! The speed of a shared machine changes within seconds, so each short turn is compared with the turns of the others
//! beside it. The reported ratios are medians over these pairs.

mod stores; // the rows that write to stores

use std::path::Path;

use crate::{
    claim::{Claim, Goals},
    context::{BenchContext, print_progress},
    load::wrk::WrkResult,
    methods::{contender::Contender, open_loop_flood, overloaded_node::OverloadedNode, row_workload::RowWorkload},
    number_format::format_number,
    results::{ResultTable, RowResult},
    statistics::median,
};

/// A build may be this much worse before the comparison fails.
const TOLERANCE: f64 = 0.03;
const MIN_RATIO: Goals = Goals { threshold: 1.0 - TOLERANCE, target: 1.0 };
const MAX_RATIO: Goals = Goals { threshold: 1.0 + TOLERANCE, target: 1.0 };

/// What a system has reached in each turn.
struct MeasuredTurns {
    label: &'static str,
    turns: Vec<WrkResult>,
}

/// One figure of a turn.
type Figure = fn(&WrkResult) -> f64;

const RATE: Figure = |result| result.rate;
const CPU_MICROS: Figure = |result| result.cpu_micros;
const P99_MS: Figure = |result| result.p99.as_secs_f64() * 1e3;

/// Compares the measured build with the one at `other` and with the peer, on one row.
pub(crate) async fn compare(context: &BenchContext, row: &str, other: &Path) -> anyhow::Result<RowResult> {
    match row {
        "overload" => compare_floods(context, other).await,
        "keys" => stores::compare_keys(context, other).await,
        "accepted" => stores::compare_accepted(context, other).await,
        "objects" => stores::compare_objects(context, other).await,
        _ => compare_calls(context, RowWorkload::find(row)?, other).await,
    }
}

async fn compare_calls(context: &BenchContext, workload: &RowWorkload, other: &Path) -> anyhow::Result<RowResult> {
    let contenders = [
        Contender::start_build(context, "this build", workload, &context.paths.onrush, workload.is_private).await?,
        Contender::start_build(context, "the other build", workload, other, workload.is_private).await?,
        Contender::start_peer(context, workload).await?,
    ];
    let mut measured = contenders.each_ref().map(|one| MeasuredTurns { label: one.label, turns: Vec::new() });
    for turn in 0..context.pick(10, 24) {
        // This build is beside both others. Their order alternates, so that a machine that slows down steadily favours
        // none.
        for index in if turn % 2 == 0 { [1, 0, 2] } else { [2, 0, 1] } {
            measured[index].turns.push(contenders[index].measure_turn(context, workload).await?);
        }
    }
    for contender in contenders {
        contender.stop().await;
    }
    Ok(evaluate(&measured))
}

/// Floods both builds in turns.
async fn compare_floods(context: &BenchContext, other: &Path) -> anyhow::Result<RowResult> {
    let mut goodput = [Vec::new(), Vec::new()];
    let mut nodes =
        [OverloadedNode::start(context, &context.paths.onrush).await?, OverloadedNode::start(context, other).await?];
    for _ in 0..3 {
        for (node, goodput) in nodes.iter_mut().zip(&mut goodput) {
            goodput.push(open_loop_flood::run(context, node).await?.goodput_percent);
        }
    }
    for node in nodes {
        node.stop().await;
    }
    let mut table = ResultTable::new(&["build", "goodput of peak, %, each flood"]);
    let [own, others] = &goodput;
    for (label, floods) in [("this build", own), ("the other build", others)] {
        table.add_line(&[label, &floods.iter().copied().map(format_number).collect::<Vec<_>>().join(", ")]);
    }
    let ratio = median(own.iter().copied()) / median(others.iter().copied());
    Ok(RowResult {
        claims: vec![Claim::at_least("goodput beside the other build", "x", MIN_RATIO, ratio)],
        table,
        notes: vec!["Floods as in the row overload; medians are compared.".to_owned()],
    })
}

/// The turns are those of this build, the other build and the peer.
fn evaluate(measured: &[MeasuredTurns; 3]) -> RowResult {
    let [own, other, peer] = measured;
    let mut table = ResultTable::new(&["figure", "beside", "this build", "that one", "ratio", "quartiles"]);
    for (name, figure) in [("requests/s", RATE), ("CPU µs per request", CPU_MICROS), ("p99 ms", P99_MS)] {
        for beside in [other, peer] {
            let ratios = own.sorted_ratios(beside, figure);
            let [first, third] = [1, 3].map(|quarter| ratios[ratios.len() * quarter / 4]);
            let quartiles = format!("{first:.3} to {third:.3}");
            let ratio = format!("{:.3}", median(ratios));
            let [own, others] = [own, beside].map(|one| format_number(median(one.turns.iter().map(figure))));
            table.add_line(&[name, beside.label, &own, &others, &ratio, &quartiles]);
            print_progress(format!("{name}: {ratio} times that of {} ({quartiles})", beside.label));
        }
    }
    let ratio = |figure| median(own.sorted_ratios(other, figure));
    RowResult {
        claims: vec![
            Claim::at_least("rate beside the other build", "x", MIN_RATIO, ratio(RATE)),
            Claim::at_most("CPU per request beside the other build", "x", MAX_RATIO, ratio(CPU_MICROS)),
        ],
        table,
        notes: vec![format!(
            "Medians over {} turns of 2 s; each turn is compared with its neighbours.",
            own.turns.len()
        )],
    }
}

impl MeasuredTurns {
    /// The ratios of the turns that were beside each other.
    fn sorted_ratios(&self, other: &Self, figure: Figure) -> Vec<f64> {
        let pairs = self.turns.iter().zip(&other.turns);
        let mut ratios: Vec<_> = pairs.map(|(own, other)| figure(own) / figure(other)).collect();
        ratios.sort_by(f64::total_cmp);
        ratios
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_machine_that_slows_down_for_all_systems_changes_no_ratio() {
        let result = |rate: f64| WrkResult {
            rate,
            cpu_micros: 1e6 / rate,
            p50: Duration::from_millis(1),
            p99: Duration::from_millis(2),
            steal_ticks: 0,
        };
        let turns = |factor: f64| [1_000.0, 500.0, 750.0].map(|speed| result(speed * factor)).into();
        let measured = [1.1, 1.0, 0.5].map(|factor| MeasuredTurns { label: "system", turns: turns(factor) });
        let claims = evaluate(&measured).claims;
        let values: Vec<_> = claims.iter().map(|claim| (claim.value * 1_000.0).round()).collect();
        assert_eq!(values, [1_100.0, 909.0]);
    }
}
