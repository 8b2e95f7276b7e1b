//! Rates of writes in short turns. Systems take turns, and each turn is compared with the one beside it, because the
//! speed of a shared machine changes within seconds.

use std::time::Duration;

use crate::{
    context::print_progress,
    methods::durable_writes::Writers,
    number_format::format_number,
    results::ResultTable,
    server_process::ServerProcess,
    statistics::{LatencyHistogram, median},
};

/// The duration of a turn.
pub(crate) const TURN_DURATION: Duration = Duration::from_secs(2);
/// Servers are idle if they use less than a fifth of a core for this long.
const IDLE_WINDOW: Duration = Duration::from_millis(100);
/// The most windows that the end of a turn waits for it.
const MAX_IDLE_WINDOWS: usize = 100;

/// One kind of writes, and what was measured for it.
pub(crate) struct MeasuredWrites<'a> {
    label: String,
    pub(crate) writers: Writers,
    servers: Vec<&'a ServerProcess>,
    /// Writes per second in each turn.
    rates: Vec<f64>,
    /// CPU time per write in each turn, in microseconds.
    cpu_micros: Vec<f64>,
    latencies: Vec<Duration>,
    /// Whether a turn ends only when the servers are idle.
    waits_until_idle: bool,
}

impl<'a> MeasuredWrites<'a> {
    /// Writes whose CPU time is that of these servers.
    pub(crate) fn new(label: &str, writers: Writers, servers: Vec<&'a ServerProcess>) -> Self {
        let label = label.to_owned();
        Self {
            label,
            writers,
            servers,
            rates: Vec::new(),
            cpu_micros: Vec::new(),
            latencies: Vec::new(),
            waits_until_idle: false,
        }
    }

    /// Adds the work that follows a turn, such as compactions and snapshots, to its CPU time. Otherwise that work would
    /// slow down the turn of the other system.
    pub(crate) fn with_background_work(mut self) -> Self {
        self.waits_until_idle = true;
        self
    }

    /// Waits until the servers have done their background work, or for a limited time.
    pub(crate) async fn wait_until_idle(&self) -> anyhow::Result<()> {
        for _ in 0..MAX_IDLE_WINDOWS {
            let before = self.precise_cpu_time()?;
            tokio::time::sleep(IDLE_WINDOW).await;
            if self.precise_cpu_time()?.saturating_sub(before) < IDLE_WINDOW / 5 {
                break;
            }
        }
        Ok(())
    }

    pub(crate) async fn run_turn(&mut self, turn: usize, duration: Duration) -> anyhow::Result<()> {
        self.writers.run = turn;
        let cpu_before = self.cpu_time()?;
        let samples = self.writers.write_for(duration).await?;
        if self.waits_until_idle {
            self.wait_until_idle().await?;
        }
        let cpu_spent = self.cpu_time()?.saturating_sub(cpu_before);
        let successes = samples.iter().filter(|sample| sample.is_success);
        let latencies: Vec<_> = successes.map(|sample| sample.latency).collect();
        let rate = latencies.len() as f64 / duration.as_secs_f64();
        let histogram = LatencyHistogram::new(latencies.iter().copied());
        print_progress(format!(
            "turn {turn}, {}: {rate:.0} writes/s, p50 {:.1} ms, p99 {:.1} ms, {} failed",
            self.label,
            histogram.percentile_ms(50.0),
            histogram.percentile_ms(99.0),
            samples.len() - latencies.len()
        ));
        self.rates.push(rate);
        self.cpu_micros.push(cpu_spent.as_secs_f64() * 1e6 / latencies.len().max(1) as f64);
        self.latencies.extend(latencies);
        Ok(())
    }

    fn cpu_time(&self) -> anyhow::Result<Duration> {
        self.servers.iter().map(|server| server.cpu_time()).sum()
    }

    fn precise_cpu_time(&self) -> anyhow::Result<Duration> {
        self.servers.iter().map(|server| server.precise_cpu_time()).sum()
    }

    /// An empty table for [`add_to`](Self::add_to).
    pub(crate) fn new_table() -> ResultTable {
        ResultTable::new(&["write", "writes/s", "CPU µs per write", "p50 ms", "p99 ms", "p99.9 ms"])
    }

    /// Adds a line with the medians of all turns.
    pub(crate) fn add_to(&self, table: &mut ResultTable) {
        let rate = format_number(median(self.rates.iter().copied()));
        let cpu_micros = format_number(median(self.cpu_micros.iter().copied()));
        let [p50, p99, p999] = LatencyHistogram::new(self.latencies.iter().copied()).table_cells();
        table.add_figures(&self.label, &[rate, cpu_micros, p50, p99, p999]);
    }

    /// The median of the ratios of turns that were beside each other.
    pub(crate) fn rate_beside(&self, other: &Self) -> f64 {
        median(self.rates.iter().zip(&other.rates).map(|(own, other)| own / other))
    }
}

/// Runs this many turns of both. The order alternates, so that a machine that slows down steadily favours neither.
pub(crate) async fn run_alternating<'a>(
    turns: usize,
    one: &mut MeasuredWrites<'a>,
    other: &mut MeasuredWrites<'a>,
) -> anyhow::Result<()> {
    for turn in 1..=turns {
        let order = if turn % 2 == 0 { [&mut *one, &mut *other] } else { [&mut *other, &mut *one] };
        for writes in order {
            writes.run_turn(turn, TURN_DURATION).await?;
        }
    }
    Ok(())
}
