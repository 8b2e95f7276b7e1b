//! Removes a node only once no quorum and no last copy depends on it.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Command, HealthAge, NodeHealth, NodeRecord};
use onrush_types::{Code, NodeId, RequestId, Revision};
use tokio::time::{Instant, sleep, timeout};

use super::{Change, cluster::find_node};
use crate::{
    Api, ApiError, Operation, StallDetector,
    audit::{self, AuditedChange},
};

/// The pause between two checks of a node.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

impl Api {
    /// What depends on a node now.
    pub(crate) async fn check_node(&self, node: &str) -> Result<NodeHealth, ApiError> {
        self.allow(None, Operation::ManageNodes)?;
        let id = find_node(&*self.catalog(false).await?, node)?.id;
        self.node_health(id).await.ok_or_else(|| ApiError::new(Code::NotFound, format!("node {node} was removed")))
    }

    async fn node_health(&self, node: NodeId) -> Option<NodeHealth> {
        self.deps.control.health(HealthAge::Fresh).await.nodes.remove(&node)
    }

    /// Removes a node from the cluster. Without `force`, waits until it has handed everything over, or refuses.
    pub(crate) async fn remove_node(
        self: &Arc<Self>,
        node: &str,
        force: bool,
        request: RequestId,
    ) -> Result<Revision, ApiError> {
        audit::about(AuditedChange::new("node remove", format_args!("node {node}"), None));
        self.allow(None, Operation::ManageNodes)?;
        let change = Change::new(request, &[b"node remove", node.as_bytes(), &[u8::from(force)]]);
        let catalog = self.catalog(false).await?;
        if let Some(first) = change.find_outcome(&catalog)? {
            return Ok(first.revision);
        }

        let node = find_node(&catalog, node)?;
        // The catalog refuses to remove the last node.
        if !force && catalog.nodes.len() > 1 {
            self.release_node(node).await?;
        }
        let revision = self.decide(change, Command::RemoveNode { node: node.id }).await?.revision;

        // A removed node stops, and so cannot watch its own removal.
        if !force && node.id != self.deps.control.status().answered_by {
            // The next command would wait for the same, so a delay is not an error.
            let _has_no_vote = timeout(self.config.commit_timeout, self.wait_until_not_voter(node.id)).await.is_ok();
        }
        Ok(revision)
    }

    /// Drains a node that runs, and waits until nothing depends on it. A refused node accepts calls again.
    async fn release_node(&self, node: &NodeRecord) -> Result<(), ApiError> {
        let NodeRecord { id, name, .. } = node;
        let started = Instant::now();
        let mut stall = StallDetector::default();
        let mut has_drained = false;
        loop {
            let mut health = self.node_health(*id).await.unwrap_or_default();
            if health.is_responding && !health.is_draining {
                // Before the deciding check, so that concurrent removals see each other.
                has_drained |= self.deps.control.set_draining(*id, true).await.is_ok();
                health = self.node_health(*id).await.unwrap_or_default();
            }
            if health.has_handed_over() {
                return Ok(());
            }

            let is_handing_over = !health.pending.is_empty();
            if is_handing_over && started.elapsed() >= self.config.remove_timeout {
                let why = format!("{name} is still {}; try again", health.pending.join(", and "));
                return Err(ApiError::new(Code::Unavailable, why));
            }
            if stall.has_stalled(is_handing_over) {
                if has_drained {
                    // The node's log shows whether it accepts calls again.
                    let _undrained = self.deps.control.set_draining(*id, false).await.is_ok();
                }
                return Err(refuse_removal(node, &health));
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn wait_until_not_voter(&self, node: NodeId) {
        while self.deps.control.health(HealthAge::Recent).await.groups.iter().any(|group| group.voters.contains(&node))
        {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

fn refuse_removal(node: &NodeRecord, health: &NodeHealth) -> ApiError {
    let name = &node.name;
    let remedy = if health.is_responding {
        "Add or undrain a node, or start or remove those that are down".to_owned()
    } else {
        format!("Start {name} and the other nodes that are down, then try again")
    };
    let why = format!(
        "{name} was not removed: {}. {remedy}. `onrush node remove {name} --force` accepts the loss; \
         if most voters are gone for good, use `onrush recover`",
        health.blockers.join("; ")
    );
    ApiError::new(Code::Conflict, why)
}

#[cfg(test)]
mod tests {
    use onrush_catalog::CatalogStore as _;
    use onrush_types::Roles;

    use super::*;
    use crate::testing::Bench;

    /// A cluster with a second node, n2, whose checks give these results; the last one again and again.
    async fn bench_with(checks: Vec<NodeHealth>) -> Bench {
        let bench = crate::testing::bench();
        let name = "n2".parse().unwrap();
        let join =
            Command::AllocateNode { name, peer: "10.0.0.2:7071".to_owned(), roles: Roles::default(), token: None };
        crate::testing::commit(&bench, join).await;
        *bench.control.checks.lock().unwrap() = checks.into();
        bench
    }

    fn running(is_draining: bool, blockers: &[&str], pending: &[&str]) -> NodeHealth {
        let texts = |texts: &[&str]| texts.iter().map(ToString::to_string).collect();
        NodeHealth {
            is_responding: true,
            is_draining,
            blockers: texts(blockers),
            pending: texts(pending),
            ..NodeHealth::default()
        }
    }

    async fn remove(bench: &Bench, force: bool) -> Result<Revision, ApiError> {
        crate::access::as_platform(bench.api.remove_node("n2", force, RequestId::new())).await
    }

    fn is_member(bench: &Bench) -> bool {
        bench.store.watch().borrow().nodes.contains_key(&NodeId(2))
    }

    #[tokio::test(start_paused = true)]
    async fn a_running_node_is_drained_and_removed_once_it_has_handed_over() {
        let moving = running(true, &["only voter"], &["moving its vote"]);
        let bench =
            bench_with(vec![running(false, &["only voter"], &[]), moving.clone(), moving, running(true, &[], &[])])
                .await;
        remove(&bench, false).await.unwrap();
        assert!(!is_member(&bench) && bench.control.checks.lock().unwrap().len() == 1);
        assert_eq!(*bench.control.draining.lock().unwrap(), [(NodeId(2), true)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_with_last_copies_is_refused_and_undrained_unless_it_is_forced() {
        let bench = bench_with(vec![running(false, &[], &[]), running(true, &["last copies"], &[])]).await;
        let refusal = remove(&bench, false).await.unwrap_err();
        assert!(refusal.code == Code::Conflict && refusal.message.contains("last copies"), "{refusal}");
        assert_eq!(*bench.control.draining.lock().unwrap(), [(NodeId(2), true), (NodeId(2), false)]);
        assert!(is_member(&bench));

        remove(&bench, true).await.unwrap();
        assert!(!is_member(&bench));
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_handover_asks_the_client_to_try_again() {
        let bench = bench_with(vec![running(true, &[], &["copying 9 objects"])]).await;
        let refusal = remove(&bench, false).await.unwrap_err();
        assert!(refusal.code == Code::Unavailable && refusal.message.contains("copying 9 objects"), "{refusal}");
        assert!(is_member(&bench));
    }
}
