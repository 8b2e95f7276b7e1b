//! What becomes of a call after a failed attempt.

use std::{sync::Arc, time::Duration};

use onrush_invoke::{CallTarget, Deadline, InvokeError, Reached, SharingOptions};
use onrush_types::{Code, NodeId};
use tokio::time::Instant;

use super::Router;
use crate::{
    attempt::{RetryContext, RetryDecision, decide_retry},
    node_handle::NodeHandle,
};

/// How many nodes may refuse a call because they have not prepared its version. The next one lets the call wait.
const MAX_NOT_READY: usize = 4;

/// How many nodes may fail to start the version of a call. Later calls avoid these nodes.
const MAX_FAILED_STARTS: u32 = 8;

/// The attempts of one call so far.
pub(super) struct CallHistory {
    /// The number of the next attempt, from 1.
    pub(super) attempt: u8,
    pub(super) tried: Vec<NodeId>,
    /// The workers that have failed the call before the caller retried it, the most recent first.
    failed_before: Vec<NodeId>,
    /// Nodes that could not be reached.
    failed_connects: u32,
    /// Nodes that have refused the call because they have not prepared its version.
    not_ready: usize,
    failed_starts: u32,
    was_retried: bool,
    pub(super) may_have_run: bool,
}

impl CallHistory {
    pub(super) fn new(attempt: u8, failed_before: Vec<NodeId>) -> Self {
        Self {
            attempt,
            tried: Vec::new(),
            failed_before,
            failed_connects: 0,
            not_ready: 0,
            failed_starts: 0,
            was_retried: false,
            may_have_run: false,
        }
    }

    pub(super) fn record_failure(&mut self, node: NodeId, error: &InvokeError) {
        self.tried.push(node);
        self.may_have_run |= error.reached == Reached::MaybeRan;
    }

    /// Whether the next node may refuse the call if it has not prepared the version.
    pub(super) fn allows_unready_node(&self, node_count: usize) -> bool {
        self.not_ready < MAX_NOT_READY && node_count > self.tried.len() + 1
    }
}

impl Router {
    /// The node for the next attempt: one that has not failed the call, or else the one that did so longest ago.
    pub(super) async fn choose_next_node(
        &self,
        sharing: Option<&SharingOptions>,
        target: &CallTarget,
        history: &CallHistory,
    ) -> Option<Arc<NodeHandle>> {
        for recent in (1..=history.failed_before.len()).rev() {
            let skipped = [&history.tried[..], &history.failed_before[..recent]].concat();
            let node = self.choose_node_for(sharing, target, &skipped).await;
            if let Some(node) = node.filter(|node| self.is_allowed(target, node.id, &skipped)) {
                return Some(node);
            }
        }
        self.choose_node_for(sharing, target, &history.tried).await
    }

    /// The node that gets a call after it has failed; none if it is not sent again.
    pub(super) async fn plan_retry(
        &self,
        error: &InvokeError,
        sharing: Option<&SharingOptions>,
        target: &CallTarget,
        deadline: Deadline,
        history: &mut CallHistory,
    ) -> Option<Arc<NodeHandle>> {
        let time_left = deadline.remaining();
        // Looked for first: without another node, the call takes nothing from the retry budget.
        let next = self.choose_next_node(sharing, target, history).await;
        let next = next.filter(|next| !self.lacks_version(target, next.id));
        // A loan would come from the queue that has just refused the call.
        let next = next.filter(|next| error.code != Code::Overloaded || self.has_share(target, next.id));
        let decision = match &next {
            None => RetryDecision::GiveUp,
            Some(next) if error.is_start_failure() => {
                self.decide_after_failed_start(next.id, target, time_left, history)
            }
            Some(_) => self.decide_retry(error, target, time_left, history),
        };
        match decision {
            RetryDecision::Retry | RetryDecision::Reroute => next,
            RetryDecision::GiveUp if time_left < self.config.min_remaining => None,
            RetryDecision::GiveUp => self.choose_outdated_node(error, target, &history.tried),
        }
    }

    /// The next node for a call that `node` has refused because the version is not ready there. The call was not
    /// attempted, so this does not use the retry budget. Without another node, the call returns to `node` and waits
    /// there.
    pub(super) async fn leave_unready_node(
        &self,
        node: Arc<NodeHandle>,
        sharing: Option<&SharingOptions>,
        target: &CallTarget,
        history: &mut CallHistory,
    ) -> Arc<NodeHandle> {
        self.metrics.not_ready.increment(1);
        let next = self.choose_next_node(sharing, target, history).await;
        match next.filter(|next| self.is_allowed(target, next.id, &[])) {
            Some(next) => {
                history.not_ready += 1;
                next
            }
            None => {
                history.not_ready = MAX_NOT_READY;
                node
            }
        }
    }

    /// Whether a call whose version cannot start on its node goes to `next`. It was not attempted, so this does not use
    /// the retry budget.
    fn decide_after_failed_start(
        &self,
        next: NodeId,
        target: &CallTarget,
        time_left: Duration,
        history: &mut CallHistory,
    ) -> RetryDecision {
        history.failed_starts += 1;
        let may_go_on = history.failed_starts < MAX_FAILED_STARTS && time_left >= self.config.min_remaining;
        if !may_go_on || !self.is_allowed(target, next, &[]) {
            return RetryDecision::GiveUp;
        }
        self.metrics.cannot_start.increment(1);
        RetryDecision::Reroute
    }

    /// Decides whether a failed call goes to another node, and counts it. A retry is taken from the budget.
    fn decide_retry(
        &self,
        error: &InvokeError,
        target: &CallTarget,
        time_left: Duration,
        history: &mut CallHistory,
    ) -> RetryDecision {
        let endpoints = self.endpoints();
        let version = endpoints.catalog.version(&target.function, target.version);
        let context = RetryContext {
            is_idempotent: version.is_some_and(|version| version.spec.idempotent),
            time_left,
            min_time_left: self.config.min_remaining,
            was_retried: history.was_retried,
            failed_connects: history.failed_connects,
            connect_attempts: self.config.connect_attempts,
        };
        let decision = decide_retry(error, context);
        match decision {
            RetryDecision::GiveUp => {}
            RetryDecision::Reroute => {
                history.failed_connects += 1;
                self.metrics.rerouted.increment(1);
            }
            RetryDecision::Retry => {
                let successes = self.successes.take();
                if !self.retry_budget.lock().try_take(Instant::now(), successes) {
                    self.metrics.over_budget.increment(1);
                    return RetryDecision::GiveUp;
                }
                history.was_retried = true;
                history.attempt = history.attempt.saturating_add(1);
                self.metrics.retried.increment(1);
            }
        }
        decision
    }
}
