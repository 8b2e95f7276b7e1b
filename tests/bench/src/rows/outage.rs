//! `outage`: `kill -9` of the leader. How long no write succeeds, beside etcd, and how many calls fail meanwhile.

use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use http::Uri;
use onrush_tests::logged_process::send_signal;
use rustix::process::Signal;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::open_loop::{self, RequestStream},
    methods::durable_writes::{self, WriteKind, Writers},
    peers::etcd::EtcdCluster,
    results::{ResultTable, RowResult},
    statistics::LatencyHistogram,
};

/// When the leader is killed, from the start of a round.
const KILL_AFTER: Duration = Duration::from_secs(1);
const ROUND_DURATION: Duration = Duration::from_secs(8);
const WRITERS: usize = 8;
/// Calls per second.
const CALL_RATE: f64 = 200.0;

/// What the kills caused.
#[derive(Default)]
struct OutageStats {
    outages: Vec<Duration>,
    calls: usize,
    failed_calls: usize,
}

/// Kills the leader of both systems several times. The killed node is restarted after each round.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let onrush = measure_onrush(context, context.pick(4, 20)).await?;
    let etcd = measure_etcd(context, context.pick(3, 10)).await?;
    let mut table = ResultTable::new(&["writes to", "kills", "outage p50 ms", "p99 ms", "worst ms"]);
    for (label, stats) in [("onrush", &onrush), ("etcd", &etcd)] {
        let outages = LatencyHistogram::new(stats.outages.iter().copied());
        let [p50, p99, max] = [50.0, 99.0, 100.0].map(|percentile| format!("{:.0}", outages.percentile_ms(percentile)));
        table.add_figures(label, &[stats.outages.len().to_string(), p50, p99, max]);
    }
    let OutageStats { outages, calls, failed_calls } = onrush;
    let p99_seconds = LatencyHistogram::new(outages).percentile_ms(99.0) / 1e3;
    let failed_percent = failed_calls as f64 / calls.max(1) as f64 * 100.0;
    Ok(RowResult {
        claims: vec![
            Claim::at_most("write outage, p99", "s", Goals { threshold: 5.0, target: 2.0 }, p99_seconds),
            Claim::at_most("failed calls meanwhile", "%", Goals { threshold: 1.0, target: 0.0 }, failed_percent),
        ],
        table,
        notes: vec![format!(
            "The longest gap between the writes of eight clients; etcd has its defaults. Of {CALL_RATE} idempotent \
             calls per second at the other gateways, {failed_calls} of {calls} failed."
        )],
    })
}

async fn measure_onrush(context: &BenchContext, kills: usize) -> anyhow::Result<OutageStats> {
    let mut cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 3)).await?;
    cluster.deploy(context, "hello", "hello", &["--idempotent"]).await?;
    let hello = std::fs::read(context.guest("hello")?)?;
    let mut artifact = String::new();
    for node in &cluster.nodes {
        artifact = node.upload_artifact(context, hello.clone()).await?;
    }
    let mut stats = OutageStats::default();
    for kill in 1..=kills {
        let leader = cluster.find_leader(context, 0).await?;
        let followers: Vec<_> = (0..cluster.nodes.len()).filter(|index| *index != leader).collect();
        let members = followers.iter().map(|index| cluster.nodes[*index].api()).collect();
        let kind = WriteKind::OnrushRoute;
        let writers = Writers { kind, members, count: WRITERS, artifact: artifact.clone(), run: kill };
        let writers = writers.with_supported_kind().await?;
        let urls = followers.iter().map(|index| format!("{}/function/hello", cluster.nodes[*index].gateway()));
        let urls = urls.map(|url| url.parse::<Uri>()).collect::<Result<Vec<_>, _>>()?;
        let begin = Duration::ZERO;
        let stream = RequestStream {
            urls,
            body: Bytes::new(),
            rate: CALL_RATE,
            begin,
            end: ROUND_DURATION,
            max_connections: 500,
        };
        let pid = cluster.nodes[leader].process()?.pid();
        let (writes, calls, ()) =
            tokio::try_join!(writers.write_for(ROUND_DURATION), open_loop::run(vec![stream]), kill_later(pid))?;
        let calls = &calls[0];
        let outage = durable_writes::longest_outage(&writes, ROUND_DURATION);
        let failed_calls = calls.iter().filter(|call| !call.is_success()).count();
        print_progress(format!(
            "kill {kill} of {kills}: {} ms without a write, {failed_calls} of {} calls failed",
            outage.as_millis(),
            calls.len()
        ));
        stats.outages.push(outage);
        stats.calls += calls.len();
        stats.failed_calls += failed_calls;
        // Collects the exit status of the killed process.
        cluster.nodes[leader].server.take().context("the leader is stopped")?.kill().await?;
        cluster.restart(leader).await?;
        cluster.wait_until_all_ready(context).await?;
    }
    cluster.stop().await;
    Ok(stats)
}

async fn measure_etcd(context: &BenchContext, kills: usize) -> anyhow::Result<OutageStats> {
    let mut etcd = EtcdCluster::start(context).await?;
    let mut stats = OutageStats::default();
    for kill in 1..=kills {
        let leader = etcd.find_leader(context).await?;
        let followers = etcd.members.iter().enumerate().filter(|(index, _)| *index != leader);
        let members = followers.map(|(_, member)| member.client_url.clone()).collect();
        let kind = WriteKind::EtcdKey;
        let writers = Writers { kind, members, count: WRITERS, artifact: String::new(), run: kill };
        let pid = etcd.members[leader].process()?.pid();
        let (writes, ()) = tokio::try_join!(writers.write_for(ROUND_DURATION), kill_later(pid))?;
        let outage = durable_writes::longest_outage(&writes, ROUND_DURATION);
        print_progress(format!("etcd, kill {kill} of {kills}: {} ms without a write", outage.as_millis()));
        stats.outages.push(outage);
        etcd.members[leader].server.take().context("the leader is stopped")?.kill().await?;
        etcd.restart(context, leader).await?;
    }
    etcd.stop().await;
    Ok(stats)
}

async fn kill_later(pid: u32) -> anyhow::Result<()> {
    tokio::time::sleep(KILL_AFTER).await;
    send_signal(pid, Signal::KILL)
}
