//! Functions with a `concurrency`, of which a failing or lagging worker has a share.

use onrush_catalog::cap_holders;
use onrush_types::ClusterVersion;

use super::*;

/// Three workers at this cluster version, and the one that has the function's first permit.
async fn capped_cluster(cap: u32, level: ClusterVersion) -> (Cluster, NodeId) {
    let cluster = cluster(3, true, many_retries());
    cluster.store.set_level(level);
    cluster.deploy(|spec| spec.limits.concurrency = Some(cap)).await;
    (cluster, cap_holders(cap, &target().function, &[1, 2, 3].map(NodeId))[0])
}

impl Cluster {
    fn node(&self, id: NodeId) -> &TestNode {
        &self.nodes[usize::try_from(id.0).unwrap() - 1]
    }

    fn loans(&self) -> Vec<NodeId> {
        self.nodes.iter().flat_map(|node| node.lenders.lock().clone()).flatten().collect()
    }

    async fn count_failures(&self, calls: usize) -> usize {
        let mut failures = 0;
        for _ in 0..calls {
            failures += usize::from(self.call(Body::empty()).await.is_err());
        }
        failures
    }
}

fn trap() -> Behavior {
    Behavior::Fail(InvokeError::function(Code::FunctionFailed, "trap").with_load(LoadReport::default()))
}

#[tokio::test(start_paused = true)]
async fn other_workers_run_the_calls_of_a_failing_worker_on_its_share_until_it_is_mended() {
    let (cluster, holder) = capped_cluster(1, ClusterVersion::NEWEST).await;
    cluster.node(holder).set(trap());
    assert_eq!(cluster.count_failures(50).await, 4);
    assert_eq!(cluster.loans(), [holder; 46]);

    cluster.node(holder).set(Behavior::Echo);
    tokio::time::advance(Duration::from_secs(5)).await;
    assert_eq!(cluster.count_failures(50).await, 0);
    assert_eq!(cluster.loans().len(), 46);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_missed_the_version_lends_as_much_as_its_share() {
    for (cap, expected_loans) in [(1, 600..=600), (30, 140..=260)] {
        let (cluster, holder) = capped_cluster(cap, ClusterVersion::NEWEST).await;
        cluster.leave_behind(&[holder.0]);
        cluster.deploy(|spec| (spec.limits.concurrency, spec.idempotent) = (Some(cap), true)).await;
        for _ in 0..10 {
            assert_eq!(cluster.call_newest().await, 60);
        }
        let loans = cluster.loans();
        assert!(expected_loans.contains(&loans.len()) && loans.iter().all(|lender| *lender == holder), "{loans:?}");
        assert_eq!(cluster.node(holder).calls(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_cannot_reach_its_lender_is_avoided() {
    let (cluster, holder) = capped_cluster(1, ClusterVersion::NEWEST).await;
    cluster.node(holder).set(trap());
    cluster.count_failures(5).await;
    let borrower = cluster.nodes.iter().find(|node| node.lenders.lock().contains(&Some(holder))).unwrap();
    let no_answer = InvokeError::refused(Code::Unavailable, "the lender does not answer");
    borrower.set(Behavior::Fail(no_answer.with_load(LoadReport::default())));

    let failures = cluster.count_failures(50).await;
    assert!(borrower.calls() <= 5, "{} calls went to the worker without a link", borrower.calls());
    assert_eq!(failures, 0);
}

#[tokio::test(start_paused = true)]
async fn no_call_fails_if_workers_refuse_because_calls_hang_there() {
    let (cluster, holder) = capped_cluster(1, ClusterVersion::NEWEST).await;
    cluster.node(holder).set(Behavior::Hang);
    for _ in 0..3 {
        assert_eq!(cluster.count_failures(20).await, 0);
        tokio::time::advance(Duration::from_secs(5)).await;
    }
    assert_eq!(cluster.loans(), [holder; 60]);
    let avoided: Vec<_> = cluster.router.avoided_workers().into_iter().map(|it| (it.worker, it.reason)).collect();
    assert_eq!(avoided, [(holder, "calls hang there".to_owned())]);

    cluster.nodes.iter().for_each(|node| node.set(Behavior::Hang));
    assert_eq!(cluster.count_failures(20).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_call_that_the_holder_refuses_for_load_asks_for_no_loan() {
    let (cluster, holder) = capped_cluster(1, ClusterVersion::NEWEST).await;
    cluster.node(holder).set(overloaded());
    assert_eq!((cluster.count_failures(5).await, cluster.calls_of_used_nodes()), (5, vec![5]));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_lent_while_a_node_of_the_previous_release_may_be_a_member() {
    let (cluster, holder) = capped_cluster(1, ClusterVersion::OLDEST).await;
    cluster.node(holder).set(trap());
    assert_eq!((cluster.count_failures(20).await, cluster.loans()), (20, Vec::new()));
}
