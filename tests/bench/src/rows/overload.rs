//! `overload`: ten times the capacity of a node for a minute, in an open loop.

use crate::{
    claim::{Claim, Goals},
    context::BenchContext,
    methods::{
        open_loop_flood::{self, FloodResult},
        overloaded_node::{OverloadedNode, WORK_MICROS},
    },
    results::{ResultTable, RowResult},
    statistics::median,
};

/// Floods of a full run. Background work on the machine changes the result of a single flood by a tenth and more.
const FLOODS: usize = 3;

pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let mut node = OverloadedNode::start(context, &context.paths.onrush).await?;
    let mut floods = Vec::new();
    for _ in 0..context.pick(1, FLOODS) {
        floods.push(open_loop_flood::run(context, &mut node).await?);
    }
    node.stop().await;
    Ok(evaluate(&floods))
}

/// Claims are about the medians of the floods. The table has all of them.
fn evaluate(floods: &[FloodResult]) -> RowResult {
    let median_of = |figure: fn(&FloodResult) -> f64| median(floods.iter().map(figure));
    let figures: Vec<_> = floods.iter().map(|flood| flood.figures.clone()).collect();
    let goodput_goals = Goals { threshold: 80.0, target: 90.0 };
    let latency_target = (median_of(|flood| flood.normal_p99) * 2.0).min(1_000.0);
    let latency_goals = Goals { threshold: 1_000.0, target: latency_target };
    let recovery_goals = Goals { threshold: 5.0, target: 1.0 };
    let lost_goals = Goals { threshold: 1.0, target: 0.0 };
    RowResult {
        claims: vec![
            Claim::at_least("goodput of peak", "%", goodput_goals, median_of(|flood| flood.goodput_percent)),
            Claim::at_most("p99 of accepted calls", "ms", latency_goals, median_of(|flood| flood.flood_p99)),
            Claim::at_most("recovery", "s", recovery_goals, median_of(|flood| flood.recovery_seconds)),
            Claim::at_most("neither served nor refused", "%", lost_goals, median_of(|flood| flood.lost_percent)),
        ],
        table: ResultTable::with_rounds("flood", &figures),
        notes: vec![format!(
            "Calls of {WORK_MICROS} µs, at most 6,000 connections, 70 % load before and after; medians of the \
             floods."
        )],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_are_about_the_median_and_the_table_has_every_flood() {
        let flood = |goodput_percent: f64, recovery_seconds: f64| FloodResult {
            goodput_percent,
            flood_p99: 40.0,
            normal_p99: 30.0,
            recovery_seconds,
            lost_percent: 0.0,
            figures: vec![("goodput", goodput_percent.to_string())],
        };
        let result = evaluate(&[flood(69.0, f64::INFINITY), flood(88.0, 0.2), flood(81.0, 0.4)]);
        let [goodput, _, recovery, _] = &result.claims[..] else { panic!("{} claims", result.claims.len()) };
        assert_eq!((goodput.value, recovery.value), (81.0, 0.4));
        assert_eq!(result.table.lines, [["goodput", "69", "88", "81"]]);
    }
}
