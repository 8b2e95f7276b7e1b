//! Preparations that wait for a core.

use futures::future::join_all;
use onrush_runtime::{Artifact, PrepareError};

use super::*;

/// Takes an hour for each script.
struct StarvedRuntime;

#[async_trait]
impl Runtime for StarvedRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Js
    }

    async fn prepare(&self, artifact: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        tokio::time::sleep(Duration::from_hours(1)).await;
        FakeRuntime::new().prepare(artifact).await
    }
}

#[tokio::test(start_paused = true)]
async fn slow_preparations_succeed_and_do_not_hold_up_another_runtime() {
    let node = test_node_with(Config::default(), Some(Arc::new(StarvedRuntime)));
    let scripts = ["a", "b", "c"].map(name);
    for script in &scripts {
        let spec = FunctionSpec::new(RuntimeKind::Js, ArtifactRef { digest: Digest([1; 32]), size: 1 });
        node.commit(Command::PutFunction { name: script.clone(), spec, expected: None }).await;
    }
    let component = node.deploy("component", Limits::default()).await;

    let prepared = join_all(scripts.iter().map(|script| node.worker.await_ready(script, VersionNumber(1))));
    let (prepared, reply) = tokio::join!(biased; prepared, node.call(&component, "/"));
    assert_eq!(reply.unwrap().response.status(), 200);
    assert_eq!(prepared, [Ok(()), Ok(()), Ok(())]);
}

#[tokio::test(start_paused = true)]
async fn a_download_that_hangs_fails_the_preparation() {
    let node = test_node(Config::default());
    let target = node.deploy("f", Limits::default()).await;
    node.artifacts.gate.forget_permits(usize::MAX);
    let why = node.worker.await_ready(&target.function, target.version).await.unwrap_err();
    assert!(why.contains("prepare-timeout"), "{why}");
}
