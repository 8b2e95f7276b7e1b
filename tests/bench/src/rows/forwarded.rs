//! `forwarded`: what a call costs more if another node runs it, beside the same for nginx and its origin.

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::alternating_rounds::{self, SystemUnderTest},
    peers::nginx::{self, NginxMode},
    plain_server,
    results::RowResult,
};

const CONNECTIONS: usize = 64;

/// Compares local with forwarded calls, and an origin with the same origin behind nginx. All processes are on one
/// core, so their CPU times can be added up. Instances are reused, because new ones would add more noise than a hop
/// costs.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let local = OnrushCluster::start(context, &ClusterSpec::new(context, 1)).await?;
    local.deploy(context, "hello", "hello", &["--reuse", "1000"]).await?;
    let spec = ClusterSpec { roles: vec!["worker,control", "gateway"], ..ClusterSpec::new(context, 2) };
    let forwarding = OnrushCluster::start(context, &spec).await?;
    let guest = context.guest("hello")?.display().to_string();
    forwarding.run(&["deploy", "hello", "--wasm", &guest, "--reuse", "1000"]).await?;
    let dir = tempfile::tempdir()?;
    let (origin, origin_address) = plain_server::start(context, context.cores.server, dir.path()).await?;
    let (nginx, nginx_url) = nginx::start(context, &origin_address, NginxMode::Proxy, dir.path()).await?;

    let origin_url = format!("http://{origin_address}/");
    let local_url = format!("{}/function/hello", local.nodes[0].gateway());
    let forwarding_url = format!("{}/function/hello", forwarding.nodes[1].gateway());
    let systems = [
        SystemUnderTest::new("onrush, one node", local.servers(), &local_url, CONNECTIONS),
        SystemUnderTest::new("onrush, a gateway and a worker", forwarding.servers(), &forwarding_url, CONNECTIONS),
        SystemUnderTest::new("a plain origin", vec![&origin], &origin_url, CONNECTIONS),
        SystemUnderTest::new("nginx before it", vec![&nginx, &origin], &nginx_url, CONNECTIONS),
    ];
    let medians = alternating_rounds::measure(context, &systems).await?;
    drop(systems);
    nginx.stop().await;
    origin.stop().await;
    local.stop().await;
    forwarding.stop().await;
    let onrush_hop = medians.cpu_micros[1] - medians.cpu_micros[0];
    let nginx_hop = medians.cpu_micros[3] - medians.cpu_micros[2];
    let goals = Goals { threshold: 3.0, target: 1.5 };
    Ok(RowResult {
        claims: vec![Claim::at_most("extra CPU of a hop beside nginx's", "x", goals, onrush_hop / nginx_hop)],
        table: medians.table,
        notes: vec![
            format!("A hop costs Onrush {onrush_hop:.1} µs, and nginx {nginx_hop:.1} µs. Instances are reused."),
            alternating_rounds::describe(context, CONNECTIONS),
        ],
    })
}
