//! `private`: what certificates, tokens and sealed gossip cost, beside the same cluster with `--insecure`.

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    load::wrk::WrkTarget,
    methods::alternating_rounds::{self, SystemUnderTest},
    results::RowResult,
};

const CONNECTIONS: usize = 64;

/// Each cluster has two nodes: one runs the calls that it gets, the other forwards them. Instances are reused, because
/// new ones would add more noise than the difference.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let spec = ClusterSpec { roles: vec!["", "gateway"], ..ClusterSpec::new(context, 2) };
    let insecure = OnrushCluster::start(context, &spec).await?;
    let private = OnrushCluster::start(context, &ClusterSpec { private: true, ..spec }).await?;
    for cluster in [&insecure, &private] {
        cluster.deploy(context, "hello", "hello", &["--reuse", "1000"]).await?;
    }
    // Both clusters get requests with the token, so that they differ only in what they do with it.
    let authorization = format!("wrk.headers[\"Authorization\"] = \"Bearer {}\"\n", private.admin_token()?);
    let keep_alive = private.dir().join("keep-alive.lua");
    std::fs::write(&keep_alive, &authorization)?;
    let keep_alive = keep_alive.display().to_string();
    let reconnect = private.dir().join("reconnect.lua");
    std::fs::write(&reconnect, format!("{authorization}wrk.headers[\"Connection\"] = \"close\"\n"))?;
    let reconnect = reconnect.display().to_string();
    let url = |scheme, cluster: &OnrushCluster, node: usize| {
        format!("{scheme}://{}/function/hello", cluster.nodes[node].gateway_address())
    };
    let insecure_local = url("http", &insecure, 0);
    let private_local = url("https", &private, 0);
    let insecure_forwarded = url("http", &insecure, 1);
    let private_forwarded = url("https", &private, 1);
    let systems = [
        system("insecure, run where it came in", &insecure, &insecure_local, &keep_alive),
        system("private, run where it came in", &private, &private_local, &keep_alive),
        system("insecure, forwarded", &insecure, &insecure_forwarded, &keep_alive),
        system("private, forwarded", &private, &private_forwarded, &keep_alive),
        system("insecure, a connection for each call", &insecure, &insecure_local, &reconnect),
        system("private, a connection for each call", &private, &private_local, &reconnect),
    ];
    let medians = alternating_rounds::measure(context, &systems).await?;
    drop(systems);
    insecure.stop().await;
    private.stop().await;
    let extra_cpu = |insecure: usize| medians.cpu_micros[insecure + 1] - medians.cpu_micros[insecure];
    let claims = vec![
        Claim::at_most("CPU more per call", "µs", Goals { threshold: 20.0, target: 10.0 }, extra_cpu(0)),
        Claim::at_most("CPU more per forwarded call", "µs", Goals { threshold: 40.0, target: 20.0 }, extra_cpu(2)),
    ];
    let handshake = extra_cpu(4) - extra_cpu(0);
    Ok(RowResult {
        claims,
        notes: vec![
            format!("Two nodes. A new connection of a client costs {handshake:.0} µs more."),
            alternating_rounds::describe(context, CONNECTIONS),
        ],
        table: medians.table,
    })
}

fn system<'a>(label: &'a str, cluster: &'a OnrushCluster, url: &'a str, script: &'a str) -> SystemUnderTest<'a> {
    let target = WrkTarget { url, connections: CONNECTIONS, script: Some(script) };
    SystemUnderTest { label, servers: cluster.servers(), target }
}
