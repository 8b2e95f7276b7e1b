//! Collects the health of the cluster: the reports of all nodes, and a count of the copies of objects and code.

mod copies; // which nodes the copies depend on
mod health_metrics;
mod stalls; // tasks that make no progress
mod warnings; // weaknesses that have cost nothing yet

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use onrush_catalog::{ClusterHealth, HealthAge, storage_nodes};
use onrush_kv_raft::MemberReports;
use onrush_proto::control::{ControlClient, LocalNode as _};
use onrush_types::{ClusterView, NodeId};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, timeout},
};

pub(crate) use self::copies::CopyCounter;
use self::{
    copies::{CopyHolders, add_copies},
    stalls::describe_stalls,
    warnings::{check_udp, find_warnings},
};
use crate::local_control::LocalControl;

/// A node that takes longer to report counts as down.
const REPORT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Requests for the status within this time share their reports.
const RECENT: Duration = Duration::from_millis(200);

/// The usual age of the count of copies in the status.
const RECENT_COPIES: Duration = Duration::from_secs(1);

pub(crate) struct HealthCollector {
    local: Arc<LocalControl>,
    view: watch::Receiver<Arc<ClusterView>>,
    peers: ControlClient,
    copies: Arc<CopyCounter>,
    /// The latest result, and when its collection ended.
    recent: Mutex<Option<(Instant, ClusterHealth)>>,
}

impl HealthCollector {
    pub(crate) fn new(
        local: Arc<LocalControl>,
        view: watch::Receiver<Arc<ClusterView>>,
        peers: ControlClient,
        copies: Arc<CopyCounter>,
    ) -> Arc<Self> {
        Arc::new(Self { local, view, peers, copies, recent: Mutex::default() })
    }

    pub(crate) async fn collect(&self, age: HealthAge) -> ClusterHealth {
        if age == HealthAge::Fresh {
            return self.assess(None).await;
        }
        let mut recent = self.recent.lock().await;
        if let Some((_, health)) = recent.as_ref().filter(|(collected, _)| collected.elapsed() < RECENT) {
            return health.clone();
        }
        let health = self.assess(Some(RECENT_COPIES)).await;
        *recent = Some((Instant::now(), health.clone()));
        health
    }

    /// The health of the groups alone. Unlike the count of copies, it takes no longer with more objects.
    pub(crate) async fn assess_groups(&self) -> ClusterHealth {
        self.local.groups.assess(&self.collect_reports(true).await)
    }

    /// `copies_age` is how old the count of copies may be; without it, nothing is taken from gossip or earlier counts.
    async fn assess(&self, copies_age: Option<Duration>) -> ClusterHealth {
        let reports = self.collect_reports(copies_age.is_none()).await;
        let mut health = self.local.groups.assess(&reports);

        let lacks_quorum = |name| health.groups.iter().any(|group| !group.has_quorum && group.name == name);
        let copies = match copies_age {
            _ if lacks_quorum("objects") => Err("the names of objects have no quorum".to_owned()),
            _ if lacks_quorum("catalog") => Err("the catalog has no quorum".to_owned()),
            Some(age) => self.copies.recent(age).await,
            None => self.copies.count().await,
        };

        let catalog = self.local.catalog.borrow().clone();
        let view = self.view.borrow().clone();
        let voters = self.local.consensus.settled_voters().borrow().clone();
        let storage = storage_nodes(&catalog, &voters);
        let ephemeral = catalog.nodes.values().filter(|node| node.roles.ephemeral).map(|node| node.id).collect();
        add_copies(&mut health, &copies, &CopyHolders { storage: &storage, ephemeral: &ephemeral });
        health.warnings.extend(find_warnings(&health, &catalog, &view, &voters));
        let named = reports.iter().filter_map(|(node, report)| Some((catalog.nodes.get(node)?.name.as_str(), report)));
        health.warnings.extend(check_udp(named.clone()));
        let stalls = named.flat_map(|(name, report)| report.stalls.iter().map(move |stall| (name, stall)));
        health.warnings.extend(describe_stalls(stalls));
        health
    }

    async fn collect_reports(&self, asks_dead_nodes: bool) -> MemberReports {
        let view = self.view.borrow().clone();
        let catalog = self.local.catalog.borrow().clone();
        // Right after a start, gossip knows no other node.
        let may_respond =
            |node: NodeId| view.get(node).map_or_else(|| self.local.consensus.is_voter(node), |info| info.alive);
        // Nothing depends on an ephemeral node, so no decision waits for one that is gone.
        let others = catalog.nodes.values().filter(|node| node.id != view.me);
        let others = others.filter(|node| may_respond(node.id) || (asks_dead_nodes && !node.roles.ephemeral));
        let others = others.map(|node| node.id);
        let reports = others.map(|node| async move {
            let report = timeout(REPORT_TIMEOUT, self.peers.inspect(node, REPORT_TIMEOUT)).await;
            Some((node, report.ok()?.ok()?))
        });
        // At the same moment as the other nodes, not after the slowest one.
        let own_report = self.local.inspect();
        let mut reports: MemberReports = join_all(reports).await.into_iter().flatten().collect();
        reports.insert(view.me, own_report);
        reports
    }
}
