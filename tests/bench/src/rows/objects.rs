//! `objects`: uploads and downloads on three nodes, beside SeaweedFS.

use std::time::Duration;

use anyhow::ensure;
use bytes::Bytes;
use http::{Method, Uri};
use tokio::{task::JoinSet, time::Instant};

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::http_connection::{HttpConnection, build_request},
    number_format::format_number,
    peers::seaweedfs::SeaweedCluster,
    results::{ResultTable, RowResult},
    server_process::ServerProcess,
    statistics::median,
};

const CLIENTS: usize = 8;
const GOALS: Goals = Goals { threshold: 1.0, target: 1.5 };

/// The transfers of one turn. Their number is limited, because uploads fill the disk.
struct TurnWorkload {
    label: &'static str,
    bytes: usize,
    /// Objects that each client uploads.
    uploads: usize,
    /// How often each client downloads each of them.
    downloads: usize,
}

const WORKLOADS: [TurnWorkload; 2] = [
    TurnWorkload { label: "100 KiB", bytes: 100 << 10, uploads: 40, downloads: 10 },
    TurnWorkload { label: "10 MiB", bytes: 10 << 20, uploads: 1, downloads: 8 },
];

/// A system, and what was measured for one size of objects.
pub(crate) struct MeasuredStore<'a> {
    name: &'static str,
    servers: Vec<&'a ServerProcess>,
    /// The URLs of the members, with the path of all objects. Clients are spread over them.
    members: Vec<String>,
    /// Added to the URLs of uploads.
    upload_query: &'static str,
    uploads: Transfers,
    downloads: Transfers,
}

/// One value for each turn.
#[derive(Default)]
struct Transfers {
    /// MiB per second.
    rates: Vec<f64>,
    /// CPU time per MiB, in milliseconds.
    cpu_millis: Vec<f64>,
}

/// All servers of both systems are on one core and one disk.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 3)).await?;
    let onrush = MeasuredStore::of_cluster(context, "onrush", &cluster).await?;
    let seaweedfs = SeaweedCluster::start(context).await?;
    let peer_urls = vec![format!("{}/bench", seaweedfs.url)];
    let peer = MeasuredStore::new("SeaweedFS", seaweedfs.servers.iter().collect(), peer_urls, "?fsync=true");
    let result = compare(onrush, peer, context.pick(3, 8), GOALS).await?;
    seaweedfs.stop().await;
    cluster.stop().await;
    Ok(result)
}

/// Lets two systems take turns on each workload.
pub(crate) async fn compare<'a>(
    mut own: MeasuredStore<'a>,
    mut other: MeasuredStore<'a>,
    turns: usize,
    goals: Goals,
) -> anyhow::Result<RowResult> {
    let head = ["transfer", "MiB/s", "CPU ms per MiB"];
    let mut result = RowResult { claims: Vec::new(), table: ResultTable::new(&head), notes: notes(turns) };
    for workload in &WORKLOADS {
        for turn in 0..=turns {
            let order = if turn % 2 == 0 { [&mut own, &mut other] } else { [&mut other, &mut own] };
            for store in order {
                store.run_turn(workload, turn).await?;
            }
        }
        add_to(&mut result, workload.label, &own, &other, goals);
    }
    Ok(result)
}

impl<'a> MeasuredStore<'a> {
    /// Forms the cluster's group of objects.
    pub(crate) async fn of_cluster(
        context: &BenchContext,
        name: &'static str,
        cluster: &'a OnrushCluster,
    ) -> anyhow::Result<Self> {
        let image = context.paths.root.join("examples/image/sample.jpg").display().to_string();
        cluster.put_object("first.jpg", &image).await?;
        cluster.wait_for_replicas(context, "objects").await?;
        let urls = cluster.nodes.iter().map(|node| format!("{}/v1/objects/bench", node.api())).collect();
        Ok(Self::new(name, cluster.servers(), urls, ""))
    }

    /// Runs a turn of each workload.
    pub(crate) async fn transfer_each_size(&mut self) -> anyhow::Result<()> {
        for workload in &WORKLOADS {
            self.run_turn(workload, 0).await?;
        }
        Ok(())
    }

    fn new(
        name: &'static str,
        servers: Vec<&'a ServerProcess>,
        members: Vec<String>,
        upload_query: &'static str,
    ) -> Self {
        let [uploads, downloads] = [Transfers::default(), Transfers::default()];
        Self { name, servers, members, upload_query, uploads, downloads }
    }

