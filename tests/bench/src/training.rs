//! The load from which `./x release` optimises its binary: the workloads of the rows, mostly without their peers.
//!
//! Nodes write their profiles when they exit, so rows that kill them cannot be used.

use anyhow::Context as _;

use crate::{
    cluster::{ClusterSpec, OnrushCluster},
    context::{BenchContext, print_progress},
    methods::{contender::Contender, row_workload::WORKLOADS, write_turns::TURN_DURATION},
    rows::{self, accepted, keys, objects::MeasuredStore},
};

/// How many calls the row `backlog` accepts and then runs.
pub(crate) const WAITING_CALLS: usize = 30_000;
/// Rows that run as they are. Code that no workload reaches is optimised for size.
const WHOLE_ROWS: [&str; 6] = ["program", "overload", "backlog", "files", "visitors", "counter"];
const CALL_TURNS: usize = 3;
const LABEL: &str = "instrumented";

/// Runs each workload on the build of this context.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<()> {
    for workload in WORKLOADS {
        print_progress(format!("training on {}", workload.row));
        let build =
            Contender::start_build(context, LABEL, workload, &context.paths.onrush, workload.is_private).await?;
        for _ in 0..CALL_TURNS {
            build.measure_turn(context, workload).await?;
        }
        build.stop().await;
    }

    print_progress("training on keys, accepted and objects");
    write_to_stores(context).await?;
    for row in WHOLE_ROWS {
        print_progress(format!("training on {row}"));
        (rows::find(row)?.measure)(context).await.with_context(|| format!("the row {row} failed"))?;
    }
    Ok(())
}

async fn write_to_stores(context: &BenchContext) -> anyhow::Result<()> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::for_waiting_calls(context, 3)).await?;
    for clients in keys::CLIENT_COUNTS {
        keys::prepare_writes(context, &cluster, LABEL, clients).await?.run_turn(1, TURN_DURATION * 2).await?;
    }
    for workload in accepted::Workload::without_syncing_peer() {
        accepted::prepare_calls(context, &cluster, LABEL, workload).await?.run_turn(1, TURN_DURATION).await?;
    }
    MeasuredStore::of_cluster(context, LABEL, &cluster).await?.transfer_each_size().await?;
    cluster.stop().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_that_run_whole_exist() {
        for row in WHOLE_ROWS {
            assert!(rows::find(row).is_ok(), "{row}");
        }
    }
}
