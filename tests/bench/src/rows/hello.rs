//! `fresh` and `reuse`: the hello component on a whole node, beside `wasmtime serve`.

use crate::{
    claim::Goals,
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::alternating_rounds::{self, SystemUnderTest},
    peers::wasmtime,
    results::RowResult,
};

const CONNECTIONS: usize = 64;

/// Both systems create an instance per call.
pub(crate) async fn run_fresh(context: &BenchContext) -> anyhow::Result<RowResult> {
    compare(context, &[], &[], Goals { threshold: 2.2, target: 3.5 }).await
}

/// Both systems use an instance for a thousand calls.
pub(crate) async fn run_reuse(context: &BenchContext) -> anyhow::Result<RowResult> {
    let goals = Goals { threshold: 1.1, target: 1.5 };
    compare(context, &["--reuse", "1000"], &["--max-instance-reuse-count", "1000"], goals).await
}

async fn compare(
    context: &BenchContext,
    deploy_options: &[&str],
    wasmtime_flags: &[&str],
    goals: Goals,
) -> anyhow::Result<RowResult> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 1)).await?;
    cluster.deploy(context, "hello", "hello", deploy_options).await?;
    let (wasmtime, wasmtime_url) = wasmtime::start(context, "hello", wasmtime_flags, cluster.dir()).await?;
    let onrush_url = format!("{}/function/hello", cluster.nodes[0].gateway());
    let systems = [
        SystemUnderTest::new("onrush, a whole node", cluster.servers(), &onrush_url, CONNECTIONS),
        SystemUnderTest::new("wasmtime serve", vec![&wasmtime], &wasmtime_url, CONNECTIONS),
    ];
    let medians = alternating_rounds::measure(context, &systems).await?;
    drop(systems);
    wasmtime.stop().await;
    cluster.stop().await;
    let notes = vec![alternating_rounds::describe(context, CONNECTIONS)];
    Ok(RowResult { claims: medians.claims("`wasmtime serve`", goals), table: medians.table, notes })
}