    /// Uploads new objects, and downloads them. Turn 0 is a warm-up, and clears the figures of the previous workload.
    async fn run_turn(&mut self, workload: &TurnWorkload, turn: usize) -> anyhow::Result<()> {
        let uploads = self.transfer(workload, turn, Method::PUT, 1).await?;
        let downloads = self.transfer(workload, turn, Method::GET, workload.downloads).await?;
        if turn == 0 {
            self.uploads = Transfers::default();
            self.downloads = Transfers::default();
            return Ok(());
        }
        let Self { name, .. } = self;
        let TurnWorkload { label, .. } = workload;
        print_progress(format!(
            "turn {turn}, {name}, {label}: {:.0} MiB/s up, {:.0} MiB/s down",
            uploads.0, downloads.0
        ));
        self.uploads.add(uploads);
        self.downloads.add(downloads);
        Ok(())
    }

    /// Transfers each object of a turn `times` times. Returns the rate and the CPU time, as in [`Transfers`].
    async fn transfer(
        &self,
        workload: &TurnWorkload,
        turn: usize,
        method: Method,
        times: usize,
    ) -> anyhow::Result<(f64, f64)> {
        let query = if method == Method::PUT { self.upload_query } else { "" };
        let cpu_before = self.cpu_time()?;
        let start = Instant::now();
        let mut clients = JoinSet::new();
        for client in 0..CLIENTS {
            let member = &self.members[client % self.members.len()];
            let url = |number| format!("{member}/{}/{turn}/{client}/{number}{query}", workload.bytes).parse::<Uri>();
            let urls = (0..workload.uploads).map(url).collect::<Result<Vec<_>, _>>()?;
            clients.spawn(transfer_all(method.clone(), urls, times, workload.bytes));
        }
        while let Some(ended) = clients.join_next().await {
            ended??;
        }
        let elapsed = start.elapsed();
        let cpu_spent = self.cpu_time()?.saturating_sub(cpu_before);
        let mebibytes = (CLIENTS * workload.uploads * times * workload.bytes) as f64 / f64::from(1 << 20);
        Ok((mebibytes / elapsed.as_secs_f64(), cpu_spent.as_secs_f64() * 1e3 / mebibytes))
    }

    fn cpu_time(&self) -> anyhow::Result<Duration> {
        self.servers.iter().map(|server| server.cpu_time()).sum()
    }
}

/// Uploads or downloads one object after the other, and repeats that.
async fn transfer_all(method: Method, urls: Vec<Uri>, times: usize, bytes: usize) -> anyhow::Result<()> {
    let Some(first) = urls.first() else { return Ok(()) };
    let mut connection = HttpConnection::open(first).await?;
    for url in urls.iter().cycle().take(urls.len() * times) {
        let body = if method == Method::PUT { new_content(bytes) } else { Bytes::new() };
        let reply = connection.send(build_request(method.clone(), url, body)?).await?;
        ensure!(reply.status.is_success(), "{method} {url}: {}", reply.status);
        ensure!(method == Method::PUT || reply.body.len() == bytes, "{url} has {} bytes", reply.body.len());
    }
    Ok(())
}

/// Content that no other object has, since Onrush stores equal content once, and that cannot be compressed.
fn new_content(bytes: usize) -> Bytes {
    let mut content = vec![0; bytes];
    rand::fill(&mut content[..]);
    content.into()
}

impl Transfers {
    fn add(&mut self, (rate, cpu_millis): (f64, f64)) {
        self.rates.push(rate);
        self.cpu_millis.push(cpu_millis);
    }
}

/// Adds the figures for one size of objects.
fn add_to(result: &mut RowResult, label: &str, onrush: &MeasuredStore<'_>, peer: &MeasuredStore<'_>, goals: Goals) {
    let uploads = ("upload", &onrush.uploads, &peer.uploads);
    let downloads = ("download", &onrush.downloads, &peer.downloads);
    for (what, own, other) in [uploads, downloads] {
        for (name, transfers) in [(onrush.name, own), (peer.name, other)] {
            let figures = [&transfers.rates, &transfers.cpu_millis];
            let figures = figures.map(|values| format_number(median(values.iter().copied())));
            result.table.add_figures(&format!("{name}, {what} of {label}"), &figures);
        }
        let ratio = median(own.rates.iter().zip(&other.rates).map(|(own, other)| own / other));
        result.claims.push(Claim::at_least(&format!("{what} of {label} beside {}", peer.name), "x", goals, ratio));
    }
}

fn notes(turns: usize) -> Vec<String> {
    vec![format!(
        "{CLIENTS} clients, {turns} turns; downloads come from the page cache. SeaweedFS has a filer, three copies \
         and `fsync=true`."
    )]
}
