//! When a call may run on this node's own share of its function's `concurrency`.

use std::time::Duration;

use futures::future::join_all;
use onrush_catalog::serves;
use onrush_invoke::{CallTarget, HeldPermits, InvokeError};
use onrush_types::{Code, Feature, FunctionName, Origin};
use tokio::time::{Instant, sleep_until};

use super::Worker;
use crate::{function_table::FunctionState, version_cache::CachedVersion};

/// How often the other workers are asked while they hold a part of this node's share.
const COUNT_INTERVAL: Duration = Duration::from_millis(100);

impl Worker {
    /// How many calls of a version may run on this node's own share, if its runtime has this capacity.
    pub(super) fn concurrency_cap(&self, version: &CachedVersion, capacity: usize) -> usize {
        if version.concurrency_cap().is_none() {
            return capacity;
        }
        self.serving_nodes.share_of(version).min(self.function_of(version).claim.confirmed()).min(capacity)
    }

    /// Whether a call can be admitted without asking another worker.
    pub(super) fn is_share_ready(&self, target: &CallTarget, version: &CachedVersion) -> bool {
        version.concurrency_cap().is_none()
            || (target.lender.is_none()
                && self.function_of(version).claim.confirmed() >= self.serving_nodes.share_of(version)
                && self.refuse_if_hanging(target, version).is_ok())
    }

    /// Leaves a call to another worker, which borrows the permit. A call that hangs here would block the only one.
    /// Gateways could not tell that from overload.
    pub(super) fn refuse_if_hanging(&self, target: &CallTarget, version: &CachedVersion) -> Result<(), InvokeError> {
        let is_hanging = target.fallback.other_node
            && version.concurrency_cap().is_some_and(|cap| self.serving_nodes.has_single_permits(cap))
            && version.definition.spec.process.affinity.is_none()
            && self.function_of(version).is_hanging()
            && self.catalog.borrow().level().supports(Feature::PermitLoans);
        if !is_hanging {
            return Ok(());
        }
        let mut refusal = InvokeError::refused(Code::Behind, "calls of the function hang");
        refusal.origin = Origin::Function;
        Err(refusal)
    }

    /// Waits until the other workers have left at least one permit of this node's share, if it has one. Returns the
    /// permits that it may use.
    pub(super) async fn claim_share(&self, name: &FunctionName, function: &FunctionState, cap: u32) -> usize {
        let claim = &function.claim;
        let mut next_count = claim.next_count.lock().await;
        loop {
            let share = self.serving_nodes.share_of_cap(cap, name);
            let confirmed = claim.confirmed();
            match next_count.filter(|next| Instant::now() < *next) {
                _ if confirmed >= share => return share,
                Some(_) if confirmed > 0 => return confirmed,
                Some(next) => sleep_until(next).await,
                None => {
                    claim.announce(share);
                    let mut held = self.count_held_elsewhere(name, cap).await;
                    held.push(HeldPermits { own: 0, ..self.count_held_here(function, 0) });
                    claim.confirm((cap as usize).saturating_sub(count_taken(&held)));
                    *next_count = Some(Instant::now() + COUNT_INTERVAL);
                }
            }
        }
    }

    async fn count_held_elsewhere(&self, name: &FunctionName, cap: u32) -> Vec<HeldPermits> {
        let view = self.view.borrow().clone();
        let catalog = self.catalog.borrow().clone();
        let mut counts = Vec::new();
        for node in view.alive().filter(|node| node.roles.worker && node.id != view.me) {
            // A node that is behind may not know that it is cordoned or removed. It has no share of a cap of 0.
            counts.push(self.lenders.count_held(node.id, name, if serves(node, &catalog) { cap } else { 0 }));
        }
        join_all(counts).await
    }

    pub(super) fn count_held_here(&self, function: &FunctionState, announced: usize) -> HeldPermits {
        let to_u32 = |permits: usize| u32::try_from(permits).unwrap_or(u32::MAX);
        HeldPermits {
            own: to_u32(announced.max(self.admission.count_used_permits(function))),
            lent: to_u32(function.running.lent()),
            borrowed: to_u32(self.admission.count_used_permits(function.borrowing())),
        }
    }
}

/// A borrowed permit counts by itself only if no worker lends it, because its lender has died.
fn count_taken(held: &[HeldPermits]) -> usize {
    let sum = |part: fn(&HeldPermits) -> u32| held.iter().map(|permits| part(permits) as usize).sum::<usize>();
    sum(|permits| permits.own) + sum(|permits| permits.borrowed).saturating_sub(sum(|permits| permits.lent))
}
