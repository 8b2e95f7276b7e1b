//! Calls that run on another worker's share of their function's `concurrency`.

use std::sync::OnceLock;

use futures::future::{join, join_all};
use onrush_catalog::cap_holders;
use onrush_invoke::{HeldPermits, LentPermit, PermitRequest};
use tokio::time::sleep;

use super::*;

mod moving_shares;

/// The other worker. Without one, it never answers.
#[derive(Default)]
pub(super) struct TestLender(OnceLock<Arc<Worker>>);

#[async_trait]
impl PermitPeer for TestLender {
    async fn lend(&self, request: PermitRequest) -> Result<LentPermit, InvokeError> {
        let Some(worker) = self.0.get() else { return std::future::pending().await };
        worker.lend(request).await
    }

    async fn count_held(&self, node: NodeId, function: &FunctionName, cap: u32) -> HeldPermits {
        let Some(worker) = self.0.get() else { return HeldPermits::default() };
        worker.count_held(node, function, cap).await
    }
}

/// Two workers, of which the lender has the first permit of the function `f`.
struct Workers {
    lender: TestNode,
    borrower: TestNode,
    borrower_id: u64,
    /// For calls that borrow their permit.
    target: CallTarget,
}

async fn deploy_capped(node: &TestNode, cap: u32) -> CallTarget {
    node.deploy("f", Limits { concurrency: Some(cap), ..Limits::default() }).await
}

/// Only the borrower's catalog has the function.
async fn unconnected_workers(cap: u32) -> Workers {
    let ids = cap_holders(2, &name("f"), &[NodeId(1), NodeId(2)]);
    let [lender, borrower] = [ids[0], ids[1]].map(|id| {
        let node = numbered_node(id, Config::default(), None);
        node.view.send_replace(view_of(id.0, &[1, 2]));
        node.worker.refresh_nodes();
        node
    });
    let target = CallTarget { lender: Some(ids[0]), ..deploy_capped(&borrower, cap).await };
    Workers { lender, borrower, borrower_id: ids[1].0, target }
}

async fn workers(cap: u32) -> Workers {
    let workers = unconnected_workers(cap).await;
    workers.borrower.lender.0.get_or_init(|| Arc::clone(&workers.lender.worker));
    workers.lender.lender.0.get_or_init(|| Arc::clone(&workers.borrower.worker));
    workers
}

/// The whole seconds that three calls of one second take on each of these nodes together.
async fn seconds_for_calls(calls: [(&TestNode, &CallTarget); 2]) -> u64 {
    let started = Instant::now();
    let calls = calls.repeat(3).into_iter().map(|(node, target)| async move {
        let reply = node.worker.invoke(call(target, "/sleep/1000", Duration::from_secs(30))).await.unwrap();
        reply.response.into_body().collect(100).await.unwrap();
    });
    join_all(calls).await;
    started.elapsed().as_secs()
}

#[tokio::test(start_paused = true)]
async fn a_borrowed_permit_counts_against_the_share_of_its_lender() {
    let Workers { lender, borrower, target, .. } = workers(1).await;
    let at_lender = deploy_capped(&lender, 1).await;
    assert_eq!(seconds_for_calls([(&borrower, &target), (&lender, &at_lender)]).await, 6);
    assert_eq!((lender.worker.in_flight(), borrower.worker.in_flight()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_borrower_keeps_its_own_share_and_the_lender_need_not_know_the_function() {
    let Workers { lender: _lender, borrower, target, .. } = workers(2).await;
    let own = CallTarget { lender: None, ..target.clone() };
    assert_eq!(seconds_for_calls([(&borrower, &target), (&borrower, &own)]).await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_call_without_a_loan_runs_only_on_a_share_of_the_borrower() {
    for (cap, refusal) in [(1, Some((Code::Unavailable, Reached::NotSent))), (2, None)] {
        let Workers { lender, borrower, target, .. } = workers(cap).await;
        lender.worker.drain();
        assert_eq!(borrower.call(&target, "/").await.err().map(|error| (error.code, error.reached)), refusal);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_stops_waiting_for_a_lender_that_has_died() {
    let Workers { borrower, borrower_id, target, .. } = unconnected_workers(1).await;
    let death = async {
        sleep(Duration::from_secs(1)).await;
        borrower.view.send_replace(view_of(borrower_id, &[borrower_id]));
    };
    join(borrower.call(&target, "/"), death).await.0.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_lender_with_an_older_version_without_a_cap_lends_no_more_than_its_share() {
    let Workers { lender, target, .. } = workers(1).await;
    let uncapped = lender.deploy("f", Limits::default()).await;
    let request = PermitRequest {
        lender: target.lender.unwrap(),
        function: target.function,
        cap: 1,
        deadline: Deadline::after(Duration::from_secs(5)),
        is_background: false,
    };
    let first = lender.worker.lend(request.clone()).await.unwrap();
    let (second, _) = join(lender.worker.lend(request), lender.call(&uncapped, "/")).await;
    assert!(second.is_err(), "two permits of one are lent");

    drop(first);
    assert_eq!(seconds_for_calls([(&lender, &uncapped); 2]).await, 1);
}
