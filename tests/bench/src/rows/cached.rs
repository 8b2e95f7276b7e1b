//! `cached` and `coalesced`: replies from the cache, and replies that calls in flight share, beside nginx's cache.

use anyhow::ensure;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::alternating_rounds::{self, RateMedians, SystemUnderTest},
    peers::nginx::{self, NginxMode},
    plain_server,
    results::RowResult,
};

const CONNECTIONS: usize = 64;
/// With these, a few dozen calls share an execution of 10 ms.
const COALESCED_CONNECTIONS: usize = 512;

/// Compares a cache hit with one of nginx.
pub(crate) async fn run_cached(context: &BenchContext) -> anyhow::Result<RowResult> {
    let filter = "{ use = \"cache\", ttl = \"1h\" }";
    let medians = compare_with_nginx(context, filter, "/shared", CONNECTIONS).await?;
    Ok(RowResult {
        claims: medians.claims("nginx `proxy_cache`", Goals { threshold: 0.7, target: 1.0 }),
        notes: vec![alternating_rounds::describe(context, CONNECTIONS)],
        table: medians.table,
    })
}

/// Compares the CPU time of a shared reply with that of a cache hit of nginx. Rates would show nothing, because the
/// function waits.
pub(crate) async fn run_coalesced(context: &BenchContext) -> anyhow::Result<RowResult> {
    let filter = "{ use = \"coalesce\" }";
    let medians = compare_with_nginx(context, filter, "/shared?sleep=10", COALESCED_CONNECTIONS).await?;
    let cpu_ratio = medians.cpu_micros[1] / medians.cpu_micros[0];
    let goals = Goals { threshold: 0.7, target: 1.0 };
    Ok(RowResult {
        claims: vec![Claim::at_least("CPU per request, nginx's hit beside it", "x", goals, cpu_ratio)],
        table: medians.table,
        notes: vec![
            "The function waits for 10 ms, and nothing is stored.".to_owned(),
            alternating_rounds::describe(context, COALESCED_CONNECTIONS),
        ],
    })
}

async fn compare_with_nginx(
    context: &BenchContext,
    filter: &str,
    path: &str,
    connections: usize,
) -> anyhow::Result<RateMedians> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 1)).await?;
    cluster.deploy_routes(context, &[filter]).await?;
    let dir = tempfile::tempdir()?;
    // On the core of the load generator: the origin gets a single request.
    let (origin, origin_address) = plain_server::start(context, context.cores.load, dir.path()).await?;
    let (nginx, nginx_url) = nginx::start(context, &origin_address, NginxMode::Cache, dir.path()).await?;
    let onrush_url = format!("{}{path}", cluster.nodes[0].gateway());
    let reply = context.http.get(&onrush_url).send().await?;
    ensure!(reply.status().is_success(), "{onrush_url} failed: {}", reply.text().await?);
    let systems = [
        SystemUnderTest::new("onrush, a whole node", cluster.servers(), &onrush_url, connections),
        SystemUnderTest::new("nginx proxy_cache", vec![&nginx], &nginx_url, connections),
    ];
    let medians = alternating_rounds::measure(context, &systems).await?;
    drop(systems);
    nginx.stop().await;
    origin.stop().await;
    cluster.stop().await;
    Ok(medians)
}
