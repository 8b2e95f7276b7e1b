//! Compares the CPU time that two systems take for the same work, in turns of a few seconds.

use std::time::Duration;

use anyhow::ensure;

use crate::{
    claim::{Claim, Goals},
    context::{BenchContext, print_progress},
    number_format::format_number,
    results::{ResultTable, RowResult},
    server_process::ServerProcess,
    statistics::median,
};

/// The costs of a system and of its peer, in pairs of turns.
pub(crate) struct PairedCosts(pub(crate) Vec<[f64; 2]>);

/// Alternates between the system and its peer. `run_turn` returns the cost of a turn.
pub(crate) async fn measure<S>(
    context: &BenchContext,
    sides: &mut [S; 2],
    mut run_turn: impl AsyncFnMut(&mut S) -> anyhow::Result<f64>,
) -> anyhow::Result<PairedCosts> {
    let mut pairs = Vec::new();
    for turn in 1..=context.rounds() {
        let pair = [run_turn(&mut sides[0]).await?, run_turn(&mut sides[1]).await?];
        print_progress(format!("turn {turn} of {}: {:.1} beside {:.1}", context.rounds(), pair[0], pair[1]));
        pairs.push(pair);
    }
    Ok(PairedCosts(pairs))
}

/// The CPU time of the servers in microseconds, for each of the operations that `work` counts.
pub(crate) async fn cpu_micros_each(
    servers: &[&ServerProcess],
    work: impl Future<Output = anyhow::Result<f64>>,
) -> anyhow::Result<f64> {
    let cpu_time = || servers.iter().map(|server| server.cpu_time()).sum::<anyhow::Result<Duration>>();
    let before = cpu_time()?;
    let operations = work.await?;
    ensure!(operations > 0.0, "no request was answered");
    Ok(cpu_time()?.saturating_sub(before).as_secs_f64() * 1e6 / operations)
}

/// A result without figures. `head` names the first column, the system and its peer.
pub(crate) fn new_result(context: &BenchContext, [what, system, peer]: [&str; 3], note: &str) -> RowResult {
    RowResult {
        claims: Vec::new(),
        table: ResultTable::new(&[what, system, peer, "ratio (range)"]),
        notes: vec![format!("{note} {} turns.", context.rounds())],
    }
}

impl PairedCosts {
    /// Adds the medians as a line. With `max_ratio`, the median of the ratios is also a claim.
    pub(crate) fn add_to(&self, result: &mut RowResult, label: &str, max_ratio: Option<f64>) {
        let ratios = || self.0.iter().map(|[own, peer]| own / peer);
        let ratio = median(ratios());
        let mut ratio_text = format!("{ratio:.2}");
        if self.0.len() > 1 {
            let lowest = ratios().fold(f64::INFINITY, f64::min);
            ratio_text += &format!(" ({lowest:.2}–{:.2})", ratios().fold(0.0, f64::max));
        }
        let [own, peer] = [0, 1].map(|side| format_number(median(self.0.iter().map(|pair| pair[side]))));
        result.table.add_figures(label, &[own, peer, ratio_text]);
        if let Some(threshold) = max_ratio {
            result.claims.push(Claim::at_most(label, "x", Goals { threshold, target: threshold }, ratio));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_turn_is_compared_with_the_one_beside_it() {
        let mut result = RowResult::default();
        PairedCosts(vec![[1.0, 2.0], [3.0, 4.0], [9.0, 3.0]]).add_to(&mut result, "file", Some(1.0));
        assert_eq!(result.table.lines, [["file", "3", "3", "0.75 (0.50–3.00)"]]);
        assert!((result.claims[0].value - 0.75).abs() < f64::EPSILON);
    }
}
