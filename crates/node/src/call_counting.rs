//! Counts each call once in the cluster: on the node that has taken it from its client. The gateway counts its own
//! calls, [`CountedInvoke`] those of the API. Workers count again what they run, for the numbers of their node.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use http::{Method, uri::PathAndQuery};
use onrush_invoke::{Deadline, Invocation, Invoke, InvokeError, Reply};
use onrush_seams::WallClock;
use onrush_stats::{CallStats, EndedCall, FailedCall};
use onrush_types::{CallOutcome, Code, FunctionName, InvocationId, Origin, VersionNumber};
use onrush_worker::Worker;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

/// Counts the calls that other components than the gateway take from clients.
pub(crate) struct CountedInvoke {
    pub(crate) next: Arc<dyn Invoke>,
    pub(crate) calls: Arc<CallStats>,
}

#[async_trait]
impl Invoke for CountedInvoke {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let mut running = RunningCall {
            calls: Some(&self.calls),
            function: call.target.function.clone(),
            version: call.target.version,
            id: call.id,
            method: call.request.method().clone(),
            path: call.request.uri().path_and_query().cloned(),
            started: Instant::now(),
            deadline: call.deadline,
        };
        let result = self.next.invoke(call).await;
        running.count(Some(&result));
        result
    }
}

/// A call that is counted when it is dropped at the latest, so that cancelled ones count too.
struct RunningCall<'a> {
    /// `None` once it is counted.
    calls: Option<&'a CallStats>,
    function: FunctionName,
    version: VersionNumber,
    id: InvocationId,
    method: Method,
    path: Option<PathAndQuery>,
    started: Instant,
    deadline: Deadline,
}

impl RunningCall<'_> {
    fn count(&mut self, result: Option<&Result<Reply, InvokeError>>) {
        let Some(calls) = self.calls.take() else { return };
        let (outcome, node) = match result {
            Some(Ok(reply)) => (reply.outcome(), Some(&*reply.node)),
            Some(Err(error)) => (error.outcome(), error.worker.as_deref()),
            // The caller has the same deadline, and may notice it first.
            None if self.deadline.has_passed() => (CallOutcome::Failed(Code::DeadlineExceeded), None),
            None => (CallOutcome::Cancelled, None),
        };
        let error = result.and_then(|result| result.as_ref().err()).filter(|error| error.origin == Origin::Platform);
        let describe = || FailedCall {
            id: self.id,
            version: self.version,
            method: self.method.as_str(),
            path: self.path.as_ref().map_or("", PathAndQuery::path),
            public_segments: usize::MAX,
            node,
            reason: error.map_or("", InvokeError::message),
        };
        calls.record_call(&self.function, EndedCall::new(outcome, self.started.elapsed()), describe);
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        self.count(None);
    }
}

/// Dates the counted calls at the start of each second of the cluster's clock.
pub(crate) struct CallCounting {
    pub(crate) calls: Arc<CallStats>,
    pub(crate) worker: Arc<Worker>,
    pub(crate) clock: Arc<dyn WallClock>,
}

impl CallCounting {
    pub(crate) async fn run(self, stop: CancellationToken) -> anyhow::Result<()> {
        while !stop.is_cancelled() {
            let now_ms = self.clock.now_ms();
            self.calls.advance(now_ms);
            self.worker.stats().advance(now_ms);
            stop.run_until_cancelled(sleep(Duration::from_millis(1_000 - now_ms % 1_000))).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use onrush_invoke::{Body, CallTarget, Deadline, LoadReport};
    use onrush_types::{Code, InvocationId, Revision, VersionNumber};

    use super::*;

    /// Answers by the path: a reply, a failure, or nothing.
    struct TestFunction;

    #[async_trait]
    impl Invoke for TestFunction {
        async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
            match call.request.uri().path() {
                "/trap" => Err(InvokeError::function(Code::FunctionFailed, "trap")),
                "/hang" => std::future::pending().await,
                _ => Ok(Reply {
                    response: http::Response::new(Body::empty()),
                    node: "n".into(),
                    load: LoadReport::default(),
                }),
            }
        }
    }

    fn call(path: &str) -> Invocation {
        let function = FunctionName::new("default".parse().unwrap(), "f".parse().unwrap());
        Invocation {
            id: InvocationId::new(),
            target: CallTarget::new(function, VersionNumber(1), Revision(1)),
            deadline: Deadline::after(Duration::from_secs(30)),
            attempt: 1,
            sharing: None,
            event: None,
            request: http::Request::builder().uri(path).body(Body::empty()).unwrap(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn calls_of_the_api_are_counted_even_if_they_are_cancelled() {
        let calls = CallStats::new(10);
        let invoke = CountedInvoke { next: Arc::new(TestFunction), calls: calls.clone() };
        assert!(invoke.invoke(call("/")).await.is_ok());
        assert!(invoke.invoke(call("/trap")).await.is_err());
        assert!(tokio::time::timeout(Duration::from_secs(1), invoke.invoke(call("/hang"))).await.is_err());
        let (functions, _) = calls.activity(0);
        assert_eq!((functions[0].activity.calls, functions[0].activity.failures), (3, 1));
        let text = calls.render_metrics(0, &|_| true);
        assert!(text.contains("code=\"cancelled\"} 1"), "{text}");
    }
}
