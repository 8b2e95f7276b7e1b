//! `writes`: catalog writes of 64 clients on three nodes, beside etcd.

use std::time::Duration;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterNode, ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::{
        durable_writes::{WriteKind, Writers},
        write_turns::{self, MeasuredWrites, TURN_DURATION},
    },
    peers::etcd::EtcdCluster,
    results::RowResult,
    server_process::ServerProcess,
};

const WRITERS: usize = 64;
/// How long both systems write before anything counts.
const WARM_UP: Duration = Duration::from_secs(20);

/// Compares changes of routes, and deploys, with puts of etcd. All six processes are on one core and one disk.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 3)).await?;
    cluster.deploy(context, "hello", "hello", &[]).await?;
    let hello = std::fs::read(context.guest("hello")?)?;
    let mut artifact = String::new();
    for node in &cluster.nodes {
        artifact = node.upload_artifact(context, hello.clone()).await?;
    }
    let etcd = EtcdCluster::start(context).await?;
    let onrush_urls: Vec<_> = cluster.nodes.iter().map(ClusterNode::api).collect();
    let etcd_urls = etcd.members.iter().map(|member| member.client_url.clone()).collect();
    let writers = |kind, members| Writers { kind, members, count: WRITERS, artifact: artifact.clone(), run: 0 };
    let mut routes = measure(writers(WriteKind::OnrushRoute, onrush_urls.clone()), cluster.servers()).await?;
    let mut keys = measure(writers(WriteKind::EtcdKey, etcd_urls), etcd.servers()).await?;
    let mut deploys = measure(writers(WriteKind::OnrushDeploy, onrush_urls), cluster.servers()).await?;
    // Empty systems are fast: the catalog remembers the last 65,536 requests, and etcd keeps old revisions.
    for writes in [&mut routes, &mut keys] {
        writes.writers.write_for(context.pick(TURN_DURATION, WARM_UP)).await?;
    }
    let turns = context.pick(5, 24);
    write_turns::run_alternating(turns, &mut routes, &mut keys).await?;
    for turn in 1..=context.pick(1, 3) {
        deploys.run_turn(turn, context.round_duration()).await?;
    }
    let result = evaluate(turns, &routes, &keys, &deploys);
    drop((routes, keys, deploys));
    etcd.stop().await;
    cluster.stop().await;
    Ok(result)
}

async fn measure(writers: Writers, servers: Vec<&ServerProcess>) -> anyhow::Result<MeasuredWrites<'_>> {
    let writers = writers.with_supported_kind().await?;
    let label = match writers.kind {
        WriteKind::OnrushRoute => "onrush, a route",
        WriteKind::OnrushDeploy => "onrush, a deploy",
        _ => "etcd, a key",
    };
    Ok(MeasuredWrites::new(label, writers, servers))
}

fn evaluate(
    turns: usize,
    routes: &MeasuredWrites<'_>,
    keys: &MeasuredWrites<'_>,
    deploys: &MeasuredWrites<'_>,
) -> RowResult {
    let mut table = MeasuredWrites::new_table();
    for writes in [routes, keys, deploys] {
        writes.add_to(&mut table);
    }
    let goals = Goals { threshold: 1.0, target: 1.5 };
    RowResult {
        claims: vec![Claim::at_least("rate of small writes beside etcd", "x", goals, routes.rate_beside(keys))],
        table,
        notes: vec![format!(
            "A deploy also checks and copies its artifact, and waits for all nodes. {turns} turns of \
             {TURN_DURATION:?}."
        )],
    }
}
