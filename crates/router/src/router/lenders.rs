//! On whose share of its function's `concurrency` a call runs. The share of an avoided worker is lent to the others.

use onrush_invoke::CallTarget;
use onrush_types::NodeId;
use tokio::time::Instant;

use super::Router;

impl Router {
    /// The worker from which `node` borrows the call's permit; none if it uses its own share. An avoided worker lends
    /// for as many of the calls as its share has of the cap. `version` is the hash of `target`.
    pub(super) fn choose_lender(&self, target: &CallTarget, version: u64, node: NodeId) -> Option<NodeId> {
        let endpoints = self.endpoints();
        if endpoints.list.len() < 2 {
            return None;
        }
        let cap = endpoints.cap_of(target).filter(|_| endpoints.has_loans())?;
        let has_share = endpoints.holders_of(target, Some(cap)).contains(node);
        let avoided = self.find_avoided(&endpoints, target, version, self.micros_since_start(Instant::now()));
        if has_share && avoided.is_empty() {
            return None;
        }

        let holder = endpoints.draw_holder(target, cap, self.entropy.next_u64())?;
        let is_avoided = avoided.iter().any(|avoided| avoided.worker == holder.0);
        (holder != node && (is_avoided || !has_share)).then_some(holder)
    }

    /// Whether the node has a share of the function's concurrency.
    pub(super) fn has_share(&self, target: &CallTarget, node: NodeId) -> bool {
        let endpoints = self.endpoints();
        endpoints.holders_of(target, endpoints.cap_of(target)).contains(node)
    }
}
