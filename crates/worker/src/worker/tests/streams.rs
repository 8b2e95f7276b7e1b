//! Streams that functions hold themselves.

use std::future::poll_fn;

use http::Request;
use onrush_invoke::GuardedBody;
use onrush_runtime::{Artifact, Permit, PrepareError};

use super::*;

/// Answers with the request's headers. The body keeps the permit until it is dropped.
struct MirrorRuntime;

#[async_trait]
impl Runtime for MirrorRuntime {
    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Js
    }

    async fn prepare(&self, _: Artifact) -> Result<Arc<dyn Prepared>, PrepareError> {
        Ok(Arc::new(Self))
    }
}

#[async_trait]
impl Prepared for MirrorRuntime {
    async fn call(
        &self,
        call: Invocation,
        mut permit: Box<dyn Permit>,
        _: Arc<CallLife>,
    ) -> Result<Response<Body>, InvokeError> {
        poll_fn(|cx| permit.poll_compute(cx)).await?;
        permit.pause();
        let mut response = Response::new(Body::stream(GuardedBody::new("data".into(), permit)));
        *response.headers_mut() = call.request.headers().clone();
        Ok(response)
    }

    fn capacity(&self) -> usize {
        usize::MAX
    }
}

const EVENTS: (&str, &str) = ("content-type", "text/event-stream");

async fn get(node: &TestNode, function: &str, headers: &[(&str, &str)]) -> Result<Reply, InvokeError> {
    let request =
        headers.iter().fold(Request::get("http://host/"), |request, (name, value)| request.header(*name, *value));
    let call = Invocation {
        id: InvocationId::new(),
        target: CallTarget::new(name(function), VersionNumber(1), Revision(0)),
        deadline: Deadline::after(Duration::from_secs(30)),
        attempt: 1,
        sharing: None,
        event: None,
        request: request.body(Body::empty()).unwrap(),
    };
    node.worker.invoke(call).await
}

#[tokio::test(start_paused = true)]
async fn streams_beyond_their_limit_are_refused_and_leave_permits_for_other_calls() {
    let node = test_node_with(Config { max_running: 256, ..Config::default() }, Some(Arc::new(MirrorRuntime)));
    let mut streams = Vec::new();
    for (function, expected) in
        [("a", "function has reached its limit of 168"), ("b", "namespace has reached its limit of 201")]
    {
        let spec = FunctionSpec::new(RuntimeKind::Js, ArtifactRef { digest: Digest([1; 32]), size: 1 });
        node.commit(Command::PutFunction { name: name(function), spec, expected: None }).await;
        let error = loop {
            match get(&node, function, &[EVENTS]).await {
                Ok(stream) => streams.push(stream),
                Err(error) => break error,
            }
        };
        assert!(error.code == Code::Unavailable && error.message().contains(expected), "{error}");
    }

    let announced = get(&node, "a", &[("accept", "text/event-stream")]).await.unwrap_err();
    assert_eq!(announced.reached, Reached::NotSent);
    get(&node, "a", &[]).await.unwrap();
    get(&node, "b", &[("accept", "text/event-stream"), EVENTS, ("grip-hold", "stream")]).await.unwrap();
    streams.swap_remove(0);
    get(&node, "a", &[EVENTS]).await.unwrap();
}
