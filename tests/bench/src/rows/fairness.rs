//! `fairness`: two tenants on one node. One floods it, and the other's latencies should stay as they were.

use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use http::Uri;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::{
        open_loop::{self, RequestSample, RequestStream},
        wrk::{self, WrkTarget},
    },
    results::{ResultTable, RowResult},
    statistics::median,
};

/// How long the function computes.
const WORK_MICROS: u64 = 2_000;
/// The load of the quiet tenant, as a fraction of the peak rate.
const QUIET_LOAD: f64 = 0.2;
/// The load of the loud tenant.
const FLOOD_LOAD: f64 = 10.0;
/// The quiet tenant starts this long before the measurement and the flood.
const WARM_UP: Duration = Duration::from_secs(1);
/// The beginning of the flood, when its connections are opened. The table shows it separately.
const FLOOD_START: Duration = Duration::from_secs(1);

/// The two tenants, and the load on their node.
struct TenantLoad {
    quiet_url: Uri,
    loud_url: Uri,
    /// Calls per second.
    peak: f64,
    /// The duration of the measurement in each round, without the warm-up.
    duration: Duration,
}

/// What all rounds measured.
#[derive(Default)]
struct FairnessStats {
    /// The p99 of each round in milliseconds, without the flood and during it.
    p99_alone: Vec<f64>,
    p99_flooded: Vec<f64>,
    /// All calls of the quiet tenant.
    samples_alone: Vec<RequestSample>,
    samples_flooded: Vec<RequestSample>,
    /// Successful calls of the loud tenant.
    loud_successes: usize,
}

/// Measures the quiet tenant without and with the flood, in alternating rounds.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 1)).await?;
    let guest = context.guest("work")?.display().to_string();
    for tenant in ["quiet", "loud"] {
        cluster.run(&["deploy", "work", "--wasm", &guest, "-n", tenant]).await?;
    }
    let gateway = cluster.nodes[0].gateway();
    let url = |tenant: &str| format!("{gateway}/function/work.{tenant}?us={WORK_MICROS}");
    let quiet_url = url("quiet");
    let target = WrkTarget { url: &quiet_url, connections: 16, script: None };
    let peak = wrk::measure_round(context, &target, &cluster.servers()).await?.rate;
    let duration = context.pick(Duration::from_secs(6), Duration::from_secs(15));
    let load = TenantLoad { quiet_url: quiet_url.parse()?, loud_url: url("loud").parse()?, peak, duration };
    let mut stats = FairnessStats::default();
    let rounds = context.pick(2, 3);
    for round in 1..=rounds {
        load.run_round(&mut stats).await?;
        let alone = stats.p99_alone.last().copied().unwrap_or(f64::NAN);
        let flooded = stats.p99_flooded.last().copied().unwrap_or(f64::NAN);
        print_progress(format!("round {round} of {rounds}: p99 alone {alone:.2} ms, with the flood {flooded:.2} ms"));
        // The queue has to be empty before the next round.
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    cluster.stop().await;
    evaluate(&load, &stats, rounds)
}

impl TenantLoad {
    fn quiet_stream(&self) -> RequestStream {
        let urls = vec![self.quiet_url.clone()];
        let end = WARM_UP + self.duration;
        RequestStream {
            urls,
            body: Bytes::new(),
            rate: self.peak * QUIET_LOAD,
            begin: Duration::ZERO,
            end,
            max_connections: 1_000,
        }
    }

    fn loud_stream(&self) -> RequestStream {
        let urls = vec![self.loud_url.clone()];
        let end = WARM_UP + self.duration;
        RequestStream {
            urls,
            body: Bytes::new(),
            rate: self.peak * FLOOD_LOAD,
            begin: WARM_UP,
            end,
            max_connections: 6_000,
        }
    }

    async fn run_round(&self, stats: &mut FairnessStats) -> anyhow::Result<()> {
        let mut alone = open_loop::run(vec![self.quiet_stream()]).await?.remove(0);
        alone.retain(|sample| sample.due >= WARM_UP);
        stats.p99_alone.push(open_loop::latencies_with_failures(&alone).percentile_ms(99.0));
        stats.samples_alone.extend(alone);

        let mut streams = open_loop::run(vec![self.quiet_stream(), self.loud_stream()]).await?;
        let loud = streams.remove(1);
        let mut flooded = streams.remove(0);
        flooded.retain(|sample| sample.due >= WARM_UP);
        stats.p99_flooded.push(open_loop::latencies_with_failures(&flooded).percentile_ms(99.0));
        stats.samples_flooded.extend(flooded);
        stats.loud_successes += loud.iter().filter(|sample| sample.is_success()).count();
        Ok(())
    }
}

fn evaluate(load: &TenantLoad, stats: &FairnessStats, rounds: u32) -> anyhow::Result<RowResult> {
    let TenantLoad { peak, duration, .. } = load;
    let loud_successes = stats.loud_successes;
    let capacity = peak * duration.as_secs_f64() * f64::from(rounds);
    let loud_share = loud_successes as f64 / capacity;
    ensure!(
        loud_share > 0.3,
        "only {loud_successes} calls of the flood succeeded, which is too little to disturb anything"
    );
    let p99_ratio = median(stats.p99_flooded.iter().copied()) / median(stats.p99_alone.iter().copied());
    let failed = stats.samples_flooded.iter().filter(|sample| !sample.is_success()).count();
    let failed_percent = failed as f64 / stats.samples_flooded.len().max(1) as f64 * 100.0;
    Ok(RowResult {
        claims: vec![
            Claim::at_most("p99 beside the flood, of its own", "x", Goals { threshold: 2.0, target: 1.5 }, p99_ratio),
            Claim::at_most(
                "failed calls of the quiet tenant",
                "%",
                Goals { threshold: 1.0, target: 0.0 },
                failed_percent,
            ),
        ],
        table: latency_table(stats),
        notes: vec![format!(
            "Calls of {WORK_MICROS} µs, {peak:.0} per second at the peak. The quiet tenant offers {:.0} % of that; \
             the loud one offers ten times the peak, and gets {:.0} %. {rounds} rounds of {duration:?}.",
            QUIET_LOAD * 100.0,
            loud_share * 100.0
        )],
    })
}

fn latency_table(stats: &FairnessStats) -> ResultTable {
    let is_at_start = |sample: &&RequestSample| sample.due < WARM_UP + FLOOD_START;
    let flooded = &stats.samples_flooded;
    let start = open_loop::success_latencies(flooded.iter().filter(is_at_start));
    let rest = open_loop::success_latencies(flooded.iter().filter(|sample| !is_at_start(sample)));
    let mut table = ResultTable::new(&["the quiet tenant", "p50 ms", "p99 ms", "p99.9 ms"]);
    table.add_figures("alone", &open_loop::success_latencies(&stats.samples_alone).table_cells());
    table.add_figures("beside the flood", &open_loop::success_latencies(flooded).table_cells());
    table.add_figures("of that, its first second", &start.table_cells());
    table.add_figures("of that, the rest", &rest.table_cells());
    table
}
