//! What only an ephemeral node does: it starts as a new member, prepares the most called functions before it is ready,
//! and sends its audit records to a node that lasts.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::join_all};
use onrush_api::AuditLog;
use onrush_catalog::Catalog;
use onrush_catalog_raft::{DataDir, DataDirError};
use onrush_proto::control::ControlClient;
use onrush_stats::NodeReport;
use onrush_trust::PrivateNetwork;
use onrush_types::{ClusterView, FunctionName, NodeId};
use tokio::time::timeout;
use tracing::info;

use crate::{cluster_control::ClusterControl, cluster_time, context::NodeContext, formation};

/// Number of other gateways that are asked for their most called functions.
const SAMPLED_GATEWAYS: usize = 4;
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);
const PREWARMED_FUNCTIONS: usize = 8;
/// After this time the node is ready anyway: in a burst, a slow worker is better than none.
const PREWARM_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of nodes that are tried for an audit record.
const AUDIT_ATTEMPTS: usize = 3;
const AUDIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The cluster has removed this ephemeral node while it ran. A new process may join again.
#[derive(Debug, thiserror::Error)]
#[error("this ephemeral node is no longer a member; start it again")]
pub struct MembershipExpired;

/// Deletes the previous membership of an ephemeral node, and refuses a directory of the other kind of node.
pub(crate) fn prepare_directory(dir: &DataDir, is_ephemeral: bool) -> Result<(), DataDirError> {
    if !is_ephemeral {
        return dir.check_lasting();
    }
    dir.reset_ephemeral(
        &[&PrivateNetwork::MEMBER_FILES[..], &[formation::MARKER_FILE, cluster_time::MARK_FILE]].concat(),
    )
}

/// Prepares the functions that other gateways call most.
pub(crate) async fn prewarm(control: &ClusterControl) {
    let catalog = control.local.catalog.borrow().clone();
    let view = control.view.borrow().clone();
    let gateways = catalog.nodes.values().filter(|node| node.roles.gateway && node.id != control.me);
    // Gossip may not know any other node yet.
    let gateways = gateways.filter(|node| view.get(node.id).is_none_or(|info| info.ready));
    let mut gateways: Vec<_> = gateways.collect();
    gateways.sort_by_key(|node| !view.is_alive(node.id));
    // A load balancer may send calls only to the lasting nodes, or only to the ephemeral ones.
    let (ephemeral, lasting): (Vec<_>, Vec<_>) = gateways.into_iter().partition(|node| node.roles.ephemeral);
    let sampled = lasting.iter().take(SAMPLED_GATEWAYS / 2).chain(ephemeral.iter().take(SAMPLED_GATEWAYS / 2));
    let reports = sampled.map(|node| timeout(REPORT_TIMEOUT, control.peers.report(node.id, REPORT_TIMEOUT)));
    let reports: Vec<_> = join_all(reports).await.into_iter().flatten().flatten().collect();

    let names = most_called(&reports);
    let functions = names.iter().filter_map(|name| catalog.functions.get(name));
    let prepared = functions.map(|function| control.local.worker.await_ready(&function.name, function.latest.number));
    if timeout(PREWARM_TIMEOUT, join_all(prepared)).await.is_err() {
        info!("most called functions are still being prepared; serving meanwhile");
    }
}

fn most_called(reports: &[NodeReport]) -> Vec<FunctionName> {
    let mut calls = BTreeMap::<&FunctionName, u64>::new();
    for function in reports.iter().flat_map(|report| &report.functions) {
        *calls.entry(&function.name).or_default() += function.activity.calls;
    }
    let mut calls: Vec<_> = calls.into_iter().filter(|(_, calls)| *calls > 0).collect();
    calls.sort_by_key(|(_, calls)| std::cmp::Reverse(*calls));
    calls.into_iter().take(PREWARMED_FUNCTIONS).map(|(name, _)| name.clone()).collect()
}

/// Sends each audit record to a node with the role `control`.
pub(crate) fn forward_audit_log(audit: &AuditLog, context: &NodeContext) {
    let peers = ControlClient::new(context.connect_peers());
    let catalog = context.catalog.clone();
    let view = context.view.clone();
    audit.forward_to(Box::new(move |record| {
        let recipients = audit_recipients(&Arc::clone(&catalog.borrow()), &view.borrow());
        let peers = peers.clone();
        let forward = async move {
            for node in recipients {
                if let Ok(Ok(())) =
                    timeout(AUDIT_TIMEOUT, peers.append_audit(node, record.clone(), AUDIT_TIMEOUT)).await
                {
                    return true;
                }
            }
            false
        };
        forward.boxed()
    }));
}

/// The oldest first, so that both records of a change usually reach the same log.
fn audit_recipients(catalog: &Catalog, view: &ClusterView) -> Vec<NodeId> {
    let mut nodes: Vec<_> = catalog.nodes.values().filter(|node| node.roles.control).map(|node| node.id).collect();
    nodes.sort_by_key(|node| !view.is_alive(*node));
    nodes.truncate(AUDIT_ATTEMPTS);
    nodes
}
