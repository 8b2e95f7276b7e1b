//! Shares that move while calls run, and a worker on which calls hang.

use onrush_invoke::Fallback;
use onrush_types::ClusterVersion;

use super::*;

impl TestNode {
    /// Shows this node that the first of the two workers drains, or no longer does.
    fn see_drain(&self, node: NodeId, draining: bool) {
        self.view.send_modify(|view| {
            Arc::make_mut(Arc::make_mut(view).nodes.get_mut(&node).unwrap()).draining = draining;
        });
        self.worker.refresh_nodes();
    }

    /// Starts a call after a delay. Returns the whole seconds from `began` until it has ended.
    async fn run_later(&self, target: &CallTarget, delay_ms: u64, path: &str, began: Instant) -> u64 {
        sleep(Duration::from_millis(delay_ms)).await;
        let reply = self.worker.invoke(call(target, path, Duration::from_secs(60))).await.unwrap();
        reply.response.into_body().collect(100).await.unwrap();
        began.elapsed().as_secs()
    }
}

#[tokio::test(start_paused = true)]
async fn a_share_is_used_only_after_the_calls_that_run_or_wait_on_its_former_holder() {
    let Workers { lender: first, borrower: second, target, .. } = workers(1).await;
    let id = target.lender.unwrap();
    let targets = [deploy_capped(&first, 1).await, CallTarget { lender: None, ..target }];
    for (former, next, draining) in [(0, 1, true), (1, 0, false), (0, 1, true)] {
        let nodes = [&first, &second];
        let began = Instant::now();
        let earlier =
            join_all([0, 0].map(|delay| nodes[former].run_later(&targets[former], delay, "/sleep/3000", began)));
        let later = async {
            sleep(Duration::from_millis(500)).await;
            nodes.iter().for_each(|node| node.see_drain(id, draining));
            nodes[next].run_later(&targets[next], 0, "/", began).await
        };
        assert_eq!(join(earlier, later).await, (vec![3, 6], 6), "the call has run beside another one");
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_holder_that_has_not_seen_its_share_move_gives_it_up() {
    let Workers { lender: first, borrower: second, target, .. } = workers(1).await;
    let at_first = deploy_capped(&first, 1).await;
    first.call(&at_first, "/").await.unwrap();
    second.see_drain(target.lender.unwrap(), true);
    second.call(&CallTarget { lender: None, ..target }, "/").await.unwrap();

    let error = first.call(&at_first, "/").await.expect_err("both workers use the only permit");
    assert_eq!((error.code, error.reached), (Code::DeadlineExceeded, Reached::NotSent));
}

#[tokio::test(start_paused = true)]
async fn a_borrowed_call_counts_after_its_lender_has_died_or_restarted() {
    for has_restarted in [false, true] {
        let Workers { borrower, borrower_id, target, .. } = workers(1).await;
        let id = target.lender.unwrap();
        let restarted = numbered_node(id, Config::default(), None);
        restarted.view.send_replace(view_of(id.0, &[1, 2]));
        restarted.worker.refresh_nodes();
        restarted.lender.0.get_or_init(|| Arc::clone(&borrower.worker));

        let began = Instant::now();
        let later = async {
            sleep(Duration::from_millis(500)).await;
            if has_restarted {
                return restarted.run_later(&deploy_capped(&restarted, 1).await, 0, "/", began).await;
            }
            borrower.view.send_replace(view_of(borrower_id, &[borrower_id]));
            borrower.run_later(&target, 0, "/", began).await
        };
        assert_eq!(join(borrower.run_later(&target, 0, "/sleep/3000", began), later).await, (3, 3));
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_whose_only_permit_has_hung_leaves_calls_to_others_for_a_while_and_still_lends() {
    let Workers { lender, borrower, target, .. } = workers(1).await;
    lender.store.set_level(ClusterVersion::NEWEST);
    let staying = deploy_capped(&lender, 1).await;
    let movable = CallTarget { fallback: Fallback { earlier_version: false, other_node: true }, ..staying.clone() };
    assert_eq!(lender.call(&movable, "/sleep/9000").await.unwrap_err().code, Code::DeadlineExceeded);

    let refusal = lender.call(&movable, "/").await.expect_err("the next call could hang too");
    assert!(refusal.code == Code::Behind && refusal.is_start_failure(), "{refusal}");
    borrower.call(&target, "/").await.unwrap();
    lender.call(&staying, "/").await.unwrap();
    sleep(Duration::from_secs(251)).await;
    lender.call(&movable, "/").await.unwrap();
}
