//! Three gateways and three workers; each key has one owner.

use super::*;

/// Sends calls with cluster scope to the owner of their key, and others to the first worker.
struct OwnerRouter(Vec<Arc<CachingInvoke>>);

#[async_trait]
impl Invoke for OwnerRouter {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let owner = call.sharing.as_ref().map_or(0, |sharing| usize::from(sharing.key.0[0]) % self.0.len());
        self.0[owner].invoke(call).await
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_scope_executes_once_and_gateway_scope_once_per_gateway() {
    for (scope, executions) in [(SharingScope::Cluster, 1), (SharingScope::Gateway, 3)] {
        let function = FakeFunction::slow(&[("cache-control", "max-age=60")]);
        let workers: Vec<_> =
            (0..3).map(|_| shared_with(Config::default(), &function, SharingScope::Cluster)).collect();
        let routes: Arc<dyn Invoke> = Arc::new(OwnerRouter(workers));
        let gateways: Vec<_> = (0..3)
            .map(|_| CachingInvoke::new(Config::default(), parts(), Arc::clone(&routes), SharingScope::Gateway))
            .collect();
        let sharing = SharingOptions { scope, ..both() };
        let (one, two, three) = tokio::join!(
            fetch_many(&gateways[0], &sharing, 1_000),
            fetch_many(&gateways[1], &sharing, 1_000),
            fetch_many(&gateways[2], &sharing, 1_000),
        );
        let all: Vec<_> = [one, two, three].concat().into_iter().map(Result::unwrap).collect();
        assert_eq!((function.calls(), all.len()), (executions, 3_000));
        let collapsed = all.iter().filter(|(_, cache_status, _)| cache_status.ends_with("; collapsed")).count();
        assert_eq!(collapsed, 3_000 - executions);
    }
}
