//! `density`: ten thousand functions on one node. Measures its memory, and the first call of a function.

use std::sync::Arc;

use anyhow::ensure;
use http::Uri;
use tokio::{sync::Semaphore, task::JoinSet, time::Instant};

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterNode, ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::http_connection::HttpConnection,
    number_format::format_number,
    results::{ResultTable, RowResult},
    statistics::{LatencyHistogram, ratio},
};

/// Deploys that run at the same time.
const CONCURRENT_DEPLOYS: usize = 32;

/// Deploys all functions with the same artifact, then calls some of them for the first time.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let functions = context.pick(2_000, 10_000);
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 1)).await?;
    let node = &cluster.nodes[0];
    let resident_mib = || anyhow::Ok(ratio(node.process()?.resident_bytes()?, 1 << 20));
    let mib_empty = resident_mib()?;
    let digest = node.upload_artifact(context, std::fs::read(context.guest("hello")?)?).await?;
    let start = Instant::now();
    deploy_functions(context, node, &digest, functions).await?;
    let seconds = start.elapsed().as_secs_f64();
    let mib_deployed = resident_mib()?;
    let first_calls = measure_first_calls(context, node).await?;
    let mib_called = resident_mib()?;
    cluster.stop().await;
    let rate = format_number(f64::from(functions) / seconds);
    let mut table = ResultTable::new(&["figure", "value"]);
    table.add_line(&["resident, empty", &format!("{mib_empty:.0} MiB")]);
    table.add_line(&["resident, all registered", &format!("{mib_deployed:.0} MiB")]);
    table.add_line(&["resident, after the calls", &format!("{mib_called:.0} MiB")]);
    table.add_line(&["registered", &format!("{functions} in {seconds:.1} s, {rate}/s")]);
    table.add_line(&["first call: p50, p99, p99.9 ms", &first_calls.table_cells().join(", ")]);
    let first_call_p99 = first_calls.percentile_ms(99.0);
    Ok(RowResult {
        claims: vec![
            Claim::at_most("resident memory", "MiB", Goals { threshold: 16_384.0, target: 1_024.0 }, mib_called),
            Claim::at_most("p99 of a first call", "ms", Goals { threshold: 10.0, target: 2.0 }, first_call_p99),
        ],
        table,
        notes: vec![format!(
            "{functions} copies of hello, deployed {CONCURRENT_DEPLOYS} at a time. The called ones are not \
             prefetched."
        )],
    })
}

async fn deploy_functions(
    context: &BenchContext,
    node: &ClusterNode,
    digest: &str,
    functions: u32,
) -> anyhow::Result<()> {
    let start = Instant::now();
    let permits = Arc::new(Semaphore::new(CONCURRENT_DEPLOYS));
    let mut deploys = JoinSet::new();
    for index in 0..functions {
        let permit = Arc::clone(&permits).acquire_owned().await?;
        let url = format!("{}/v1/namespaces/default/functions/d{index}", node.api());
        let request = context.http.put(url).json(&serde_json::json!({ "digest": digest }));
        deploys.spawn(async move {
            let _permit = permit;
            let reply = request.send().await?;
            ensure!(reply.status().is_success(), "the deploy of d{index} failed: {}", reply.text().await?);
            Ok(())
        });
        if index % 2_000 == 1_999 {
            print_progress(format!("{} of {functions} deployed after {:.0?}", index + 1, start.elapsed()));
        }
    }
    while let Some(deploy) = deploys.join_next().await {
        deploy??;
    }
    Ok(())
}

async fn measure_first_calls(context: &BenchContext, node: &ClusterNode) -> anyhow::Result<LatencyHistogram> {
    let gateway = node.gateway();
    let mut connection = HttpConnection::open(&gateway.parse()?).await?;
    let mut latencies = Vec::new();
    for index in 0..context.pick(200, 500) {
        let url: Uri = format!("{gateway}/function/d{index}").parse()?;
        let start = Instant::now();
        let reply = connection.get(&url).await?;
        ensure!(reply.status.is_success(), "{url} failed: {}", reply.status);
        latencies.push(start.elapsed());
    }
    Ok(LatencyHistogram::new(latencies))
}
