//! The client: calls the worker of another node.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use onrush_invoke::{
    Body, BodyError, Deadline, EarlierVersion, Invocation, Invoke, InvokeError, LoadProbe, LoadReport, Reached, Reply,
};
use onrush_types::{Code, NodeId, VersionNumber};
use parking_lot::Mutex;
use tokio::{sync::oneshot, time::Instant};
use tonic::{Request, Status};

use super::{
    MESSAGE_LIMIT, WHOLE_BODY_LIMIT,
    bodies::{CallFrames, ReceivedBody},
    multiplex::Multiplexer,
    wire::{CallMeta, decode_error, decode_load, decode_response, encode_call, split_call},
};
use crate::{
    internal::{self as pb, worker_client::WorkerClient},
    peers::{PeerChannel, PeerChannels, never_connected},
};

/// How long an address is cached. A node with a new address is found after this time, or at once if its old address
/// refuses the connection.
const ADDRESS_TTL: Duration = Duration::from_secs(1);

type Client = WorkerClient<PeerChannel>;

/// The worker of another node.
pub struct RemoteNode {
    node: NodeId,
    peers: PeerChannels,
    /// The client, and when its address was looked up.
    client: Mutex<Option<(Instant, Client)>>,
    multiplexer: Multiplexer,
}

impl RemoteNode {
    /// The worker of this node. Connects with the first call.
    pub fn new(node: NodeId, peers: PeerChannels) -> Self {
        Self { node, peers, client: Mutex::default(), multiplexer: Multiplexer::default() }
    }

    fn name(&self) -> String {
        self.peers.name_of(self.node)
    }

    fn client(&self) -> Result<Client, InvokeError> {
        let now = Instant::now();
        let mut cached = self.client.lock();
        if let Some((since, client)) = &*cached
            && now.saturating_duration_since(*since) < ADDRESS_TTL
        {
            return Ok(client.clone());
        }
        let channel = self.peers.channel(self.node);
        let channel = channel.map_err(|status| InvokeError::refused(Code::Unavailable, status.message()))?;
        let client = WorkerClient::new(channel)
            .max_decoding_message_size(MESSAGE_LIMIT)
            .max_encoding_message_size(MESSAGE_LIMIT);
        *cached = Some((now, client.clone()));
        Ok(client)
    }

    /// Opens a stream for small calls, once per lookup of the address. It takes calls for `lifetime` from the lookup.
    pub(super) fn open_stream(&self, lifetime: Duration) {
        if let Some((since, client)) = &*self.client.lock() {
            self.multiplexer.open(client, *since + lifetime);
        }
    }

    /// Converts a transport error. Only a failed connect proves that the call did not run; after any other error it
    /// may have run.
    fn convert_error(&self, status: &Status, deadline: Deadline) -> InvokeError {
        let node = self.name();
        if never_connected(status) {
            self.client.lock().take();
            return InvokeError::refused(Code::Unavailable, format!("node {node} cannot be reached"));
        }
        // gRPC reports `cancelled` for a deadline and for a broken connection; the clock tells them apart. tonic's
        // timer may fire slightly early, because `grpc-timeout` is rounded down.
        if deadline.has_passed() || causes(status).any(|error| error.is::<tonic::TimeoutExpired>()) {
            return self.deadline_error();
        }
        let why = format!("the connection to node {node} broke during the call: {}", status.message());
        InvokeError::interrupted(Code::OutcomeUnknown, why)
    }

    fn deadline_error(&self) -> InvokeError {
        let message = format!("the function took longer than its timeout on node {}", self.name());
        InvokeError::deadline(Reached::MaybeRan, message)
    }

    async fn send_whole(&self, call: CallMeta, head: pb::CallHead, body: Bytes) -> Result<Reply, InvokeError> {
        let mut message = pb::CallRequest { head: Some(head), body };
        if let Some(frames) = self.multiplexer.try_send(&mut message) {
            return self.receive(frames, call.deadline, ()).await;
        }
        let mut client = self.client()?;
        let request = with_timeout(message, &call);
        let response = client.call(request).await.map_err(|status| self.convert_error(&status, call.deadline))?;
        // Only after an answer: calls to an unreachable node would also wait for the stream's connect timeout.
        self.open_stream(ADDRESS_TTL);
        self.receive(response.into_inner(), call.deadline, ()).await
    }

