//! Workers that are behind in the catalog.

use onrush_types::{EncryptedValue, KeyId, SecretName};

use super::*;

impl Cluster {
    /// Four workers, of which the first is the gateway. Their function has the secret `key`.
    async fn with_secret() -> Self {
        let cluster = cluster(4, true, Config::default());
        cluster.set_secret("key").await;
        cluster.deploy(|spec| spec.secrets = ["key".to_owned()].into()).await;
        cluster
    }

    async fn set_secret(&self, name: &str) {
        let name = SecretName::new(target().function.namespace, name.parse().unwrap());
        let revision = self.store.watch().borrow().revision;
        let value = EncryptedValue { key: KeyId(1), bytes: vec![revision.0.to_le_bytes()[0]; 50].into() };
        let proposal = Proposal { request: RequestId::new(), at_ms: 0, command: Command::SetSecret { name, value } };
        self.store.commit(proposal, Duration::from_secs(1)).await.unwrap().accepted().unwrap();
    }

    /// These workers miss all changes from now on.
    pub(super) fn leave_behind(&self, lagging: &[u64]) {
        let behind_at = Some(self.store.watch().borrow().revision);
        let mut view = ClusterView::clone(&self.view.borrow());
        for id in lagging {
            view.nodes.insert(NodeId(*id), Arc::new(NodeInfo { behind_at, ..NodeInfo::clone(&info(*id)) }));
        }
        self.view.send_replace(Arc::new(view));
    }

    /// Sends 60 calls of the newest version concurrently. Returns how many succeeded.
    pub(super) async fn call_newest(&self) -> usize {
        let version = self.store.watch().borrow().functions[&target().function].latest.clone();
        self.nodes.iter().for_each(|node| node.service_time_ms.store(50, Ordering::SeqCst));
        let calls = (0..60).map(|_| {
            let target = CallTarget::new(version.function.clone(), version.number, version.revision);
            self.router.invoke(Invocation { target, ..call(Body::empty()) })
        });
        join_all(calls).await.iter().filter(|reply| reply.is_ok()).count()
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_gets_no_calls_of_a_function_whose_secret_or_version_it_has_missed() {
    for misses_version in [false, true] {
        let cluster = Cluster::with_secret().await;
        cluster.leave_behind(&[2, 3]);
        if misses_version {
            cluster.deploy(|spec| spec.idempotent = true).await;
        } else {
            cluster.set_secret("key").await;
        }
        assert_eq!(cluster.call_newest().await, 60);
        assert_eq!(cluster.calls()[1..3], [0, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_has_missed_only_other_changes_keeps_its_calls() {
    let cluster = Cluster::with_secret().await;
    cluster.leave_behind(&[2, 3]);
    cluster.set_secret("other").await;
    assert_eq!(cluster.call_newest().await, 60);
    assert_eq!(cluster.calls_of_used_nodes().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_worker_with_an_old_secret_gets_the_calls_that_current_workers_refuse_for_load() {
    let cluster = Cluster::with_secret().await;
    cluster.leave_behind(&[3, 4]);
    cluster.set_secret("key").await;
    cluster.nodes[..2].iter().for_each(|node| node.set(overloaded()));
    assert_eq!(cluster.call_newest().await, 60);
}

#[tokio::test(start_paused = true)]
async fn a_refused_call_is_not_sent_to_a_worker_without_its_version() {
    let cluster = Cluster::with_secret().await;
    cluster.leave_behind(&[2, 3, 4]);
    cluster.deploy(|spec| spec.idempotent = true).await;
    cluster.nodes[0].set(overloaded());
    assert_eq!(cluster.call_newest().await, 0);
    assert_eq!(cluster.calls(), [60, 0, 0, 0]);
}
