//! Operations from any node: on this node's replica, or on that of another node.

use std::time::Duration;

use onrush_kv::{Consistency, StoreError};
use onrush_proto::stores::{StoreOperation, StoreReply, StoreRequest};
use onrush_raft::GroupId;
use onrush_types::{Code, NodeId};
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::{GroupHost, hosted_group::LocalAttempt};

/// The pause after all nodes with a replica were asked in vain.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl GroupHost {
    /// Executes an operation. Writes are repeated until they have an outcome: their request id makes that safe.
    pub(crate) async fn execute_anywhere(
        &self,
        group: GroupId,
        operation: StoreOperation,
        consistency: Consistency,
    ) -> Result<StoreReply, StoreError> {
        let deadline = Instant::now() + self.config.timeout;
        self.wait_until_formed(group, deadline).await?;
        let is_write = matches!(operation, StoreOperation::Write(_));
        let mut request = StoreRequest { group: group.0, timeout: self.config.timeout, consistency, operation };
        // After that, no refusal proves that nothing was written.
        let mut may_have_written = false;
        loop {
            request.timeout = deadline.saturating_duration_since(Instant::now());
            let reply = match self.hosted(group).filter(|hosted| hosted.can_serve(consistency)) {
                Some(hosted) => match hosted.try_execute(request.clone()).await {
                    LocalAttempt::Finished(Err(error)) if may_have_written => {
                        return Err(StoreError::new(Code::OutcomeUnknown, error.to_string()));
                    }
                    LocalAttempt::Finished(reply) => return reply,
                    LocalAttempt::Abandoned(error) => Err(error),
                },
                None => self.execute_remotely(group, &mut request, deadline).await,
            };
            let error = match reply {
                Err(error) if may_have_written || is_worth_a_retry(error.code()) => error,
                decided => return decided,
            };
            may_have_written |= is_write && is_outcome_unknown(error.code());
            if Instant::now() + RETRY_PAUSE >= deadline {
                let code = if may_have_written { Code::OutcomeUnknown } else { Code::Unavailable };
                return Err(StoreError::new(code, error.to_string()));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks the nodes with a replica one after the other. They share the time until `deadline`.
    pub(crate) async fn execute_remotely(
        &self,
        group: GroupId,
        request: &mut StoreRequest,
        deadline: Instant,
    ) -> Result<StoreReply, StoreError> {
        let mut failure = StoreError::new(Code::Unavailable, "no node with a replica of the store is known");
        for node in self.order_replicas(group) {
            match self.context.peers.execute(node, request).await {
                Err(error) if is_outcome_unknown(failure.code()) || is_worth_a_retry(error.code()) => {
                    debug!(%node, %error, "store request failed, asking another node");
                    // Another node's refusal must not hide that this one may have written.
                    if !is_outcome_unknown(failure.code()) {
                        failure = error;
                    }
                }
                decided => {
                    self.last_answered.lock().insert(group, node);
                    return decided;
                }
            }
            request.timeout = deadline.saturating_duration_since(Instant::now());
            if request.timeout.is_zero() {
                break;
            }
        }
        Err(failure)
    }

    /// The other nodes with a replica, the most promising first. A request over a link that drops its packets uses up
    /// its whole time, and the link to the leader is the usual reason why this node's replica does not serve.
    pub(crate) fn order_replicas(&self, group: GroupId) -> Vec<NodeId> {
        let mut nodes = self.context.other_replicas(group);
        let hosted = self.hosted(group);
        let unreachable = hosted.as_ref().and_then(|hosted| hosted.group.unreachable_leader());
        nodes.retain(|node| Some(*node) != unreachable);

        let lagging = hosted.filter(|hosted| hosted.group.is_behind() || hosted.group.is_cut_off());
        let leaders = lagging.map(|hosted| hosted.group.leading_peers()).unwrap_or_default();
        let last_answered = self.last_answered.lock().get(&group).copied();
        let view = self.context.view.borrow();
        nodes.sort_by_key(|node| (!view.is_alive(*node), leaders.contains(node), Some(*node) != last_answered));
        nodes
    }
}

/// Whether another node, or the same one a little later, may succeed.
const fn is_worth_a_retry(code: Code) -> bool {
    matches!(code, Code::Unavailable) || is_outcome_unknown(code)
}

/// Whether a write that failed like this may have taken effect.
const fn is_outcome_unknown(code: Code) -> bool {
    matches!(code, Code::DeadlineExceeded | Code::OutcomeUnknown)
}