    async fn send_stream(&self, call: CallMeta, head: pb::CallHead, body: Body) -> Result<Reply, InvokeError> {
        let mut client = self.client()?;
        let (body_failed, body_error) = oneshot::channel();
        let (caller_guard, caller) = oneshot::channel();
        let request = with_timeout(CallFrames::new(head, body, body_failed, caller), &call);
        let exchange = async {
            let response = client.call_stream(request).await;
            let response = response.map_err(|status| self.convert_error(&status, call.deadline))?;
            self.receive(response.into_inner(), call.deadline, caller_guard).await
        };
        tokio::select! {
            biased;
            Ok(error) = body_error => Err(error.into()),
            outcome = exchange => outcome,
        }
    }

    /// Reads the reply's head. `guard` is dropped with the reply's body.
    async fn receive<S, G>(&self, mut frames: S, deadline: Deadline, guard: G) -> Result<Reply, InvokeError>
    where
        S: Stream<Item = Result<pb::ReplyFrame, Status>> + Send + Unpin + 'static,
        G: Send + Unpin + 'static,
    {
        let first = frames.next().await.transpose().map_err(|status| self.convert_error(&status, deadline))?;
        let head = match first.and_then(|frame| frame.part) {
            Some(pb::reply_frame::Part::Head(head)) => head,
            Some(pb::reply_frame::Part::Error(error)) => {
                read_to_end(&mut frames).await;
                return Err(decode_error(error));
            }
            Some(pb::reply_frame::Part::Data(_) | pb::reply_frame::Part::Trailers(_)) | None => {
                let why = format!("node {} answered without a head", self.name());
                return Err(InvokeError::interrupted(Code::OutcomeUnknown, why));
            }
        };
        let pb::ReplyHead { status, headers, node, load, body, complete, earlier_version } = head;
        let mut response = decode_response(status, headers)
            .map_err(|error| InvokeError::interrupted(Code::OutcomeUnknown, error.to_string()))?;
        if earlier_version > 0 {
            response.extensions_mut().insert(EarlierVersion(VersionNumber(earlier_version)));
        }
        let body = if complete {
            read_to_end(&mut frames).await;
            Body::whole(body)
        } else {
            Body::stream(ReceivedBody::new(body, frames, reply_interrupted, guard))
        };
        Ok(Reply {
            response: response.map(|()| body),
            node: node.into(),
            load: load.map(decode_load).unwrap_or_default(),
        })
    }
}

#[async_trait]
impl Invoke for RemoteNode {
    async fn invoke(&self, call: Invocation) -> Result<Reply, InvokeError> {
        let (call, parts, body) = split_call(call);
        let head = encode_call(&call, &parts)?;
        let whole = body.as_whole().filter(|bytes| bytes.len() <= WHOLE_BODY_LIMIT);
        let deadline = call.deadline;
        let sent = async {
            match whole {
                Some(bytes) => self.send_whole(call, head, bytes).await,
                // Boxed, because it would enlarge the future of all calls.
                None => Box::pin(self.send_stream(call, head, body)).await,
            }
        };
        let outcome = deadline.bound(sent).await.unwrap_or_else(|_| Err(self.deadline_error()));
        outcome.map_err(|error| error.with_worker(|| self.name().into()))
    }
}

#[async_trait]
impl LoadProbe for RemoteNode {
    async fn load(&self) -> Result<LoadReport, InvokeError> {
        let response = self.client()?.load(pb::LoadRequest {}).await;
        let convert_error = |status: Status| {
            if never_connected(&status) {
                return self.convert_error(&status, Deadline::after(Duration::MAX));
            }
            // This is not a call, so no function can have run.
            InvokeError::refused(Code::Internal, format!("node {} did not report its load: {status}", self.name()))
        };
        response.map(|response| decode_load(response.into_inner())).map_err(convert_error)
    }
}

/// Sets `grpc-timeout`, for proxies and tonic. The worker uses the exact deadline in the call's head.
fn with_timeout<T>(message: T, call: &CallMeta) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(call.deadline.remaining());
    request
}

/// Reads the end of the stream, which has arrived or is about to. Dropping the stream before its end would reset it,
/// which costs a frame and looks like a cancelled call.
async fn read_to_end<S: Stream<Item = Result<pb::ReplyFrame, Status>> + Unpin>(frames: &mut S) {
    while let Some(Ok(_)) = frames.next().await {}
}

fn reply_interrupted(status: Status) -> BodyError {
    BodyError::new(Code::OutcomeUnknown, format!("the reply broke off: {}", status.message()))
}

fn causes(status: &Status) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(std::error::Error::source(status), |error| error.source())
}
