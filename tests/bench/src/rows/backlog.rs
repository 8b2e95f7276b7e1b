//! `backlog`: what a million asynchronous calls that wait cost the nodes, other calls and catalog writes.

use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use http::Uri;
use tokio::time::Instant;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterNode, ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::{
        closed_loop::{self, ClosedLoopClients},
        open_loop::{self, RequestStream},
    },
    methods::durable_writes::{WriteKind, Writers},
    number_format::format_number,
    results::{ResultTable, RowResult},
    server_process::ServerProcess,
    statistics::{LatencyHistogram, median, ratio},
};

/// The size of the waiting calls' bodies.
const BODY_BYTES: usize = 256;
/// Clients that send them.
const CALLERS: usize = 256;
const FILL_DURATION: Duration = Duration::from_secs(5);
/// Other calls per second. They leave most of the core idle, so that their latency is not that of a queue.
const CALL_RATE: f64 = 500.0;
/// Clients that write to the catalog.
const WRITERS: usize = 4;
/// Clients that find the rate of the function without the queue.
const DIRECT_CLIENTS: u32 = 32;
/// How long other calls, and then catalog writes, are measured in each turn.
const TURN_DURATION: Duration = Duration::from_secs(4);
const LATENCY_GOALS: Goals = Goals { threshold: 1.1, target: 1.05 };
/// In MiB.
const MEMORY_GOALS: Goals = Goals { threshold: 1_024.0, target: 512.0 };

/// A cluster, and what others than the waiting calls got from it.
struct MeasuredCluster {
    name: &'static str,
    cluster: OnrushCluster,
    /// The p99 of calls in each turn, in milliseconds.
    calls: Vec<f64>,
    /// The same of catalog writes.
    writes: Vec<f64>,
}

/// Compares a cluster whose calls wait with an empty one, in turns. All six processes are on one core and one disk.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let expected = context.waiting_calls.unwrap_or_else(|| context.pick(100_000, 1_000_000));
    let mut empty = MeasuredCluster::start(context, "without waiting calls").await?;
    let mut full = MeasuredCluster::start(context, "with them").await?;
    let mib_before = full.largest_mib(ServerProcess::resident_bytes)?;
    let waiting = full.add_waiting_calls(expected).await?;
    let mib = full.largest_mib(ServerProcess::resident_bytes)?;
    let turns = context.pick(4, 16);
    for turn in 1..=turns {
        let order = if turn % 2 == 0 { [&mut empty, &mut full] } else { [&mut full, &mut empty] };
        for measured in order {
            measured.run_turn(turn).await?;
        }
    }
    let direct = empty.rate_of_direct_calls().await?;
    let (drained, meanwhile) = full.drain(context, waiting).await?;
    let peak_mib = full.largest_mib(ServerProcess::peak_resident_bytes)?;
    let mut table = ResultTable::new(&["cluster", "p99 of calls, ms", "p99 of catalog writes, ms"]);
    for measured in [&empty, &full] {
        let figures = [&measured.calls, &measured.writes].map(|turns| format_number(median(turns.iter().copied())));
        table.add_figures(measured.name, &figures);
    }
    table.add_figures("while they run", &[format_number(meanwhile), "-".to_owned()]);
    let calls = median_ratio(&full.calls, &empty.calls);
    let writes = median_ratio(&full.writes, &empty.writes);
    empty.cluster.stop().await;
    full.cluster.stop().await;
    Ok(RowResult {
        claims: vec![
            Claim::at_most("p99 of calls beside that without waiting calls", "x", LATENCY_GOALS, calls),
            Claim::at_most("p99 of catalog writes beside that without", "x", LATENCY_GOALS, writes),
            Claim::at_most("peak resident memory of the largest node", "MiB", MEMORY_GOALS, peak_mib),
        ],
        table,
        notes: vec![format!(
            "{waiting} calls of {BODY_BYTES} B grow the largest node from {mib_before:.0} to {mib:.0} MiB. Resumed, \
             {drained:.0} end per second; called directly, {direct:.0}. {turns} turns with {CALL_RATE} other calls \
             per second, then with {WRITERS} writers."
        )],
    })
}

/// The median of the ratios of turns that were beside each other.
fn median_ratio(turns: &[f64], others: &[f64]) -> f64 {
    median(turns.iter().zip(others).map(|(own, other)| own / other))
}

