//! `image`: thumbnails of a photo through a cluster, beside the same component in `wasmtime serve`.

use std::path::Path;

use anyhow::{Context as _, ensure};

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::paired_turns::{self, PairedSystem, TurnCosts, TurnWorkload},
    peers::wasmtime,
    results::RowResult,
    server_process::ServerProcess,
};

const QUERY: &str = "?w=160&h=160&fit=cover";
/// The most calls until a node has optimized the function's code.
const MAX_WARM_UP_CALLS: usize = 10_000;

/// Calls each of the three gateways in turn. With equal load on all nodes, calls run where they arrive.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 3)).await?;
    cluster.deploy(context, "image", "image", &[]).await?;
    // Shows the cost without forwarding, and without three processes on one core.
    let single_node = OnrushCluster::start(context, &ClusterSpec::new(context, 1)).await?;
    single_node.deploy(context, "image", "image", &[]).await?;
    let logs = tempfile::tempdir()?;
    // As many processes as Onrush has, because processes on one core compete for its caches.
    let wasmtimes = start_wasmtimes(context, &[], logs.path()).await?;
    // Onrush limits the time of every call, which costs a check in each loop of the guest. `wasmtime serve` has no
    // limit by default.
    let wasmtimes_with_timeout = start_wasmtimes(context, &["-W", "timeout=30s"], logs.path()).await?;
    let systems = [
        onrush_system("onrush, three nodes", &cluster),
        wasmtime_system("three wasmtime serve", &wasmtimes),
        wasmtime_system("three wasmtime serve -W timeout=30s", &wasmtimes_with_timeout),
        onrush_system("onrush, one node", &single_node),
        wasmtime_system("wasmtime serve", &wasmtimes[..1]),
    ];
    let workload = workload(context)?;
    for cluster in [&cluster, &single_node] {
        warm_up(context, cluster, &workload).await?;
    }
    let costs = paired_turns::measure(context, &workload, &systems).await?;
    let result = evaluate(&costs, &systems);
    drop(systems);
    for (server, _) in wasmtimes.into_iter().chain(wasmtimes_with_timeout) {
        server.stop().await;
    }
    cluster.stop().await;
    single_node.stop().await;
    Ok(result)
}

/// Calls each node until it has compiled the function a second time, with optimizations. Nodes do this for functions
/// that compute much.
async fn warm_up(context: &BenchContext, cluster: &OnrushCluster, workload: &TurnWorkload) -> anyhow::Result<()> {
    for node in &cluster.nodes {
        let compiled_code = cluster.dir().join(&node.name).join("compiled");
        let url = format!("{}/function/image{QUERY}", node.gateway());
        let mut calls = 0;
        while count_compiled(&compiled_code)? < 2 {
            ensure!(calls < MAX_WARM_UP_CALLS, "{} has no optimized code after {calls} calls", node.name);
            calls += 1;
            let call = context.http.post(&url).header("content-type", workload.content_type);
            call.body(workload.body.clone()).send().await?.bytes().await?;
        }
    }
    Ok(())
}

fn count_compiled(folder: &Path) -> anyhow::Result<usize> {
    let files = std::fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
    Ok(files.iter().filter(|file| file.path().extension().is_some_and(|extension| extension == "cwasm")).count())
}

/// Starts three servers. Returns each with the URL for a thumbnail.
async fn start_wasmtimes(
    context: &BenchContext,
    flags: &[&str],
    logs: &Path,
) -> anyhow::Result<Vec<(ServerProcess, String)>> {
    let mut servers = Vec::new();
    for _ in 0..3 {
        let (server, url) = wasmtime::start(context, "image", flags, logs).await?;
        servers.push((server, format!("{}/{QUERY}", url.trim_end_matches('/'))));
    }
    Ok(servers)
}

fn wasmtime_system<'a>(label: &'a str, servers: &'a [(ServerProcess, String)]) -> PairedSystem<'a> {
    let (servers, urls) = servers.iter().map(|(server, url)| (server, url.clone())).unzip();
    PairedSystem { label, servers, urls }
}

fn onrush_system<'a>(label: &'a str, cluster: &'a OnrushCluster) -> PairedSystem<'a> {
    let urls = cluster.nodes.iter().map(|node| format!("{}/function/image{QUERY}", node.gateway())).collect();
    PairedSystem { label, servers: cluster.servers(), urls }
}

fn workload(context: &BenchContext) -> anyhow::Result<TurnWorkload> {
    let photo = context.paths.root.join("examples/image/sample.jpg");
    let body = std::fs::read(&photo).with_context(|| format!("cannot read {}", photo.display()))?.into();
    Ok(TurnWorkload { body, content_type: "image/jpeg", clients: 9, calls_per_client: 3 })
}

fn evaluate(costs: &TurnCosts, systems: &[PairedSystem<'_>]) -> RowResult {
    let name = "more processor time per thumbnail than as many `wasmtime serve`";
    let goals = Goals { threshold: 5.0, target: 0.0 };
    RowResult {
        claims: vec![Claim::at_most(name, "%", goals, costs.overhead_percent(0, 1))],
        notes: vec![
            "The photo of `examples/image` becomes 160 x 160, nine at once, in turns of 27 calls. Onrush always has \
             a time limit."
                .to_owned(),
        ],
        table: costs.table(systems, 1),
    }
}
