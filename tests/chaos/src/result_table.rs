//! One table with the results of all scenarios of a run.

use std::fmt;

use crate::report::FaultReport;

const COLUMNS: [&str; 7] = ["writes", "lost", "calls", "forwarded", "failed", "ran twice", "outage ms"];

/// How a scenario ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScenarioOutcome {
    Passed,
    Failed,
    /// It was not played, for this reason.
    Skipped(&'static str),
}

/// The results, in the order of the scenarios.
#[derive(Default)]
pub(crate) struct ResultTable(Vec<ResultRow>);

struct ResultRow {
    name: &'static str,
    outcome: ScenarioOutcome,
    /// Under [`COLUMNS`].
    figures: [Option<usize>; COLUMNS.len()],
}

impl ResultTable {
    /// Adds a row. It has no figures unless the report has a complete round.
    pub(crate) fn add(&mut self, name: &'static str, outcome: ScenarioOutcome, report: &FaultReport) {
        self.0.push(ResultRow { name, outcome, figures: list_figures(report) });
    }

    pub(crate) fn count(&self, outcome: ScenarioOutcome) -> usize {
        self.0.iter().filter(|row| row.outcome == outcome).count()
    }
}

fn list_figures(report: &FaultReport) -> [Option<usize>; COLUMNS.len()] {
    if let Some(calls) = &report.durable_calls {
        let repeated = calls.repeated.values().sum();
        return [None, Some(calls.lost.len()), Some(calls.accepted), None, None, Some(repeated), None];
    }
    let Some(outage) = report.outages.iter().max() else { return Default::default() };
    [
        report.acknowledged_writes.try_into().ok(),
        Some(report.lost_writes),
        Some(report.calls),
        Some(report.forwarded_calls),
        Some(report.failed_calls.values().sum()),
        Some(report.repeated_calls),
        outage.as_millis().try_into().ok(),
    ]
}

impl fmt::Display for ResultTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:16}{:7}", "scenario", "result")?;
        COLUMNS.iter().try_for_each(|column| write!(f, "{column:>11}"))?;
        for ResultRow { name, outcome, figures } in &self.0 {
            write!(f, "\n{name:16}")?;
            match outcome {
                ScenarioOutcome::Passed => write!(f, "passed ")?,
                ScenarioOutcome::Failed => write!(f, "FAILED ")?,
                ScenarioOutcome::Skipped(why) => {
                    write!(f, "skipped: {why}")?;
                    continue;
                }
            }
            for figure in figures {
                write!(f, "{:>11}", figure.map_or_else(|| "-".to_owned(), |figure| figure.to_string()))?;
            }
        }
        let (passed, failed) = (self.count(ScenarioOutcome::Passed), self.count(ScenarioOutcome::Failed));
        write!(f, "\n\n{passed} passed, {failed} failed, {} skipped", self.0.len() - passed - failed)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn skipped_scenarios_count_neither_as_passed_nor_as_failed() {
        let played = FaultReport { outages: vec![Duration::from_secs(1)], calls: 70, ..FaultReport::default() };
        let mut table = ResultTable::default();
        table.add("kill", ScenarioOutcome::Passed, &played);
        table.add("pause", ScenarioOutcome::Failed, &FaultReport::default());
        table.add("clocks", ScenarioOutcome::Skipped("needs own clocks"), &FaultReport::default());
        let text = table.to_string();
        let lines = text.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        let expected = [
            "kill passed 0 0 70 0 0 0 1000",
            "pause FAILED - - - - - - -",
            "clocks skipped: needs own clocks",
            "",
            "1 passed, 1 failed, 1 skipped",
        ];
        assert_eq!(lines.collect::<Vec<_>>(), expected);
    }
}
