//! Calls of functions, synchronous and asynchronous.

use std::time::Duration;

use bytes::Bytes;
use onrush_proto::v1::{AsyncCall, CancelCallRequest, GetResultReply, GetResultRequest, InvokeReply, InvokeRequest};
use tokio::time::{Instant, sleep};

use crate::{ApiClient, ClientError};

/// The longest time for which a node holds a request.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// The pause before a node is asked again that had to answer early.
const POLL_PAUSE: Duration = Duration::from_millis(200);

/// A `POST /` to `NAME[.NAMESPACE][@VERSION]`. Set its fields for another method, a path or headers.
pub fn post(function: &str, body: impl Into<Bytes>) -> InvokeRequest {
    InvokeRequest {
        function: function.to_owned(),
        method: "POST".to_owned(),
        body: body.into(),
        ..InvokeRequest::default()
    }
}

impl ApiClient {
    /// Calls a function and returns its reply, whatever the status. Both bodies may have up to 6 MiB.
    ///
    /// # Errors
    /// [`ClientError`] if there is no reply.
    pub async fn invoke(&self, request: InvokeRequest) -> Result<InvokeReply, ClientError> {
        Ok(self.invocations().invoke(request).await?.into_inner())
    }

    /// Queues a call and returns its id. Headers set its options: `idempotency-key`, `x-onrush-delay`,
    /// `x-onrush-order-key`, `x-onrush-key`, `x-callback-url`.
    ///
    /// # Errors
    /// [`ClientError`].
    pub async fn invoke_async(&self, request: InvokeRequest) -> Result<String, ClientError> {
        Ok(self.calls().start(request).await?.into_inner().id)
    }

    /// The state of an asynchronous call, after waiting for its end for up to `wait`. There is no reply while the call
    /// has not ended, and if it ended without one.
    ///
    /// # Errors
    /// [`ClientError`]; `not_found` if the call is not known.
    pub async fn result(&self, id: &str, wait: Duration) -> Result<GetResultReply, ClientError> {
        let started = Instant::now();
        loop {
            let remaining = wait.saturating_sub(started.elapsed());
            let wait_ms = u64::try_from(remaining.min(MAX_WAIT).as_millis()).unwrap_or_default();
            let found = self.calls().get_result(GetResultRequest { id: id.to_owned(), wait_ms }).await?.into_inner();
            let has_ended = found.call.as_ref().is_some_and(|call| call.ended_ms.is_some());
            if has_ended || started.elapsed() >= wait {
                return Ok(found);
            }
            sleep(POLL_PAUSE).await;
        }
    }

    /// Ends an asynchronous call that waits or runs.
    ///
    /// # Errors
    /// [`ClientError`]; `conflict` if it has ended already.
    pub async fn cancel(&self, id: &str) -> Result<AsyncCall, ClientError> {
        Ok(self.calls().cancel(CancelCallRequest { id: id.to_owned() }).await?.into_inner())
    }
}