impl MeasuredCluster {
    async fn start(context: &BenchContext, name: &'static str) -> anyhow::Result<Self> {
        let cluster = OnrushCluster::start(context, &ClusterSpec::for_waiting_calls(context, 3)).await?;
        cluster.deploy(context, "hello", "hello", &[]).await?;
        cluster.deploy_paused(context).await?;
        cluster.wait_for_replicas(context, "calls").await?;
        Ok(Self { name, cluster, calls: Vec::new(), writes: Vec::new() })
    }

    /// The memory of the largest node.
    fn largest_mib(&self, read_bytes: fn(&ServerProcess) -> anyhow::Result<u64>) -> anyhow::Result<f64> {
        let sizes = self.cluster.servers().into_iter().map(read_bytes);
        Ok(ratio(sizes.collect::<anyhow::Result<Vec<_>>>()?.into_iter().max().unwrap_or(0), 1 << 20))
    }

    /// Sends at least this many calls. Returns how many were accepted.
    async fn add_waiting_calls(&self, expected: usize) -> anyhow::Result<usize> {
        let members = self.cluster.nodes.iter().map(ClusterNode::gateway).collect();
        let kind = WriteKind::OnrushCall { bytes: BODY_BYTES };
        let mut writers = Writers { kind, members, count: CALLERS, artifact: String::new(), run: 0 };
        let mut waiting = 0;
        while waiting < expected {
            writers.run += 1;
            let samples = writers.write_for(FILL_DURATION).await?;
            let accepted = samples.iter().filter(|sample| sample.is_success).count();
            ensure!(accepted > 0, "no call was accepted for {FILL_DURATION:?} when {waiting} waited");
            waiting += accepted;
            print_progress(format!("{waiting} of {expected} calls wait"));
        }
        Ok(waiting)
    }

    async fn run_turn(&mut self, turn: usize) -> anyhow::Result<()> {
        let calls = self.p99_of_calls(TURN_DURATION).await?;
        let members = self.cluster.nodes.iter().map(ClusterNode::api).collect();
        let kind = WriteKind::OnrushRoute;
        let writers = Writers { kind, members, count: WRITERS, artifact: String::new(), run: turn };
        let samples = writers.write_for(TURN_DURATION).await?;
        ensure!(samples.iter().any(|sample| sample.is_success), "no catalog write has succeeded");
        let writes = LatencyHistogram::new(samples.iter().map(|sample| sample.latency)).percentile_ms(99.0);
        print_progress(format!("turn {turn}, {}: p99 {calls:.2} ms of calls, {writes:.2} ms of writes", self.name));
        self.calls.push(calls);
        self.writes.push(writes);
        Ok(())
    }

    async fn p99_of_calls(&self, duration: Duration) -> anyhow::Result<f64> {
        let urls = self.cluster.nodes.iter().map(|node| format!("{}/function/hello", node.gateway()).parse::<Uri>());
        let stream = RequestStream {
            urls: urls.collect::<Result<_, _>>()?,
            body: Bytes::new(),
            rate: CALL_RATE,
            begin: Duration::ZERO,
            end: duration,
            max_connections: 500,
        };
        let samples = open_loop::run(vec![stream]).await?;
        Ok(open_loop::latencies_with_failures(samples.iter().flatten()).percentile_ms(99.0))
    }

    /// How many synchronous calls of the same guest are answered per second, in a closed loop.
    async fn rate_of_direct_calls(&self) -> anyhow::Result<f64> {
        let url: Uri = format!("{}/function/hello", self.cluster.nodes[0].gateway()).parse()?;
        let clients = ClosedLoopClients { url, count: DIRECT_CLIENTS, ramp_up: Duration::ZERO, end: TURN_DURATION };
        Ok(closed_loop::run(clients).await?.goodput(Duration::ZERO, TURN_DURATION))
    }

    /// Lets the waiting calls run for a while. Returns how many of them ended per second, and the p99 of other calls.
    async fn drain(&self, context: &BenchContext, accepted: usize) -> anyhow::Result<(f64, f64)> {
        let before = self.cluster.count_waiting_calls(context).await?;
        if before < accepted as f64 {
            print_progress(format!("{accepted} calls were accepted, but the leader reports only {before}"));
        }
        let start = Instant::now();
        self.cluster.resume_calls().await?;
        let p99 = self.p99_of_calls(context.pick(TURN_DURATION, TURN_DURATION * 5)).await?;
        let after = self.cluster.count_waiting_calls(context).await?;
        Ok(((before - after) / start.elapsed().as_secs_f64(), p99))
    }
}
