//! `warm`: what the platform adds to the latency of a warm call, at 70 % load, in an open loop.

use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use http::Uri;
use tokio::time::Instant;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::{
        open_loop::{self, RequestSample, RequestStream},
        wrk::{self, WrkTarget},
    },
    machine::{least_disturbed_half, steal_ticks},
    number_format::format_number,
    peers::wasmtime,
    plain_server,
    results::{ResultTable, RowResult},
    server_process::ServerProcess,
    statistics::{median, ratio},
};

/// Connections for the measurement of the capacity.
const CONNECTIONS: usize = 64;
/// How long the function computes. With less, the generator could not send requests on time. With more, the share of
/// the platform would be lost in the noise.
const WORK_MICROS: u64 = 100;
/// Short enough that most turns are not disturbed by a pause of the machine.
const TURN_DURATION: Duration = Duration::from_secs(1);
/// The first turns do not count. In them, each server's rate is adjusted to its load.
const ADJUSTMENT_TURNS: usize = 4;
/// The fraction of the time for which the server's core is busy.
const LOAD: f64 = 0.7;

const TABLE_HEAD: [&str; 9] = [
    "server",
    "offered/s",
    "core busy, %",
    "own ms",
    "p50 ms",
    "p99 ms",
    "p99 of all turns",
    "p99.9 ms",
    "sent late, p99 ms",
];

/// Measures the same function on the platform, in `wasmtime serve`, and in a plain web server. At this load, calls
/// wait for each other on any server, and the client takes time, too. The plain server shows how much that is.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 1)).await?;
    cluster.deploy(context, "work", "work", &[]).await?;
    let (wasmtime, wasmtime_url) = wasmtime::start(context, "work", &[], cluster.dir()).await?;
    let (plain, plain_address) = plain_server::start(context, context.cores.server, cluster.dir()).await?;
    let onrush_url = format!("{}/function/work", cluster.nodes[0].gateway());
    let plain_url = format!("http://{plain_address}/");
    let mut servers = [
        LoadedServer::new(context, "onrush, a whole node", &onrush_url, cluster.nodes[0].process()?).await?,
        LoadedServer::new(context, "wasmtime serve", &wasmtime_url, &wasmtime).await?,
        LoadedServer::new(context, "a plain server", &plain_url, &plain).await?,
    ];
    let turns = context.pick(8, 40);
    for turn in 0..ADJUSTMENT_TURNS + turns {
        for server in &mut servers {
            let result = server.run_turn().await?;
            if turn >= ADJUSTMENT_TURNS {
                server.turns.push(result);
            }
        }
    }
    let result = evaluate(&servers, turns)?;
    drop(servers);
    plain.stop().await;
    wasmtime.stop().await;
    cluster.stop().await;
    Ok(result)
}

fn evaluate(servers: &[LoadedServer<'_>; 3], turns: usize) -> anyhow::Result<RowResult> {
    let mut table = ResultTable::new(&TABLE_HEAD);
    for server in servers {
        server.add_to(&mut table)?;
    }
    let [onrush, wasmtime, plain] = servers;
    // The lower of the two, because a longer call can also cost the server itself more.
    let function_ms = onrush.function_ms.min(wasmtime.function_ms);
    let added = |percentile| onrush.typical_ms(percentile) - function_ms;
    let [more_p50, more_p99] =
        [50.0, 99.0].map(|percentile| format_number(onrush.typical_ms(percentile) - plain.typical_ms(percentile)));
    Ok(RowResult {
        claims: vec![
            Claim::at_most("added, p50", "ms", Goals { threshold: 0.3, target: 0.1 }, added(50.0)),
            Claim::at_most("added, p99", "ms", Goals { threshold: 2.0, target: 1.0 }, added(99.0)),
        ],
        table,
        notes: vec![format!(
            "Latency beyond the function's own {} ms, including client, network and queueing. Beside a plain web \
             server that computes the same, it is {more_p50} and {more_p99} ms. Of {turns} turns of \
             {TURN_DURATION:?}, the half with the least steal time counts.",
            format_number(function_ms)
        )],
    })
}

/// A server that is kept at its load.
struct LoadedServer<'a> {
    label: &'static str,
    url: String,
    process: &'a ServerProcess,
    /// Calls per second, for the next turn.
    rate: f64,
    /// The CPU time of the function itself, in milliseconds.
    function_ms: f64,
    turns: Vec<TurnResult>,
}

