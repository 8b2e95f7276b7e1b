//! `burst-links`: ten thousand people ask the image service for the same new picture at the same moment and open its
//! signed link, beside nginx with the finished file.

mod image_service; // a client of the example

use std::time::Duration;

use bytes::Bytes;
use http::Uri;

use self::image_service::{ImageService, PROCESS_PATH, open_result};
use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::burst::{self, BurstReply},
    number_format::format_number,
    peers::nginx,
    results::{ResultTable, RowResult},
    server_process::ServerProcess,
    statistics::{LatencyHistogram, median},
};

/// The width of the uploaded picture. Each round asks for a pixel less, so that its result does not exist yet.
const PICTURE_WIDTH: usize = 640;

/// The replies to one burst, and the CPU time of all servers together.
struct MeasuredBurst {
    replies: Vec<BurstReply>,
    cpu_time: Duration,
}

/// What was measured for one kind of burst, one value for each round.
struct Bursts {
    name: &'static str,
    p50_ms: Vec<f64>,
    p99_ms: Vec<f64>,
    cpu_seconds: Vec<f64>,
    /// The lowest share of clients that got the whole file, in percent.
    answered_percent: f64,
    /// The highest number of executions in a round.
    executions: f64,
}

/// The rounds of this row.
struct BurstRounds<'a> {
    context: &'a BenchContext,
    cluster: &'a OnrushCluster,
    service: ImageService<'a>,
    clients: usize,
    new_picture: Bursts,
    link: Bursts,
    peer: Bursts,
    /// Of the last round.
    picture_bytes: usize,
}

/// Four servers on one core: three nodes of Onrush, and nginx.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    // All requests come from one address, which may have three quarters of the connections by default.
    let settings = "[tune.gateway.server]\nmax-connections-per-ip = 16000\n".to_owned();
    let spec = ClusterSpec { settings, ..ClusterSpec::new(context, 3) };
    let cluster = OnrushCluster::start(context, &spec).await?;
    let mut rounds = BurstRounds {
        context,
        cluster: &cluster,
        service: ImageService::deploy(context, &cluster).await?,
        clients: context.pick(3_000, 10_000),
        new_picture: Bursts::new("onrush, a new picture and its link"),
        link: Bursts::new("onrush, the link alone"),
        peer: Bursts::new("nginx, the finished file"),
        picture_bytes: 0,
    };
    for round in 1..=context.pick(2_usize, 3) {
        let (link, picture) = rounds.request_new_picture(round).await?;
        rounds.open_link(round, &link, &picture).await?;
        rounds.request_from_nginx(round, &picture).await?;
    }
    let result = rounds.evaluate();
    cluster.stop().await;
    Ok(result)
}

