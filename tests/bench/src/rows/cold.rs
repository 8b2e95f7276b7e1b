//! `cold`: the first call on a node that never ran the function. Its artifact is local, and was compiled by the
//! deploy.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use http::Uri;
use tokio::time::Instant;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    load::http_connection::HttpConnection,
    results::{ResultTable, RowResult},
    statistics::LatencyHistogram,
};

/// Deploys functions that all have different bytes, restarts the node, and calls each function once. Prefetching is
/// off, because a prefetched function is warm.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let functions = context.pick(100, 300);
    let restarts = context.pick(1, 3);
    let settings = "[tune.worker]\nprefetch = 0\n".to_owned();
    let spec = ClusterSpec { settings, ..ClusterSpec::new(context, 1) };
    let mut cluster = OnrushCluster::start(context, &spec).await?;
    print_progress(format!("deploying {functions} different functions"));
    let hello = std::fs::read(context.guest("hello")?)?;
    for index in 0..functions {
        let digest = cluster.nodes[0].upload_artifact(context, with_custom_section(&hello, index)).await?;
        cluster.nodes[0].put_function(context, &format!("f{index}"), &digest).await?;
    }
    let mut first_calls = Vec::new();
    let mut second_calls = Vec::new();
    for restart in 1..=restarts {
        cluster.nodes[0].server.take().context("the node is stopped")?.stop().await;
        cluster.restart(0).await?;
        let gateway = cluster.nodes[0].gateway();
        let mut connection = HttpConnection::open(&gateway.parse()?).await?;
        for index in 0..functions {
            let url: Uri = format!("{gateway}/function/f{index}").parse()?;
            first_calls.push(measure_call(&mut connection, &url).await?);
            second_calls.push(measure_call(&mut connection, &url).await?);
        }
        let p99 = LatencyHistogram::new(first_calls.clone()).percentile_ms(99.0);
        print_progress(format!("restart {restart} of {restarts}: p99 so far {p99:.2} ms"));
    }
    cluster.stop().await;
    let first_calls = LatencyHistogram::new(first_calls);
    let mut table = ResultTable::new(&["call", "p50 ms", "p99 ms", "p99.9 ms"]);
    table.add_figures("first", &first_calls.table_cells());
    table.add_figures("second", &LatencyHistogram::new(second_calls).table_cells());
    let goals = Goals { threshold: 10.0, target: 2.0 };
    Ok(RowResult {
        claims: vec![Claim::at_most("p99 of a first call", "ms", goals, first_calls.percentile_ms(99.0))],
        table,
        notes: vec![format!("{functions} different functions, {restarts} restarts, one connection, `prefetch = 0`.")],
    })
}

async fn measure_call(connection: &mut HttpConnection, url: &Uri) -> anyhow::Result<Duration> {
    let start = Instant::now();
    let reply = connection.get(url).await?;
    ensure!(reply.status.is_success(), "{url}: {} {}", reply.status, String::from_utf8_lossy(&reply.body));
    Ok(start.elapsed())
}

/// Adds a custom section with the index to a component. Its digest then differs, and the node cannot use the compiled
/// code of another function.
fn with_custom_section(component: &[u8], index: usize) -> Vec<u8> {
    let content = format!("{index:08}");
    let mut bytes = component.to_vec();
    // Section 0, its size, the length of its name, the name, the content.
    bytes.extend_from_slice(&[0, 14, 5]);
    bytes.extend_from_slice(b"bench");
    bytes.extend_from_slice(content.as_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn components_differ_in_a_valid_custom_section() {
        let one = with_custom_section(b"x", 1);
        let two = with_custom_section(b"x", 2);
        assert_ne!(one, two);
        assert_eq!(usize::from(one[2]), one.len() - 3, "the size of the section is right");
    }
}
