//! Keeps a streamed request body readable until its call ends.
//!
//! Clients and gateways stop sending once they have the whole reply. So while a call goes on, the end of its reply
//! waits until the upload has arrived. The worker reads ahead for that, as far as its limits allow; beyond them, the
//! reply waits until the function has read or dropped the body.

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::{Pin, pin},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker, ready},
};

use bytes::Bytes;
use futures::task::AtomicWaker;
use http::{Request, Response};
use http_body::{Body as HttpBody, Frame, SizeHint};
use onrush_invoke::{Body, BodyError, InvokeError, UPGRADE, announced_length};
use onrush_runtime::CallLife;
use parking_lot::Mutex;

/// How much of one upload is read ahead of its function.
const MAX_CALL_BYTES: u64 = 8 << 20;

/// The same for all uploads of a node together.
const MAX_NODE_BYTES: u64 = 64 << 20;

type FrameResult = Result<Frame<Bytes>, BodyError>;

/// The bytes that a node has read ahead, of the bodies that their functions still hold.
#[derive(Clone, Default)]
pub(crate) struct ReadAheadBytes(Arc<AtomicU64>);

/// The upload of one call.
pub(crate) struct Upload {
    state: Mutex<UploadState>,
    wakers: Arc<UploadWakers>,
    has_call_ended: AtomicBool,
    /// Zero if the body is too large to be read ahead to its end.
    max_bytes: u64,
    node_bytes: ReadAheadBytes,
}

struct UploadState {
    /// `None` once it has ended, failed, or was dropped by the function.
    source: Option<Body>,
    frames: VecDeque<FrameResult>,
    read_ahead: u64,
}

/// The source remembers one waker, but the function and the reply may both wait for it.
#[derive(Default)]
struct UploadWakers {
    function: AtomicWaker,
    reply: AtomicWaker,
}

impl Wake for UploadWakers {
    fn wake(self: Arc<Self>) {
        self.function.wake();
        self.reply.wake();
    }
}

/// Lives as long as the call. Once it is dropped, the reply no longer waits.
pub(crate) struct UploadGuard(Arc<Upload>);

impl Drop for UploadGuard {
    fn drop(&mut self) {
        self.0.has_call_ended.store(true, SeqCst);
        self.0.wakers.reply.wake();
    }
}

impl Upload {
    /// Takes over the body of a request, unless it is in memory or belongs to an upgraded connection.
    pub(crate) fn attach(request: &mut Request<Body>, node_bytes: &ReadAheadBytes) -> Option<Arc<Self>> {
        if request.body().whole_len().is_some() || request.headers().contains_key(UPGRADE) {
            return None;
        }
        let is_too_large = announced_length(request.headers()).is_some_and(|length| length > MAX_CALL_BYTES);
        let source = Some(std::mem::take(request.body_mut()));
        let upload = Arc::new(Self {
            state: Mutex::new(UploadState { source, frames: VecDeque::new(), read_ahead: 0 }),
            wakers: Arc::default(),
            has_call_ended: AtomicBool::new(false),
            max_bytes: if is_too_large { 0 } else { MAX_CALL_BYTES },
            node_bytes: node_bytes.clone(),
        });
        *request.body_mut() = Body::stream(FunctionBody(Arc::clone(&upload)));
        Some(upload)
    }

    pub(crate) fn guard(self: &Arc<Self>) -> UploadGuard {
        UploadGuard(Arc::clone(self))
    }

