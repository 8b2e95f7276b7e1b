//! Two builds on the rows that write to stores. Their peers take no turns here.

use std::path::Path;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::write_turns::{self, MeasuredWrites, TURN_DURATION},
    results::RowResult,
    rows::{accepted, keys, objects},
};

/// Turns that wait for a disk vary more than those of calls.
const MIN_RATIO: Goals = Goals { threshold: 0.95, target: 1.0 };
const OWN: &str = "this build";
const OTHER: &str = "the other build";

/// A cluster of each build.
struct ClusterPair {
    own: OnrushCluster,
    other: OnrushCluster,
}

impl ClusterPair {
    async fn start(context: &BenchContext, spec: &ClusterSpec, other: &Path) -> anyhow::Result<Self> {
        let own = OnrushCluster::start(context, spec).await?;
        Ok(Self { own, other: OnrushCluster::start_build(context, spec, other).await? })
    }

    async fn stop(self) {
        self.own.stop().await;
        self.other.stop().await;
    }
}

pub(super) async fn compare_keys(context: &BenchContext, other: &Path) -> anyhow::Result<RowResult> {
    let clusters = ClusterPair::start(context, &ClusterSpec::new(context, 3), other).await?;
    let mut result = new_result(context);
    for clients in keys::CLIENT_COUNTS {
        let own = keys::prepare_writes(context, &clusters.own, OWN, clients).await?;
        let others = keys::prepare_writes(context, &clusters.other, OTHER, clients).await?;
        compare_writes(context, &format!("{clients} clients"), [own, others], &mut result).await?;
    }
    clusters.stop().await;
    Ok(result)
}

pub(super) async fn compare_accepted(context: &BenchContext, other: &Path) -> anyhow::Result<RowResult> {
    let mut result = new_result(context);
    for workload in accepted::Workload::without_syncing_peer() {
        let clusters = ClusterPair::start(context, &ClusterSpec::for_waiting_calls(context, 3), other).await?;
        let own = accepted::prepare_calls(context, &clusters.own, OWN, workload).await?;
        let others = accepted::prepare_calls(context, &clusters.other, OTHER, workload).await?;
        compare_writes(context, &workload.label("calls"), [own, others], &mut result).await?;
        clusters.stop().await;
    }
    Ok(result)
}

pub(super) async fn compare_objects(context: &BenchContext, other: &Path) -> anyhow::Result<RowResult> {
    let clusters = ClusterPair::start(context, &ClusterSpec::new(context, 3), other).await?;
    let own = objects::MeasuredStore::of_cluster(context, OWN, &clusters.own).await?;
    let others = objects::MeasuredStore::of_cluster(context, OTHER, &clusters.other).await?;
    let result = objects::compare(own, others, count_turns(context), MIN_RATIO).await?;
    clusters.stop().await;
    Ok(RowResult { notes: new_result(context).notes, ..result })
}

async fn compare_writes(
    context: &BenchContext,
    workload: &str,
    [mut own, mut others]: [MeasuredWrites<'_>; 2],
    result: &mut RowResult,
) -> anyhow::Result<()> {
    for writes in [&mut own, &mut others] {
        writes.writers.write_for(TURN_DURATION).await?;
        writes.wait_until_idle().await?;
    }
    write_turns::run_alternating(count_turns(context), &mut own, &mut others).await?;

    own.add_to(&mut result.table);
    others.add_to(&mut result.table);
    let claim = format!("rate beside {OTHER}, {workload}");
    result.claims.push(Claim::at_least(&claim, "x", MIN_RATIO, own.rate_beside(&others)));
    Ok(())
}

fn count_turns(context: &BenchContext) -> usize {
    context.pick(8, 16)
}

fn new_result(context: &BenchContext) -> RowResult {
    let note = format!("Medians over {} turns; each turn is compared with its neighbour.", count_turns(context));
    RowResult { claims: Vec::new(), table: MeasuredWrites::new_table(), notes: vec![note] }
}