impl BurstRounds<'_> {
    /// The URL of each client, spread over the gateways.
    fn spread_over_gateways(&self, path: &str) -> anyhow::Result<Vec<Uri>> {
        let urls = self.cluster.nodes.iter().map(|node| format!("{}{path}", node.gateway()).parse::<Uri>());
        let urls = urls.collect::<Result<Vec<_>, _>>()?;
        Ok(urls.iter().cycle().take(self.clients).cloned().collect())
    }

    /// Returns the link of the picture, and its content.
    async fn request_new_picture(&mut self, round: usize) -> anyhow::Result<(String, Bytes)> {
        let request = self.service.thumbnail_request(PICTURE_WIDTH - round);
        let urls = self.spread_over_gateways(PROCESS_PATH)?;
        let before = self.service.count_executions().await?;
        let exchanges = burst::exchange_all(&urls, |connection, url| open_result(connection, url, request.clone()));
        let measured = measure(&self.cluster.servers(), exchanges).await?;
        let executions = self.service.count_executions().await? - before;
        let gateway = self.cluster.nodes[0].gateway();
        let link = self.service.find_link(&gateway, request).await?;
        let picture = self.service.download(&gateway, &link).await?;
        self.new_picture.add(round, &measured, &picture, executions);
        self.picture_bytes = picture.len();
        Ok((link, picture))
    }

    async fn open_link(&mut self, round: usize, link: &str, picture: &[u8]) -> anyhow::Result<()> {
        let urls = self.spread_over_gateways(link)?;
        let before = self.service.count_executions().await?;
        let measured = measure(&self.cluster.servers(), burst::send_all(&urls)).await?;
        let executions = self.service.count_executions().await? - before;
        self.link.add(round, &measured, picture, executions);
        Ok(())
    }

    async fn request_from_nginx(&mut self, round: usize, picture: &[u8]) -> anyhow::Result<()> {
        let file = self.cluster.dir().join("picture.jpg");
        std::fs::write(&file, picture)?;
        let (server, url) = nginx::start_with_file(self.context, &file, self.cluster.dir()).await?;
        let urls = vec![url.parse::<Uri>()?; self.clients];
        let measured = measure(&[&server], burst::send_all(&urls)).await?;
        server.stop().await;
        self.peer.add(round, &measured, picture, 0.0);
        Ok(())
    }

    fn evaluate(&self) -> RowResult {
        let Self { new_picture, link, peer, .. } = self;
        let mut table = ResultTable::new(&["burst", "executions", "answered %", "p50 ms", "p99 ms", "CPU s in all"]);
        for bursts in [new_picture, link, peer] {
            let medians =
                [&bursts.p50_ms, &bursts.p99_ms, &bursts.cpu_seconds].map(|values| median(values.iter().copied()));
            let [p50, p99, cpu] = medians.map(format_number);
            let answered = format_number(bursts.answered_percent);
            table.add_figures(bursts.name, &[bursts.executions.to_string(), answered, p50, p99, cpu]);
        }
        let beside_peer = |own: &[f64], other: &[f64]| median(own.iter().zip(other).map(|(own, other)| own / other));
        let once = Goals { threshold: 1.0, target: 1.0 };
        let all = Goals { threshold: 100.0, target: 100.0 };
        let ratio = Goals { threshold: 3.0, target: 1.5 };
        let claims = vec![
            Claim::at_most("executions", "", once, new_picture.executions),
            Claim::at_least("answered", "%", all, new_picture.answered_percent.min(link.answered_percent)),
            Claim::at_most("p99 of the link beside nginx", "x", ratio, beside_peer(&link.p99_ms, &peer.p99_ms)),
            Claim::at_most(
                "CPU time of the link beside nginx",
                "x",
                ratio,
                beside_peer(&link.cpu_seconds, &peer.cpu_seconds),
            ),
        ];
        RowResult { claims, table, notes: self.notes() }
    }

    fn notes(&self) -> Vec<String> {
        vec![format!(
            "A picture of {} KiB, {} open connections, {} rounds. A new picture takes two requests per client.",
            self.picture_bytes >> 10,
            self.clients,
            self.peer.p50_ms.len()
        )]
    }
}

async fn measure(
    servers: &[&ServerProcess],
    replies: impl Future<Output = anyhow::Result<Vec<BurstReply>>>,
) -> anyhow::Result<MeasuredBurst> {
    let cpu_time = || servers.iter().map(|server| server.cpu_time()).sum::<anyhow::Result<Duration>>();
    let cpu_before = cpu_time()?;
    let replies = replies.await?;
    Ok(MeasuredBurst { replies, cpu_time: cpu_time()?.saturating_sub(cpu_before) })
}

impl Bursts {
    fn new(name: &'static str) -> Self {
        Self {
            name,
            p50_ms: Vec::new(),
            p99_ms: Vec::new(),
            cpu_seconds: Vec::new(),
            answered_percent: 100.0,
            executions: 0.0,
        }
    }

    fn add(&mut self, round: usize, measured: &MeasuredBurst, picture: &[u8], executions: f64) {
        let MeasuredBurst { replies, cpu_time } = measured;
        let cpu_seconds = cpu_time.as_secs_f64();
        let failures: Vec<_> = replies.iter().filter_map(|reply| find_failure(reply, picture)).collect();
        let answered_percent = (replies.len() - failures.len()) as f64 / replies.len() as f64 * 100.0;
        let latencies = LatencyHistogram::new(replies.iter().map(|reply| reply.latency));
        let [p50_ms, p99_ms] = [50.0, 99.0].map(|percentile| latencies.percentile_ms(percentile));
        print_progress(format!(
            "round {round}, {}: {executions} executions, {answered_percent:.1} % answered, p50 {p50_ms:.0} ms, \
             p99 {p99_ms:.0} ms, {cpu_seconds:.2} s of CPU time",
            self.name
        ));
        if let Some(failure) = failures.first() {
            print_progress(format!("one of the failed requests: {failure}"));
        }
        self.p50_ms.push(p50_ms);
        self.p99_ms.push(p99_ms);
        self.cpu_seconds.push(cpu_seconds);
        self.answered_percent = self.answered_percent.min(answered_percent);
        self.executions = self.executions.max(executions);
    }
}

/// Why a client did not get the picture, if it did not.
fn find_failure(reply: &BurstReply, picture: &[u8]) -> Option<String> {
    match &reply.reply {
        Ok(reply) if reply.status.is_success() && reply.body[..] == *picture => None,
        Ok(reply) => Some(format!("{} with {} bytes", reply.status, reply.body.len())),
        Err(error) => Some(error.to_string()),
    }
}
