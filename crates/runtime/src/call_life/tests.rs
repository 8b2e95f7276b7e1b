use std::{future::pending, task::Waker, time::Duration};

use async_trait::async_trait;
use onrush_invoke::{
    CallTarget, Deadline,
    headers::{ATTEMPT, IN_ATTEMPT},
};
use onrush_types::{FunctionName, InvocationId, Revision, VersionNumber};

use super::*;

/// Where the caller goes away.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    BeforeHead,
    InBody,
    AfterAnnouncedLength,
}

struct TestGuest {
    has_effect: bool,
    stage: Stage,
}

/// Sends two bytes at a time, for ever.
struct EndlessBody;

impl HttpBody for EndlessBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(b"ab")))))
    }
}

#[async_trait]
impl Prepared for TestGuest {
    async fn call(
        &self,
        _: Invocation,
        _: Box<dyn Permit>,
        life: Arc<CallLife>,
    ) -> Result<Response<Body>, InvokeError> {
        if self.has_effect {
            life.begin_effect()?;
        }
        let length = match self.stage {
            Stage::BeforeHead => pending().await,
            Stage::InBody => 4,
            Stage::AfterAnnouncedLength => 2,
        };
        Ok(Response::builder().header("content-length", length).body(Body::stream(EndlessBody)).unwrap())
    }

    fn capacity(&self) -> usize {
        1
    }
}

/// Whether the call is stopped after its caller has gone.
fn is_stopped(guest: &TestGuest, header: Option<http::HeaderName>) -> bool {
    let function = FunctionName::new("default".parse().unwrap(), "app".parse().unwrap());
    let target = CallTarget::new(function, VersionNumber(1), Revision(1));
    let mut request = http::Request::new(Body::empty());
    request.headers_mut().extend(header.map(|name| (name, http::HeaderValue::from(1))));
    let deadline = Deadline::after(Duration::from_secs(30));
    let call =
        Invocation { id: InvocationId::new(), target, deadline, attempt: 1, sharing: None, event: None, request };

    let life = CallLife::new();
    let mut cx = Context::from_waker(Waker::noop());
    let mut reply = Box::pin(Arc::clone(&life).run(guest, call, Box::new(())));
    if let Poll::Ready(response) = reply.as_mut().poll(&mut cx) {
        assert!(Pin::new(response.unwrap().body_mut()).poll_frame(&mut cx).is_ready());
    }
    drop(reply);
    assert_eq!(life.is_stopped(), life.begin_effect().is_err());
    life.is_stopped()
}

#[test]
fn a_caller_that_goes_away_stops_only_an_attempt_or_a_call_without_an_effect() {
    for stage in [Stage::BeforeHead, Stage::InBody, Stage::AfterAnnouncedLength] {
        let is_early = stage != Stage::AfterAnnouncedLength;
        for has_effect in [false, true] {
            let guest = TestGuest { has_effect, stage };
            assert_eq!(is_stopped(&guest, None), is_early && !has_effect, "{stage:?}, {has_effect}");
            for header in [ATTEMPT, IN_ATTEMPT] {
                assert_eq!(is_stopped(&guest, Some(header)), is_early, "{stage:?}, {has_effect}");
            }
        }
    }
}

#[tokio::test]
async fn a_stop_ends_the_work_of_its_call() {
    let life = CallLife::new();
    assert_eq!(life.unless_stopped(async { 7 }).await, Ok(7));
    let (outcome, ()) = tokio::join!(life.unless_stopped(pending::<()>()), async { life.stop() });
    assert_eq!(outcome, Err(CallStopped));
    assert_eq!(life.unless_stopped(async { 7 }).await, Err(CallStopped));
}