struct TurnResult {
    samples: Vec<RequestSample>,
    rate: f64,
    /// The fraction of the time for which the core was busy.
    busy: f64,
    steal_ticks: u64,
}

impl<'a> LoadedServer<'a> {
    /// Measures the capacity of a server, with and without computation.
    async fn new(
        context: &BenchContext,
        label: &'static str,
        url: &str,
        process: &'a ServerProcess,
    ) -> anyhow::Result<Self> {
        let work_url = format!("{url}?us={WORK_MICROS}");
        let target = |url| WrkTarget { url, connections: CONNECTIONS, script: None };
        let without_work = wrk::measure_round(context, &target(url), &[process]).await?;
        let with_work = wrk::measure_round(context, &target(&work_url), &[process]).await?;
        let function_ms = (with_work.cpu_micros - without_work.cpu_micros).max(0.0) / 1e3;
        print_progress(format!(
            "{label}: {:.0} calls/s at most, {function_ms:.3} ms of each in the function",
            with_work.rate
        ));
        Ok(Self { label, url: work_url, process, rate: with_work.rate * LOAD, function_ms, turns: Vec::new() })
    }

    /// Runs a turn, and adjusts the rate for the next one.
    async fn run_turn(&mut self) -> anyhow::Result<TurnResult> {
        let rate = self.rate;
        let cpu_before = self.process.precise_cpu_time()?;
        let steal_before = steal_ticks()?;
        let start = Instant::now();
        let samples = call_at_rate(&self.url, rate).await?;
        let cpu_spent = self.process.precise_cpu_time()?.saturating_sub(cpu_before);
        let busy = cpu_spent.as_secs_f64() / start.elapsed().as_secs_f64();
        self.rate = rate * (LOAD / busy.max(0.01)).clamp(0.8, 1.25);
        Ok(TurnResult { samples, rate, busy, steal_ticks: steal_ticks()?.saturating_sub(steal_before) })
    }

    /// The median of a percentile over the least disturbed turns, in milliseconds.
    fn typical_ms(&self, percentile: f64) -> f64 {
        let turns = least_disturbed_half(&self.turns, |turn| turn.steal_ticks);
        median(turns.iter().map(|turn| open_loop::latencies_with_failures(&turn.samples).percentile_ms(percentile)))
    }

    fn add_to(&self, table: &mut ResultTable) -> anyhow::Result<()> {
        let samples: Vec<_> = self.turns.iter().flat_map(|turn| turn.samples.iter().copied()).collect();
        let successes = samples.iter().filter(|sample| sample.is_success()).count();
        let calls = samples.len();
        ensure!(
            ratio(successes as u64, calls as u64) > 0.99,
            "{}: only {successes} of {calls} calls succeeded at 70 % load",
            self.label
        );
        let p99_of_turn = |turn: &TurnResult| open_loop::latencies_with_failures(&turn.samples).percentile_ms(99.0);
        let figures = [
            median(self.turns.iter().map(|turn| turn.rate)),
            median(self.turns.iter().map(|turn| turn.busy * 100.0)),
            self.function_ms,
            self.typical_ms(50.0),
            self.typical_ms(99.0),
            median(self.turns.iter().map(p99_of_turn)),
            open_loop::latencies_with_failures(&samples).percentile_ms(99.9),
            open_loop::send_delays(&samples).percentile_ms(99.0),
        ];
        table.add_figures(self.label, &figures.map(format_number));
        Ok(())
    }
}

/// Calls a URL for one turn. The first half second is a warm-up and does not count.
async fn call_at_rate(url: &str, rate: f64) -> anyhow::Result<Vec<RequestSample>> {
    const WARM_UP: Duration = Duration::from_millis(500);
    let urls = vec![url.parse::<Uri>()?];
    let end = TURN_DURATION + WARM_UP;
    let stream = RequestStream { urls, body: Bytes::new(), rate, begin: Duration::ZERO, end, max_connections: 1_024 };
    let mut samples = open_loop::run(vec![stream]).await?.remove(0);
    samples.retain(|sample| sample.due >= WARM_UP);
    Ok(samples)
}
