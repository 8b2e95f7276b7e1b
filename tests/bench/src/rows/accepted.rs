//! `accepted`: asynchronous calls that three nodes accept, beside messages that NATS JetStream acknowledges.

use std::time::Duration;

use crate::{
    claim::{Claim, Goals},
    cluster::{ClusterNode, ClusterSpec, OnrushCluster},
    context::BenchContext,
    methods::{
        durable_writes::{WriteKind, Writers},
        write_turns::{self, MeasuredWrites, TURN_DURATION},
    },
    peers::nats::{self, NatsCluster, NatsDurability},
    results::RowResult,
};

/// How long both systems write before anything counts.
const WARM_UP: Duration = Duration::from_secs(6);
/// Beside a peer that does not sync.
const GOALS: Goals = Goals { threshold: 0.8, target: 1.4 };
/// Beside one that does.
const SYNCED_GOALS: Goals = Goals { threshold: 3.0, target: 5.0 };

/// What is sent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Workload {
    peer: NatsDurability,
    bytes: usize,
    clients: usize,
}

impl Workload {
    /// All that the installed version of nats-server can be compared with.
    fn list() -> Vec<Self> {
        let mut peers = vec![(NatsDurability::Unsynced, 256), (NatsDurability::Unsynced, 4_096)];
        if nats::can_sync(&nats::version()) {
            peers.extend([(NatsDurability::Synced, 256), (NatsDurability::Synced, 4_096)]);
        }
        let workloads = |(peer, bytes)| [64, 256].map(|clients| Self { peer, bytes, clients });
        peers.into_iter().flat_map(workloads).collect()
    }

    /// Each size and number of clients once.
    pub(crate) fn without_syncing_peer() -> impl Iterator<Item = Self> {
        Self::list().into_iter().filter(|workload| workload.peer == NatsDurability::Unsynced)
    }

    pub(crate) fn label(self, system: &str) -> String {
        format!("{system}, {} B, {} clients", self.bytes, self.clients)
    }

    const fn peer_name(self) -> &'static str {
        match self.peer {
            NatsDurability::Unsynced => "JetStream",
            NatsDurability::Synced => "JetStream that syncs",
        }
    }
}

/// All six processes are on one core and one disk.
pub(crate) async fn run(context: &BenchContext) -> anyhow::Result<RowResult> {
    let turns = context.pick(4, 10);
    let mut result = RowResult { claims: Vec::new(), table: MeasuredWrites::new_table(), notes: notes(turns) };
    for workload in Workload::list() {
        compare(context, workload, turns, &mut result).await?;
    }
    Ok(result)
}

/// Both systems begin empty for each workload: the calls of an earlier one would be in their memory.
async fn compare(
    context: &BenchContext,
    workload: Workload,
    turns: usize,
    result: &mut RowResult,
) -> anyhow::Result<()> {
    let Workload { peer, bytes, clients } = workload;
    let cluster = OnrushCluster::start(context, &ClusterSpec::for_waiting_calls(context, 3)).await?;
    let nats = NatsCluster::start(context, peer).await?;
    let mut calls = prepare_calls(context, &cluster, "onrush", workload).await?;
    let kind = WriteKind::JetStreamMessage { bytes };
    let messages = Writers { kind, members: nats.addresses.clone(), count: clients, artifact: String::new(), run: 0 };
    let messages = messages.with_supported_kind().await?;
    let peer_label = workload.label(workload.peer_name());
    let mut messages = MeasuredWrites::new(&peer_label, messages, nats.servers.iter().collect()).with_background_work();
    for writes in [&mut calls, &mut messages] {
        writes.writers.write_for(context.pick(TURN_DURATION, WARM_UP)).await?;
        writes.wait_until_idle().await?;
    }
    write_turns::run_alternating(turns, &mut calls, &mut messages).await?;
    calls.add_to(&mut result.table);
    messages.add_to(&mut result.table);
    let goals = if peer == NatsDurability::Synced { SYNCED_GOALS } else { GOALS };
    result.claims.push(Claim::at_least(&format!("rate beside {peer_label}"), "x", goals, calls.rate_beside(&messages)));
    drop((calls, messages));
    nats.stop().await;
    cluster.stop().await;
    Ok(())
}

/// Deploys a paused function, forms the cluster's group of calls, and returns the clients that send calls.
pub(crate) async fn prepare_calls<'a>(
    context: &BenchContext,
    cluster: &'a OnrushCluster,
    system: &str,
    workload: Workload,
) -> anyhow::Result<MeasuredWrites<'a>> {
    cluster.deploy_paused(context).await?;
    let kind = WriteKind::OnrushCall { bytes: workload.bytes };
    let members = cluster.nodes.iter().map(ClusterNode::gateway).collect();
    let writers = Writers { kind, members, count: workload.clients, artifact: String::new(), run: 0 };
    let writers = writers.with_supported_kind().await?;
    cluster.wait_for_replicas(context, "calls").await?;
    Ok(MeasuredWrites::new(&workload.label(system), writers, cluster.servers()).with_background_work())
}

fn notes(turns: usize) -> Vec<String> {
    vec![format!(
        "Bodies are random, and nothing consumes them. **JetStream acknowledges before it syncs**, unless it has \
         `sync_interval: always`. {turns} turns of {TURN_DURATION:?}."
    )]
}
