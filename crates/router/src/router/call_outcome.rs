//! What the outcome of a call says about its version on its worker, also if the caller does not wait for it.

use onrush_invoke::{CallTarget, Deadline, EVENT_FAILED, EVENT_OUTCOME, Invocation, InvokeError, Reached, Reply};
use onrush_types::{AvoidedWorker, Code, InvocationId, NodeId};
use tokio::time::Instant;

use super::Router;
use crate::{
    attempt::is_connect_failure,
    failed_calls::FailedCalls,
    policy::{Failure, FinishedCall, to_micros},
    version_health::describe_failure,
};

/// A call on its way to a worker. If it is dropped without an outcome, its caller has left.
pub(super) struct SentCall<'a> {
    router: &'a Router,
    target: &'a CallTarget,
    /// The hash of the target.
    version: u64,
    worker: NodeId,
    id: InvocationId,
    deadline: Deadline,
    pub(super) started_at: Instant,
    is_background: bool,
    is_event: bool,
    /// The worker may be waiting for the client.
    is_upload: bool,
    /// The worker was asked to refuse the call if it has not prepared the version yet.
    may_be_unready: bool,
    /// The worker needs a permit from another one.
    is_borrowing: bool,
    is_trial: bool,
    has_outcome: bool,
}

impl<'a> SentCall<'a> {
    pub(super) fn new(
        router: &'a Router,
        target: &'a CallTarget,
        version: u64,
        worker: NodeId,
        call: &Invocation,
    ) -> Self {
        let started_at = Instant::now();
        Self {
            router,
            target,
            version,
            worker,
            id: call.id,
            deadline: call.deadline,
            started_at,
            is_background: call.is_background(),
            is_event: call.event.is_some(),
            is_upload: call.request.body().whole_len().is_none(),
            may_be_unready: call.target.fallback.other_node,
            is_borrowing: call.target.lender.is_some(),
            is_trial: router.versions.start_trial(version, worker, || router.micros_since_start(started_at)),
            has_outcome: false,
        }
    }

    /// Returns whether the call has succeeded. A status of 4xx is the client's fault.
    pub(super) fn record_reply(&mut self, reply: &Reply, now: Instant) -> bool {
        let is_event_error =
            self.is_event && reply.response.headers().get(EVENT_OUTCOME).is_some_and(|found| *found == EVENT_FAILED);
        let has_failed = is_event_error || reply.response.status().is_server_error();
        self.has_outcome = true;
        self.record(has_failed.then_some(Failure::Error), now);
        !has_failed
    }

    pub(super) fn record_error(&mut self, error: &InvokeError) {
        self.has_outcome = true;
        let failure = match error.code {
            Code::Behind if error.is_start_failure() => Failure::Hanging,
            _ if error.is_start_failure() => Failure::CannotStart,
            Code::Behind if !self.may_be_unready => Failure::Behind,
            // It has waited in the queue of its lender.
            Code::DeadlineExceeded if self.is_borrowing && error.reached == Reached::NotSent => return,
            Code::DeadlineExceeded => Failure::Timeout,
            // The worker does not reach its lender.
            Code::Unavailable if self.is_borrowing && !is_connect_failure(error) => Failure::Error,
            code if error.reached == Reached::MaybeRan && code.properties().http >= 500 => Failure::Error,
            // A refusal concerns the load of the node or the request, and a failed connection the whole node.
            _ => return,
        };
        self.record(Some(failure), Instant::now());
    }

    fn record_abandoned(&self) {
        let now = Instant::now();
        let waited = to_micros(now.saturating_duration_since(self.started_at));
        if now >= self.deadline.instant() {
            self.record(Some(Failure::Timeout), now);
        } else if !self.is_upload && !self.is_borrowing && waited >= self.router.model.overdue_after(self.version) {
            self.record(Some(Failure::Overdue), now);
        }
    }

    fn record(&self, failure: Option<Failure>, now: Instant) {
        let Self { router, target, version, worker, is_trial, .. } = *self;
        if failure.is_none() && !router.versions.is_tracked(version) {
            return;
        }
        let endpoints = router.endpoints();
        if endpoints.list.len() < 2 {
            return;
        }
        let call = FinishedCall { worker: worker.0, failure, is_trial, now: router.micros_since_start(now) };
        let is_avoided = router.versions.record(version, target, call, &endpoints.numbers, router.params.backoff);

        let Some(failure) = failure else { return };
        router.failed_calls(self.is_background).record(self.id, worker);
        if is_avoided {
            router.metrics.excluded.increment(1);
            let CallTarget { function, version, .. } = target;
            tracing::info!(node = %worker, %function, %version, reason = describe_failure(failure), "worker avoided");
        }
    }
}

impl Drop for SentCall<'_> {
    fn drop(&mut self) {
        if !self.has_outcome {
            self.record_abandoned();
        }
        if self.is_trial {
            self.router.versions.finish_trial(self.version, self.worker);
        }
    }
}

impl Router {
    /// The serving workers that this gateway avoids, because a function fails there and not on others.
    pub fn avoided_workers(&self) -> Vec<AvoidedWorker> {
        let endpoints = self.endpoints();
        let exists = |target: &CallTarget| endpoints.catalog.version(&target.function, target.version).is_some();
        let mut avoided = self.versions.report(self.micros_since_start(Instant::now()), exists);
        avoided.retain(|avoided| endpoints.index_of(avoided.worker).is_some());
        avoided
    }

    /// The workers that have failed earlier attempts of a call, the most recent first.
    pub(super) fn find_failed_workers(&self, call: &Invocation) -> Vec<NodeId> {
        let is_background = call.is_background();
        if call.attempt > 1 || is_background {
            self.failed_calls(is_background).workers_of(call.id)
        } else {
            Vec::new()
        }
    }

    /// Asynchronous calls are retried after minutes, so a flood of other failures must not displace theirs.
    const fn failed_calls(&self, is_background: bool) -> &FailedCalls {
        if is_background { &self.failed_background_calls } else { &self.failed_foreground_calls }
    }
}
