//! Whether a call goes on when its caller goes away. The rule is the same for every runtime:
//!
//! | the caller goes away | result |
//! |---|---|
//! | before the call's first effect | the call is stopped |
//! | after its first effect, or with the whole reply | the call goes on until its work ends or its deadline passes |
//! | from an asynchronous attempt, or from a call for which one waits | the call is stopped, whatever it has done |
//!
//! A runtime reports effects, and ends a call that is stopped. Reasons: `docs/internals/design/call-life.md`.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::SeqCst},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::Response;
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError, Invocation, InvokeError, announced_length, headers::is_in_attempt};
use onrush_types::Code;
use tokio::sync::Notify;

use crate::{CallEnd, Permit, Prepared, StepList};

const WITHOUT_EFFECT: u8 = 0;
const WITH_EFFECT: u8 = 1;
const STOPPED: u8 = 2;

/// The state that the worker and the runtime share about one call. Each change is one atomic operation, so either the
/// first effect or the stop wins, never both.
#[derive(Debug, Default)]
pub struct CallLife {
    state: AtomicU8,
    changed: Notify,
    /// The requests that the call has made.
    pub steps: StepList,
    /// How its work has ended.
    pub end: CallEnd,
}

/// The call may do nothing more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the call has timed out or was cancelled")]
pub struct CallStopped;

impl From<CallStopped> for InvokeError {
    fn from(stopped: CallStopped) -> Self {
        Self::interrupted(Code::DeadlineExceeded, stopped.to_string())
    }
}

impl CallLife {
    /// A call without an effect.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Runs the call. Its caller goes away by dropping this future, or the reply's body before its end.
    ///
    /// # Errors
    /// Those of [`Prepared::call`].
    pub fn run(
        self: Arc<Self>,
        prepared: &dyn Prepared,
        call: Invocation,
        permit: Box<dyn Permit>,
    ) -> impl Future<Output = Result<Response<Body>, InvokeError>> + Send {
        let caller =
            Caller { life: Arc::clone(&self), is_in_attempt: is_in_attempt(call.request.headers()), waits: true };
        let pending = CallerGuard { caller, inner: prepared.call(call, permit, self) };
        async move {
            // Moved as a whole, which keeps the order of its fields' drops.
            let mut pending = pending;
            let outcome = pending.inner.as_mut().await;
            let CallerGuard { mut caller, .. } = pending;
            caller.waits = outcome.as_ref().is_ok_and(|response| is_streamed(response.body()));
            let response = outcome?;
            if !caller.waits {
                return Ok(response);
            }
            let remaining = announced_length(response.headers());
            Ok(response.map(|inner| Body::stream(CallerBody { guard: CallerGuard { caller, inner }, remaining })))
        }
    }

    /// A runtime calls this before anything that is not computing or reading stores, files or caches.
    ///
    /// # Errors
    /// The call is stopped, and the effect must not happen.
    pub fn begin_effect(&self) -> Result<(), CallStopped> {
        match self.state.compare_exchange(WITHOUT_EFFECT, WITH_EFFECT, SeqCst, SeqCst) {
            Ok(_) => self.changed.notify_waiters(),
            Err(STOPPED) => return Err(CallStopped),
            Err(_) => {}
        }
        Ok(())
    }

    /// Stops the call, whatever it has done.
    pub fn stop(&self) {
        self.state.store(STOPPED, SeqCst);
        self.changed.notify_waiters();
    }

    /// Whether the call may do nothing more.
    pub fn is_stopped(&self) -> bool {
        self.state.load(SeqCst) == STOPPED
    }

    /// Runs `work`, and drops it if the call is stopped.
    ///
    /// # Errors
    /// The call was stopped before `work` had finished.
    pub async fn unless_stopped<F: Future>(&self, work: F) -> Result<F::Output, CallStopped> {
        let mut stopped = pin!(self.wait_for(STOPPED));
        let mut work = pin!(work);
        poll_fn(|cx| match stopped.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Err(CallStopped)),
            Poll::Pending => work.as_mut().poll(cx).map(Ok),
        })
        .await
    }

    /// Waits until the call would go on without its caller.
    pub async fn wait_for_effect(&self) {
        self.wait_for(WITH_EFFECT).await;
    }

    async fn wait_for(&self, state: u8) {
        loop {
            let changed = self.changed.notified();
            if self.state.load(SeqCst) == state {
                return;
            }
            changed.await;
        }
    }

    fn stop_unless_it_has_effect(&self) {
        if self.state.compare_exchange(WITHOUT_EFFECT, STOPPED, SeqCst, SeqCst).is_ok() {
            self.changed.notify_waiters();
        }
    }
}

fn is_streamed(body: &Body) -> bool {
    body.whole_len().is_none() && !body.is_end_stream()
}

/// Applies the rule if it is dropped while it waits for the reply.
struct Caller {
    life: Arc<CallLife>,
    is_in_attempt: bool,
    waits: bool,
}

impl Drop for Caller {
    fn drop(&mut self) {
        match (self.waits, self.is_in_attempt) {
            (false, _) => {}
            (true, true) => self.life.stop(),
            (true, false) => self.life.stop_unless_it_has_effect(),
        }
    }
}

/// The runtime's future or body. The caller is dropped first, so that the runtime sees the decision in its own `Drop`.
struct CallerGuard<T> {
    caller: Caller,
    inner: T,
}

struct CallerBody {
    guard: CallerGuard<Body>,
    /// Readers that know the length drop the body after its last byte.
    remaining: Option<u64>,
}

impl HttpBody for CallerBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = ready!(Pin::new(&mut self.guard.inner).poll_frame(cx));
        let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        if let (Some(data), Some(remaining)) = (data, &mut self.remaining) {
            *remaining = remaining.saturating_sub(data.len() as u64);
        }
        if data.is_none() || self.remaining == Some(0) || self.guard.inner.is_end_stream() {
            self.guard.caller.waits = false;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.guard.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.guard.inner.size_hint()
    }
}

#[cfg(test)]
mod tests;
