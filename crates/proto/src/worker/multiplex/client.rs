//! The caller's side: opens streams to one worker, and sends calls on the newest.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{Stream, task::AtomicWaker};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout_at},
};
use tonic::Status;
use tracing::debug;

use super::{batch::Batched, call_table::CallTable, credit_for};
use crate::{
    internal::{self as pb, worker_client::WorkerClient},
    peers::PeerChannel,
};

/// Maximum size of a call on a stream, with its head, in bytes. All calls of a stream share one HTTP/2 window.
const MAX_CALL_BYTES: usize = 32 << 10;

/// A reply of more bytes closes its stream, so that the next calls do not share their window with large replies.
const LARGE_REPLY_BYTES: usize = 64 << 10;

/// The newest stream to a worker, and when it expires.
#[derive(Default)]
pub(crate) struct Multiplexer(Mutex<Option<(Instant, Arc<CallerStream>)>>);

impl Multiplexer {
    /// Opens a stream that takes calls until `expires`, unless that has been tried before.
    pub(crate) fn open(&self, client: &WorkerClient<PeerChannel>, expires: Instant) {
        let mut newest = self.0.lock();
        if newest.as_ref().is_some_and(|(known, _)| *known >= expires) || expires <= Instant::now() {
            return;
        }
        let stream = Arc::new(CallerStream::default());
        *newest = Some((expires, Arc::clone(&stream)));
        tokio::spawn(stream.run(client.clone(), expires));
    }

    /// Takes the call and sends it. Leaves it if it needs a request of its own.
    pub(crate) fn try_send(&self, call: &mut pb::CallRequest) -> Option<MultiplexedCall> {
        if call.encoded_len() > MAX_CALL_BYTES {
            return None;
        }
        let stream = Arc::clone(&self.0.lock().as_ref()?.1);
        let (id, replies) = stream.update(|table| table.start_call(call))?;
        Some(MultiplexedCall { stream, id, replies, bytes_read: 0, has_ended: false })
    }
}

/// What the calls of a stream share with its reader and its writer.
#[derive(Default)]
struct CallerStream {
    table: Mutex<CallTable>,
    writer: AtomicWaker,
}

impl CallerStream {
    /// Changes the table, and wakes the writer if it has work.
    fn update<T>(&self, change: impl FnOnce(&mut CallTable) -> T) -> T {
        let mut table = self.table.lock();
        let result = change(&mut table);
        let needs_writer = table.needs_writer();
        drop(table);
        if needs_writer {
            self.writer.wake();
        }
        result
    }

    /// The task of a stream. It ends with the connection, or after the stream's expiry and its last call.
    async fn run(self: Arc<Self>, client: WorkerClient<PeerChannel>, expires: Instant) {
        let mut reading = pin!(Arc::clone(&self).read_replies(client));
        let ended = if let Ok(ended) = timeout_at(expires, reading.as_mut()).await {
            ended
        } else {
            self.update(CallTable::close);
            reading.await
        };
        if let Err(status) = ended {
            debug!(%status, "stream of calls failed, sending a request per call");
        }
        self.update(CallTable::fail_calls);
    }

    async fn read_replies(self: Arc<Self>, mut client: WorkerClient<PeerChannel>) -> Result<(), Status> {
        let requests = Batched::new(QueuedRequests(Arc::clone(&self)));
        let mut replies = client.multiplex(requests).await?.into_inner();
        self.update(CallTable::open);
        while let Some(reply) = replies.message().await? {
            self.update(|table| table.deliver_reply(reply))?;
        }
        Ok(())
    }
}

/// The messages to the worker. They end only after the last call, which may need credit or be cancelled until then.
struct QueuedRequests(Arc<CallerStream>);

impl Stream for QueuedRequests {
    type Item = pb::MultiplexRequest;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut table = self.0.table.lock();
        let request = table.take_request();
        if request.is_some() || table.is_finished() {
            return Poll::Ready(request);
        }
        self.0.writer.register(cx.waker());
        Poll::Pending
    }
}

/// The frames of a call's reply, as a request of its own returns them. Dropping it cancels the call (P8).
pub(crate) struct MultiplexedCall {
    stream: Arc<CallerStream>,
    id: u64,
    replies: mpsc::Receiver<pb::MultiplexReply>,
    bytes_read: usize,
    has_ended: bool,
}

impl MultiplexedCall {
    fn record_read(&mut self, frame: &pb::ReplyFrame) {
        let credit = credit_for(frame);
        if credit > 0 {
            self.stream.update(|table| table.return_credit(self.id, credit));
        }
        self.bytes_read = self.bytes_read.saturating_add(frame.encoded_len());
        if self.bytes_read > LARGE_REPLY_BYTES {
            self.stream.update(CallTable::close);
        }
    }
}

impl Stream for MultiplexedCall {
    type Item = Result<pb::ReplyFrame, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        while !this.has_ended {
            let Some(reply) = ready!(this.replies.poll_recv(cx)) else {
                this.has_ended = true;
                return Poll::Ready(Some(Err(Status::unavailable("the stream of calls has ended"))));
            };
            this.has_ended = reply.last;
            if let Some(frame) = reply.frame {
                this.record_read(&frame);
                return Poll::Ready(Some(Ok(frame)));
            }
        }
        Poll::Ready(None)
    }
}

impl Drop for MultiplexedCall {
    fn drop(&mut self) {
        if !self.has_ended {
            self.stream.update(|table| table.cancel_call(self.id));
        }
    }
}
