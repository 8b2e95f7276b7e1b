//! Loans of permits. The shares of a function's `concurrency` never move because a worker fails its calls or is behind:
//! another worker runs the call, and the first one counts it.

use std::{future::poll_fn, time::Duration};

use async_trait::async_trait;
use onrush_invoke::{HeldPermits, Invocation, InvokeError, LentPermit, PermitPeer, PermitRequest, Reached};
use onrush_runtime::Permit as _;
use onrush_types::{Code, FunctionName, NodeId};

use super::Worker;
use crate::{
    admission::AdmissionRequest, function_table::LoanGuard, refusal::deadline_error, version_cache::CachedVersion,
};

impl Worker {
    /// `None` if the call runs on this node's own share.
    pub(super) fn permit_request(call: &Invocation, version: &CachedVersion) -> Option<PermitRequest> {
        Some(PermitRequest {
            lender: call.target.lender?,
            function: call.target.function.clone(),
            cap: version.concurrency_cap()?,
            deadline: call.deadline,
            is_background: call.is_background(),
        })
    }

    /// How many calls of a version may run on this node. With loans, that is the whole cap.
    pub(super) fn max_calls(&self, version: &CachedVersion, capacity: usize, has_loan: bool) -> usize {
        match version.concurrency_cap().filter(|_| has_loan) {
            Some(cap) => capacity.min(cap as usize),
            None => self.concurrency_cap(version, capacity),
        }
    }

    /// Returns `None` without a request, or if the lender gives no permit and this node has a share of its own.
    pub(super) async fn borrow_permit(
        &self,
        request: Option<PermitRequest>,
    ) -> Result<Option<LentPermit>, InvokeError> {
        let Some(request) = request else { return Ok(None) };
        let mut view = self.view.clone();
        let has_died = async { view.wait_for(|view| !view.is_alive(request.lender)).await.is_ok() };
        let mut refusal = tokio::select! {
            biased;
            true = has_died => {
                let why = "the node that had the function's concurrency has just failed; retry";
                InvokeError::refused(Code::Unavailable, why).retry_after(Duration::from_secs(1))
            }
            loan = self.lenders.lend(request.clone()) => match loan {
                Ok(permit) => return Ok(Some(permit)),
                Err(refusal) => refusal,
            },
        };
        self.refresh_nodes();
        if self.serving_nodes.share_of_cap(request.cap, &request.function) > 0 {
            return Ok(None);
        }
        // The gateway would take the lender's load for this node's.
        refusal.load = None;
        Err(refusal)
    }
}

#[async_trait]
impl PermitPeer for Worker {
    async fn lend(&self, request: PermitRequest) -> Result<LentPermit, InvokeError> {
        let late = |_| deadline_error(Reached::NotSent);
        let function = self.admission.function(&request.function);
        let reservation = self.admission.reserve(&request.function, 0)?;
        let share = request.deadline.bound(self.claim_share(&request.function, &function, request.cap)).await;
        let share = share.map_err(late)?;
        // Without a share, nothing is lent, and the calls that wait here must not be held up.
        let guard = (share > 0).then(|| LoanGuard::new(&function.running, share));
        let mut permit = reservation.admit(&AdmissionRequest {
            function: if request.is_background { function.background() } else { &function },
            concurrency_cap: share,
            body_bytes: 0,
            has_body: false,
            deadline: request.deadline.instant(),
            timeout: Duration::ZERO,
            // The borrower ends the call, possibly after the deadline.
            is_streaming: true,
            attempt: 1,
        })?;
        request.deadline.bound(poll_fn(|cx| permit.poll_compute(cx))).await.map_err(late)??;
        permit.pause();
        // The guard is dropped first, so that the end of the permit starts all calls that may then run.
        Ok(Box::new((guard, permit)))
    }

    async fn count_held(&self, _: NodeId, name: &FunctionName, cap: u32) -> HeldPermits {
        let function = self.admission.function(name);
        let announced = function.claim.shrink(self.serving_nodes.share_of_cap(cap, name));
        self.count_held_here(&function, announced)
    }
}