    /// The outcome of `call`, whose end waits for the upload.
    pub(crate) async fn hold_reply(
        self: Arc<Self>,
        life: &CallLife,
        call: impl Future<Output = Result<Response<Body>, InvokeError>>,
    ) -> Result<Response<Body>, InvokeError> {
        // A call with an effect outlasts its caller, who takes the rest of the upload along. Before that, an unread
        // body lets the router try another node.
        let read_ahead = async {
            life.wait_for_effect().await;
            poll_fn(|cx| self.poll_arrival(cx)).await;
            std::future::pending().await
        };
        let outcome = futures::future::select(pin!(call), pin!(read_ahead)).await.factor_first().0;

        match outcome {
            Ok(response) if response.body().whole_len().is_none() && !response.body().is_end_stream() => {
                Ok(response.map(|body| Body::stream(HeldReply { body, upload: self, last: None })))
            }
            outcome => {
                poll_fn(|cx| self.poll_arrival(cx)).await;
                outcome
            }
        }
    }

    /// Reads ahead. Ready once the function needs nothing more from the client.
    fn poll_arrival(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.wakers.reply.register(cx.waker());
        let mut state = self.state.lock();
        while state.source.is_some() && !self.has_call_ended.load(SeqCst) {
            if state.read_ahead >= self.max_bytes || self.node_bytes.0.load(SeqCst) >= MAX_NODE_BYTES {
                return Poll::Pending;
            }
            if let Some(frame) = ready!(self.poll_source(&mut state)) {
                let bytes = data_len(&frame);
                state.read_ahead += bytes;
                self.node_bytes.0.fetch_add(bytes, SeqCst);
                state.frames.push_back(frame);
            }
            self.wakers.function.wake();
        }
        Poll::Ready(())
    }

    fn poll_source(&self, state: &mut UploadState) -> Poll<Option<FrameResult>> {
        let Some(source) = &mut state.source else { return Poll::Ready(None) };
        let waker = Waker::from(Arc::clone(&self.wakers));
        let frame = ready!(Pin::new(&mut *source).poll_frame(&mut Context::from_waker(&waker)));
        if !matches!(frame, Some(Ok(_))) || source.is_end_stream() {
            state.source = None;
            self.wakers.reply.wake();
        }
        Poll::Ready(frame)
    }
}

fn data_len(frame: &FrameResult) -> u64 {
    frame.as_ref().ok().and_then(Frame::data_ref).map_or(0, |data| data.len() as u64)
}

/// The body that the function reads.
struct FunctionBody(Arc<Upload>);

impl HttpBody for FunctionBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<FrameResult>> {
        let upload = &self.0;
        upload.wakers.function.register(cx.waker());
        let mut state = upload.state.lock();
        match state.frames.pop_front() {
            Some(frame) => Poll::Ready(Some(frame)),
            None => upload.poll_source(&mut state),
        }
    }

    fn is_end_stream(&self) -> bool {
        let state = self.0.state.lock();
        state.frames.is_empty() && state.source.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let state = self.0.state.lock();
        if state.frames.back().is_some_and(Result::is_err) {
            return SizeHint::default();
        }
        let buffered: u64 = state.frames.iter().map(data_len).sum();
        let rest = state.source.as_ref().map_or(Some(0), |source| source.size_hint().exact());
        rest.map_or_else(SizeHint::default, |rest| SizeHint::with_exact(buffered + rest))
    }
}

impl Drop for FunctionBody {
    fn drop(&mut self) {
        let upload = &self.0;
        let empty = UploadState { source: None, frames: VecDeque::new(), read_ahead: 0 };
        let state = std::mem::replace(&mut *upload.state.lock(), empty);
        upload.node_bytes.0.fetch_sub(state.read_ahead, SeqCst);
        upload.wakers.reply.wake();
    }
}

/// A streamed reply whose last frame waits for the upload.
struct HeldReply {
    body: Body,
    upload: Arc<Upload>,
    last: Option<Frame<Bytes>>,
}

impl HttpBody for HeldReply {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<FrameResult>> {
        if self.last.is_none() {
            let frame = ready!(Pin::new(&mut self.body).poll_frame(cx)).transpose()?;
            let has_more = !self.body.is_end_stream() && self.body.size_hint().exact() != Some(0);
            if has_more && frame.as_ref().is_some_and(Frame::is_data) {
                return Poll::Ready(frame.map(Ok));
            }
            self.last = frame;
            // Some guests end only once their reply is dropped.
            self.body = Body::empty();
        }
        ready!(self.upload.poll_arrival(cx));
        Poll::Ready(self.last.take().map(Ok))
    }

