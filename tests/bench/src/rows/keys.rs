//! `keys`: writes to a key-value store on three nodes, beside etcd.

use std::time::Duration;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterNode, ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::{
        durable_writes::{VALUE_BYTES, WriteKind, Writers},
        write_turns::{self, MeasuredWrites, TURN_DURATION},
    },
    peers::etcd::EtcdCluster,
    results::RowResult,
};

/// Few clients show the time of a single write, many the capacity.
pub(crate) const CLIENT_COUNTS: [usize; 2] = [64, 256];
/// How long both systems write before anything counts.
const WARM_UP: Duration = Duration::from_secs(10);
const GOALS: Goals = Goals { threshold: 1.0, target: 1.5 };

/// All six processes are on one core and one disk.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let cluster = OnrushCluster::start(context, &ClusterSpec::new(context, 3)).await?;
    let etcd = EtcdCluster::start(context).await?;
    let etcd_urls: Vec<_> = etcd.members.iter().map(|member| member.client_url.clone()).collect();
    let turns = context.pick(4, 16);
    let mut result = RowResult { claims: Vec::new(), table: MeasuredWrites::new_table(), notes: notes(turns) };
    for count in CLIENT_COUNTS {
        let mut onrush = prepare_writes(context, &cluster, "onrush", count).await?;
        let members = etcd_urls.clone();
        let peer = Writers { kind: WriteKind::EtcdValue, members, count, artifact: String::new(), run: 0 };
        let peer = peer.with_supported_kind().await?;
        let mut peer = MeasuredWrites::new(&format!("etcd, {count} clients"), peer, etcd.servers());
        for writes in [&mut onrush, &mut peer] {
            writes.writers.write_for(context.pick(TURN_DURATION, WARM_UP)).await?;
        }
        write_turns::run_alternating(turns, &mut onrush, &mut peer).await?;
        onrush.add_to(&mut result.table);
        peer.add_to(&mut result.table);
        let claim = format!("rate beside etcd, {count} clients");
        result.claims.push(Claim::at_least(&claim, "x", GOALS, onrush.rate_beside(&peer)));
    }
    etcd.stop().await;
    cluster.stop().await;
    Ok(result)
}

/// Forms the cluster's group of keys, and returns `count` clients that write to it.
pub(crate) async fn prepare_writes<'a>(
    context: &BenchContext,
    cluster: &'a OnrushCluster,
    system: &str,
    count: usize,
) -> anyhow::Result<MeasuredWrites<'a>> {
    let members = cluster.nodes.iter().map(ClusterNode::api).collect();
    let writers = Writers { kind: WriteKind::OnrushValue, members, count, artifact: String::new(), run: 0 };
    let writers = writers.with_supported_kind().await?;
    cluster.wait_for_replicas(context, "keys").await?;
    Ok(MeasuredWrites::new(&format!("{system}, {count} clients"), writers, cluster.servers()))
}

fn notes(turns: usize) -> Vec<String> {
    vec![format!("Each client replaces its own value of {VALUE_BYTES} bytes. {turns} turns of {TURN_DURATION:?}.")]
}
