//! The worker's side of an attempt. An attempt is tied to its sender's connection, which needs no write. If the sender
//! drains, the node that runs the function takes the attempt over and writes the result itself.

pub(crate) mod report; // the protocol between sender and host

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture, stream};
use http::{HeaderValue, Response, StatusCode};
use http_body::Frame;
use http_body_util::StreamBody;
use onrush_invoke::{Body, BodyError, Invocation, Invoke, InvokeError, InvokeFuture, LoadReport, Reply};
use onrush_kv::{Consistency, Entry, StoreError};
use onrush_types::{ClusterView, InvocationId, Label};
use tokio::{
    sync::{mpsc::OwnedPermit, watch},
    time::{Instant, sleep, sleep_until, timeout_at},
};
use tokio_util::task::AbortOnDropHandle;
use tracing::{Instrument as _, Span, debug, info_span};

use self::report::{AttemptReport, LEASE, REPORT, SentLease};
use crate::{
    CallQueue,
    attempt::{EndedAttempt, MAX_STREAM_TIME, convert_error},
    bodies::MAX_INLINE_BYTES,
    encoding::Stored as _,
    local_attempts::Takeover,
    outcome::AttemptOutcome,
    record::{CallRecord, Lease, StoredRequest},
    rows::{call_key, request_key},
};

/// Younger attempts are not taken over, because most would finish before the takeover is written.
const MIN_AGE: Duration = Duration::from_secs(1);

/// The backoff after a call could not be read.
const READ_BACKOFF: Duration = Duration::from_millis(250);

/// Runs the attempts of asynchronous calls on a node's worker. All other calls pass through.
pub struct AttemptHost {
    queue: Arc<CallQueue>,
    worker: Arc<dyn Invoke>,
    nodes: watch::Receiver<Arc<ClusterView>>,
}

/// An attempt that runs on this node.
struct HostedAttempt {
    queue: Arc<CallQueue>,
    nodes: watch::Receiver<Arc<ClusterView>>,
    id: InvocationId,
    namespace: Label,
    lease: SentLease,
    started: Instant,
    /// The deadline for the whole response, even a streamed one.
    deadline: Instant,
}

/// Everything that a takeover needs, acquired up front so that the takeover cannot fail.
struct PreparedTakeover {
    call: CallRecord,
    request: Option<StoredRequest>,
    holder: Lease,
    permit: OwnedPermit<Takeover>,
}

impl AttemptHost {
    /// A host in front of this node's worker. A [`Dispatcher`](crate::Dispatcher) must run for the same queue.
    pub fn new(queue: Arc<CallQueue>, worker: Arc<dyn Invoke>, nodes: watch::Receiver<Arc<ClusterView>>) -> Arc<Self> {
        Arc::new(Self { queue, worker, nodes })
    }
}

impl Invoke for AttemptHost {
    // Avoids `async_trait`, which would box the future of every synchronous call a second time.
    fn invoke<'a: 'b, 'b>(&'a self, mut call: Invocation) -> InvokeFuture<'b>
    where
        Self: 'b,
    {
        let Some(lease) = call.request.headers_mut().remove(&LEASE).and_then(|value| SentLease::parse(&value)) else {
            return self.worker.invoke(call);
        };

        let started = Instant::now();
        // On the sender's own node, the attempt already has a span.
        let is_remote = lease.sender != self.nodes.borrow().me;
        let span = if is_remote {
            info_span!("attempt", id = %call.id, function = %call.target.function)
        } else {
            Span::none()
        };

        let attempt = HostedAttempt {
            queue: Arc::clone(&self.queue),
            nodes: self.nodes.clone(),
            id: call.id,
            namespace: call.target.function.namespace.clone(),
            lease,
            started,
            deadline: started + MAX_STREAM_TIME.max(call.deadline.remaining()),
        };
        let worker = Arc::clone(&self.worker);
        Box::pin(Arc::new(attempt).run(async move { worker.invoke(call).await }.boxed()).instrument(span))
    }
}

impl HostedAttempt {
    /// Returns the response head as soon as it arrives, because the sender's deadline applies to it.
    async fn run(self: Arc<Self>, invocation: InvokeFuture<'static>) -> Result<Reply, InvokeError> {
        let finish = |invocation: InvokeFuture<'static>| {
            let attempt = Arc::clone(&self);
            async move {
                match invocation.await {
                    Ok(reply) => attempt.store_reply(reply).await,
                    Err(error) => convert_error(&error).outcome,
                }
            }
        };
        let mut reply = match self.supervise(invocation, finish).await {
            Ok(reply) => reply?,
            Err(report) => {
                let response = report_response(report.status(), Body::whole(report.encode()));
                return Ok(Reply { response, node: "".into(), load: LoadReport::default() });
            }
        };