    fn size_hint(&self) -> SizeHint {
        match self.last.as_ref().and_then(Frame::data_ref) {
            Some(data) => SizeHint::with_exact(data.len() as u64),
            // Not the hint of the empty body: a reader would take it for the end.
            None if self.body.whole_len().is_some() => SizeHint::default(),
            None => self.body.size_hint(),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, channel::mpsc};
    use http_body_util::StreamBody;

    use super::*;

    /// A call that goes on after its reply.
    struct RunningCall {
        client: mpsc::UnboundedSender<FrameResult>,
        request: Request<Body>,
        guard: UploadGuard,
        node_bytes: ReadAheadBytes,
    }

    /// Also returns the client's wait for the whole reply.
    fn start(reply: Body) -> (RunningCall, Pin<Box<impl Future<Output = Bytes>>>) {
        let (client, frames) = mpsc::unbounded();
        let mut request = Request::new(Body::stream(StreamBody::new(frames)));
        let node_bytes = ReadAheadBytes::default();
        let upload = Upload::attach(&mut request, &node_bytes).unwrap();
        let call = RunningCall { client, request, guard: upload.guard(), node_bytes };
        let mut received = Box::pin(async move {
            let response = upload.hold_reply(&CallLife::new(), async { Ok(Response::new(reply)) }).await;
            response.unwrap().into_body().collect(99).await.unwrap()
        });
        assert!(received.as_mut().now_or_never().is_none(), "the upload has not arrived");
        (call, received)
    }

    impl RunningCall {
        fn send(&self, bytes: u64) {
            let data = Bytes::from(vec![7; usize::try_from(bytes).unwrap()]);
            self.client.unbounded_send(Ok(Frame::data(data))).unwrap();
        }
    }

    #[tokio::test]
    async fn a_reply_ends_once_the_upload_has_arrived_and_the_function_reads_it_later() {
        for reply in [Body::from("accepted"), Body::stream(Body::from("accepted"))] {
            let (call, received) = start(reply);
            call.send(900_000);
            call.client.close_channel();
            assert_eq!(received.await, "accepted");
            assert_eq!(call.request.into_body().collect(1 << 20).await.unwrap().len(), 900_000);
            assert_eq!(call.node_bytes.0.load(SeqCst), 0);
        }
    }

    #[tokio::test]
    async fn beyond_the_limit_the_reply_waits_for_the_function() {
        let (call, mut received) = start(Body::from("accepted"));
        (0..3).for_each(|_| call.send(MAX_CALL_BYTES));
        call.client.close_channel();
        assert!(received.as_mut().now_or_never().is_none());
        assert_eq!(call.node_bytes.0.load(SeqCst), MAX_CALL_BYTES);

        let (reply, body) = tokio::join!(received, call.request.into_body().collect(usize::MAX));
        assert_eq!((reply, body.unwrap().len() as u64), (Bytes::from("accepted"), 3 * MAX_CALL_BYTES));
    }

    #[tokio::test]
    async fn a_reply_does_not_wait_once_the_body_is_dropped_or_the_call_has_ended() {
        let (call, received) = start(Body::from("refused"));
        drop(call.request);
        assert_eq!(received.await, "refused");

        let (call, received) = start(Body::from("refused"));
        drop(call.guard);
        assert_eq!(received.await, "refused");
    }

    #[tokio::test]
    async fn an_upload_that_broke_off_stays_an_error() {
        let (call, received) = start(Body::from("accepted"));
        call.send(5);
        call.client.unbounded_send(Err(BodyError::new(onrush_types::Code::BadRequest, "gone"))).unwrap();
        received.await;
        assert_eq!(call.request.into_body().collect(99).await.unwrap_err().message, "gone");
    }
}
