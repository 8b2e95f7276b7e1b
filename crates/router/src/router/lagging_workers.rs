//! Workers that are behind in the catalog get no calls of the functions whose version or secrets they have missed,
//! unless the current workers refuse them.

use std::sync::Arc;

use onrush_invoke::{CallTarget, InvokeError, Reached};
use onrush_types::{Code, NodeId};
use tokio::time::Instant;

use super::{Router, choose_node::hash_target};
use crate::{endpoints::Endpoints, node_handle::NodeHandle, policy::AvoidedNode};

impl Endpoints {
    /// The workers that have missed the target's version, and so cannot run it, or a change of its secrets. None
    /// if all have, since there is no better worker then.
    pub(super) fn find_outdated(&self, target: &CallTarget) -> Vec<AvoidedNode> {
        if self.lagging.is_empty() {
            return Vec::new();
        }
        let Some(version) = self.catalog.version(&target.function, target.version) else { return Vec::new() };
        let required = version.revision.max(self.catalog.secrets_changed(version));
        let outdated = self.lagging.iter().filter(|(_, revision)| *revision < required);
        let outdated: Vec<_> = outdated
            .map(|(node, revision)| AvoidedNode {
                worker: node.0,
                share: 1.0,
                cannot_run: *revision < version.revision,
            })
            .collect();
        if outdated.len() < self.list.len() { outdated } else { Vec::new() }
    }
}

impl Router {
    /// The workers on which a version fails, and those that are outdated for it. `version` is the hash of `target`.
    pub(super) fn find_avoided(
        &self,
        endpoints: &Endpoints,
        target: &CallTarget,
        version: u64,
        now: u64,
    ) -> Vec<AvoidedNode> {
        let mut avoided = self.versions.avoided(version, now);
        let outdated = endpoints.find_outdated(target);
        if !outdated.is_empty() {
            avoided.retain(|failing| outdated.iter().all(|outdated| outdated.worker != failing.worker));
            avoided.extend(outdated);
        }
        avoided
    }

    /// Whether a worker would only wait for the target's version, and refuse the call.
    pub(super) fn lacks_version(&self, target: &CallTarget, node: NodeId) -> bool {
        self.endpoints().find_outdated(target).iter().any(|outdated| outdated.worker == node.0 && outdated.cannot_run)
    }

    /// The least busy outdated worker that can run a call which the current workers have refused for load. The retry
    /// budget does not apply: it protects busy workers, and most of the capacity may be here.
    pub(super) fn choose_outdated_node(
        &self,
        error: &InvokeError,
        target: &CallTarget,
        tried: &[NodeId],
    ) -> Option<Arc<NodeHandle>> {
        let endpoints = self.endpoints();
        let outdated = endpoints.find_outdated(target);
        let was_tried = outdated.iter().any(|outdated| tried.contains(&NodeId(outdated.worker)));
        if outdated.is_empty() || was_tried || error.code != Code::Overloaded || error.reached != Reached::NotSent {
            return None;
        }

        let holders = endpoints.holders_of(target, endpoints.cap_of(target));
        let failing = self.versions.avoided(hash_target(target), self.micros_since_start(Instant::now()));
        let usable = outdated.iter().filter(|outdated| !outdated.cannot_run).filter_map(|outdated| {
            let index = endpoints.index_of(NodeId(outdated.worker))?;
            let has_share = holders.contains(NodeId(outdated.worker));
            let is_failing = failing.iter().any(|failing| failing.worker == outdated.worker);
            Some(&endpoints.list[index].node).filter(|node| has_share && !is_failing && !node.is_ejected())
        });
        usable.min_by_key(|node| node.stats.in_flight()).cloned()
    }
}
