//! The worker's side: runs each call of a stream as a task, and merges their replies.

use std::{
    collections::BTreeMap,
    panic::AssertUnwindSafe,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{FutureExt as _, Stream, StreamExt as _, stream::BoxStream};
use onrush_invoke::{Body, Invocation, InvokeError};
use onrush_types::Code;
use prost::Message as _;
use tokio::{
    sync::{Semaphore, mpsc},
    task::JoinHandle,
};
use tonic::{Status, Streaming};

use super::{MAX_CALLS, REPLY_WINDOW, StreamPolicy, batch::Batched, credit_for, error_reply};
use crate::{
    internal::{self as pb, multiplex_request::Kind},
    worker::{MESSAGE_LIMIT, WorkerService, serve::malformed, wire::decode_call},
};

/// Maximum number of messages that wait to be written. Further ones wait in the tasks of their calls.
const MAX_QUEUED: usize = 128;

/// The replies to the calls in `requests`. Dropping them cancels the calls (P8).
pub(crate) fn serve_stream(
    service: WorkerService,
    policy: StreamPolicy,
    requests: Streaming<pb::MultiplexRequest>,
) -> BoxStream<'static, Result<pb::MultiplexReply, Status>> {
    let (sender, replies) = mpsc::channel(MAX_QUEUED);
    let runner = Arc::new(CallRunner { service, replies: sender });
    Batched::new(WorkerStream { runner, policy, requests, replies, calls: BTreeMap::new(), is_draining: false }).boxed()
}

struct WorkerStream {
    runner: Arc<CallRunner>,
    policy: StreamPolicy,
    requests: Streaming<pb::MultiplexRequest>,
    replies: mpsc::Receiver<pb::MultiplexReply>,
    calls: BTreeMap<u64, SpawnedCall>,
    is_draining: bool,
}

struct SpawnedCall {
    task: JoinHandle<()>,
    credit: Arc<Semaphore>,
}

impl Drop for SpawnedCall {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl WorkerStream {
    fn handle_request(&mut self, request: pb::MultiplexRequest) -> Result<(), Status> {
        let id = request.id;
        match request.kind {
            Some(Kind::Call(call)) => return self.start_call(id, call),
            Some(Kind::Credit(credit)) => {
                if let Some(call) = self.calls.get(&id) {
                    let missing = (REPLY_WINDOW as usize).saturating_sub(call.credit.available_permits());
                    call.credit.add_permits(missing.min(credit as usize));
                }
            }
            Some(Kind::Cancel(_)) => drop(self.calls.remove(&id)),
            None => {}
        }
        Ok(())
    }

    fn start_call(&mut self, id: u64, call: pb::CallRequest) -> Result<(), Status> {
        if self.calls.len() >= MAX_CALLS || self.calls.contains_key(&id) {
            return Err(Status::invalid_argument(format!("a stream takes {MAX_CALLS} calls, each with its own id")));
        }
        let call = match (self.policy.authorize)() {
            Ok(()) => decode_call(call.head, Body::whole(call.body)).map_err(malformed),
            Err(status) => Err(InvokeError::refused(Code::Unavailable, status.message())),
        };
        let credit = Arc::new(Semaphore::new(REPLY_WINDOW as usize));
        // Quick functions compute in the task of their call, so one task for all would use one core.
        let task = tokio::spawn(Arc::clone(&self.runner).run(id, call, Arc::clone(&credit)));
        self.calls.insert(id, SpawnedCall { task, credit });
        Ok(())
    }
}

impl Stream for WorkerStream {
    type Item = Result<pb::MultiplexReply, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        while let Poll::Ready(request) = this.requests.poll_next_unpin(cx) {
            // The caller ends the stream when it waits for no more replies.
            let Some(request) = request else { return Poll::Ready(None) };
            if let Err(status) = request.and_then(|request| this.handle_request(request)) {
                return Poll::Ready(Some(Err(status)));
            }
        }
        if !this.is_draining && this.policy.drain.poll_unpin(cx).is_ready() {
            this.is_draining = true;
            return Poll::Ready(Some(Ok(pb::MultiplexReply { draining: true, ..Default::default() })));
        }
        let reply = ready!(this.replies.poll_recv(cx));
        if let Some(pb::MultiplexReply { id, last: true, .. }) = &reply {
            this.calls.remove(id);
        }
        Poll::Ready(reply.map(Ok))
    }
}

/// What the tasks of a stream's calls share.
struct CallRunner {
    service: WorkerService,
    replies: mpsc::Sender<pb::MultiplexReply>,
}

impl CallRunner {
    /// The task of a call. Unless it is aborted, it sends a last message, also after a panic.
    async fn run(self: Arc<Self>, id: u64, call: Result<Invocation, InvokeError>, credit: Arc<Semaphore>) {
        let outcome = AssertUnwindSafe(self.answer(id, call, &credit)).catch_unwind().await;
        let last = outcome.ok().flatten().unwrap_or_else(|| {
            error_reply(id, &InvokeError::interrupted(Code::OutcomeUnknown, "the worker failed to send the reply"))
        });
        self.replies.send(last).await.ok();
    }

    /// Runs the call, sends its reply up to the last message, and returns that. `None` if a message cannot be sent.
    async fn answer(
        &self,
        id: u64,
        call: Result<Invocation, InvokeError>,
        credit: &Semaphore,
    ) -> Option<pb::MultiplexReply> {
        let mut frames = self.service.run(call).await.into_inner();
        while let Some(frame) = frames.next().await {
            let frame = frame.ok()?;
            let needed = credit_for(&frame);
            let reply = pb::MultiplexReply { id, frame: Some(frame), last: frames.has_ended(), draining: false };
            // tonic would end the stream, and with it the other calls.
            if reply.encoded_len() > MESSAGE_LIMIT {
                return None;
            }
            if needed > 0 {
                credit.acquire_many(needed).await.ok()?.forget();
            }
            if reply.last {
                return Some(reply);
            }
            self.replies.send(reply).await.ok()?;
        }
        Some(pb::MultiplexReply { id, last: true, ..Default::default() })
    }
}