        if reply.response.body().whole_len().is_some_and(|bytes| bytes <= MAX_INLINE_BYTES) {
            // Functions must not be able to forge a report.
            reply.response.headers_mut().remove(&REPORT);
            return Ok(reply);
        }

        // This node stores the response, so the sender can stop in the meantime and needs no disk space.
        let status = reply.response.status();
        let node = Arc::clone(&reply.node);
        let load = reply.load;
        let report = async move {
            let storing = Arc::clone(&self).store_reply(reply).boxed();
            let report =
                self.supervise(storing, |storing| storing).await.map_or_else(|early| early, AttemptReport::Ended);
            Ok::<_, BodyError>(Frame::data(report.encode()))
        };
        let body = Body::stream(StreamBody::new(stream::once(report)));
        Ok(Reply { response: report_response(status, body), node, load })
    }

    async fn store_reply(self: Arc<Self>, reply: Reply) -> AttemptOutcome {
        self.queue.store_reply(self.id, &self.namespace, reply.response, &reply.node).await
    }

    /// Waits for one phase of the attempt, unless this node stops or takes the attempt over. `finish` turns the
    /// unfinished phase into the rest of the attempt.
    async fn supervise<T, F>(
        &self,
        mut phase: BoxFuture<'static, T>,
        finish: impl FnOnce(BoxFuture<'static, T>) -> F,
    ) -> Result<T, AttemptReport>
    where
        F: Future<Output = AttemptOutcome> + Send + 'static,
    {
        let takeover = async {
            sleep_until(self.started + MIN_AGE).await;
            // Boxed, because it would enlarge the future of all attempts.
            Box::pin(self.prepare_takeover()).await
        };

        tokio::select! {
            biased;
            done = &mut phase => Ok(done),
            () = self.queue.attempts.interrupt.cancelled() => Err(AttemptReport::Ended(AttemptOutcome::Interrupted)),
            Some(prepared) = takeover => Err(self.take_over(prepared, finish(phase))),
        }
    }

    /// Waits until the sender drains, and reads the call. `None` if the attempt stays with its sender.
    async fn prepare_takeover(&self) -> Option<PreparedTakeover> {
        let sender = self.lease.sender;
        let is_leaving = |view: &Arc<ClusterView>| view.get(sender).is_some_and(|node| node.draining);
        let view = Arc::clone(&*self.nodes.clone().wait_for(is_leaving).await.ok()?);
        let me = view.get(view.me).filter(|me| me.id != sender)?;

        let (call, request) = loop {
            match self.read_call().await {
                Ok(found) => break found?,
                Err(error) => debug!(id = %self.id, %error, "attempt cannot be taken over yet"),
            }
            sleep(READ_BACKOFF).await;
        };
        let permit = self.queue.attempts.takeovers.clone().reserve_owned().await.ok()?;
        Some(PreparedTakeover { call, request, holder: Lease { node: me.id, generation: me.generation }, permit })
    }

    /// `None` if the call has ended or has another attempt.
    async fn read_call(&self) -> Result<Option<(CallRecord, Option<StoredRequest>)>, StoreError> {
        let keys = [call_key(self.id), request_key(self.id)];
        let found = self.queue.deps.keys.get(&self.queue.store, &keys, Consistency::Fresh).await?;
        let [call, request] = <[Option<Entry>; 2]>::try_from(found).unwrap_or_default();
        let Some(call) = call.filter(|entry| entry.revision == self.lease.revision) else { return Ok(None) };
        let request = request.and_then(|entry| StoredRequest::decode(&entry.value).ok());
        Ok(Some((CallRecord::decode(&call.value)?, request)))
    }

    /// Passes the rest of the attempt to this node's dispatcher.
    fn take_over(
        &self,
        prepared: PreparedTakeover,
        rest: impl Future<Output = AttemptOutcome> + Send + 'static,
    ) -> AttemptReport {
        let PreparedTakeover { call, request, holder, permit } = prepared;
        let deadline = self.deadline;
        let late = |_| AttemptOutcome::Failed { reason: "the reply did not end in time".to_owned() };
        let task =
            tokio::spawn(async move { EndedAttempt::from(timeout_at(deadline, rest).await.unwrap_or_else(late)) });

        let task = AbortOnDropHandle::new(task);
        permit.send(Takeover { id: self.id, call, revision: self.lease.revision, request, task });
        self.queue.attempts.count_takeover();
        debug!(id = %self.id, sender = %self.lease.sender, "attempt taken over from a draining node");
        AttemptReport::TakenOver(holder)
    }
}

fn report_response(status: StatusCode, report: Body) -> Response<Body> {
    let mut response = Response::new(report);
    *response.status_mut() = status;
    response.headers_mut().insert(REPORT.clone(), HeaderValue::from_static("1"));
    response
}

#[cfg(test)]
mod tests;
