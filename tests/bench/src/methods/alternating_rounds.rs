//! Measures the highest rate of several systems in alternating rounds, so that a drift of the machine's speed affects
//! all of them.

use crate::{
    claim::{Claim, Goals},
    context::{BenchContext, print_progress},
    load::wrk::{self, WrkResult, WrkTarget},
    number_format::format_number,
    results::ResultTable,
    server_process::ServerProcess,
    statistics::median,
};

/// A system that is measured.
pub(crate) struct SystemUnderTest<'a> {
    pub(crate) label: &'a str,
    /// The processes whose CPU time counts.
    pub(crate) servers: Vec<&'a ServerProcess>,
    pub(crate) target: WrkTarget<'a>,
}

impl<'a> SystemUnderTest<'a> {
    /// A system that gets plain GET requests.
    pub(crate) fn new(label: &'a str, servers: Vec<&'a ServerProcess>, url: &'a str, connections: usize) -> Self {
        Self { label, servers, target: WrkTarget { url, connections, script: None } }
    }
}

/// The medians over all rounds, by system.
pub(crate) struct RateMedians {
    /// Requests per second.
    pub(crate) rates: Vec<f64>,
    /// CPU time per request, in microseconds.
    pub(crate) cpu_micros: Vec<f64>,
    pub(crate) table: ResultTable,
}

/// Measures all systems. The other systems stay up during a round. They are idle and cost next to nothing.
pub(crate) async fn measure(context: &BenchContext, systems: &[SystemUnderTest<'_>]) -> anyhow::Result<RateMedians> {
    let mut results: Vec<Vec<WrkResult>> = vec![Vec::new(); systems.len()];
    for round in 1..=context.rounds() {
        for (system, results) in systems.iter().zip(&mut results) {
            let result = wrk::measure_round(context, &system.target, &system.servers).await?;
            print_progress(format!(
                "round {round} of {}, {}: {:.0} requests/s, {:.1} µs of CPU time each, p50 {:?}, p99 {:?}",
                context.rounds(),
                system.label,
                result.rate,
                result.cpu_micros,
                result.p50,
                result.p99
            ));
            results.push(result);
        }
    }
    let medians = |figure: fn(&WrkResult) -> f64| -> Vec<f64> {
        results.iter().map(|results| median(results.iter().map(figure))).collect()
    };
    let rates = medians(|result| result.rate);
    let cpu_micros = medians(|result| result.cpu_micros);
    let p50 = medians(|result| result.p50.as_secs_f64() * 1e3);
    let p99 = medians(|result| result.p99.as_secs_f64() * 1e3);
    let mut table = ResultTable::new(&["server", "requests/s", "CPU µs per request", "p50 ms", "p99 ms"]);
    for (index, system) in systems.iter().enumerate() {
        let figures = [rates[index], cpu_micros[index], p50[index], p99[index]].map(format_number);
        table.add_figures(system.label, &figures);
    }
    Ok(RateMedians { rates, cpu_micros, table })
}

impl RateMedians {
    /// Claims about the first system, relative to the second. The rate is what clients see. The rate per CPU time is
    /// more reliable if other processes use the core, too.
    pub(crate) fn claims(&self, peer: &str, goals: Goals) -> Vec<Claim> {
        let cpu_ratio = self.cpu_micros[1] / self.cpu_micros[0];
        vec![
            Claim::at_least(&format!("rate beside {peer}"), "x", goals, self.rates[0] / self.rates[1]),
            Claim::at_least(&format!("rate per second of processor time beside {peer}"), "x", goals, cpu_ratio),
        ]
    }
}

/// Describes this method, for the notes of a result.
pub(crate) fn describe(context: &BenchContext, connections: usize) -> String {
    format!("{connections} connections, {} rounds of {:?}.", context.rounds(), context.round_duration())
}
