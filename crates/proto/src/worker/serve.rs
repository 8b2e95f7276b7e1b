//! The server: runs calls of other nodes on this node's worker.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use futures::{Stream, stream::BoxStream};
use onrush_invoke::{Body, BodyError, Invocation, Invoke, InvokeError, LoadSource, Reply};
use onrush_types::{ClusterId, Code, NodeId};
use tonic::{Request, Response, Status, Streaming};

use super::{
    MESSAGE_LIMIT, WHOLE_BODY_LIMIT,
    bodies::{BodyMessage, BodyPart, BodySplitter, ReceivedBody},
    multiplex::{StreamPolicy, serve_stream},
    wire::{decode_call, encode_error, encode_load, encode_reply_head},
};
use crate::{
    FormatError,
    internal::{self as pb, worker_server},
    peers::check_identity,
};

/// Serves calls of other nodes. The worker's errors, including refusals, are sent as messages with all their fields. A
/// gRPC status means that the transport failed.
#[derive(Clone)]
pub struct WorkerService {
    invoke: Arc<dyn Invoke>,
    load: LoadSource,
    cluster: ClusterId,
    me: NodeId,
}

impl WorkerService {
    /// A service for this worker and its load reports.
    pub fn new(invoke: Arc<dyn Invoke>, load: LoadSource, cluster: ClusterId, me: NodeId) -> Self {
        Self { invoke, load, cluster, me }
    }

    /// The gRPC service, with its message limits.
    pub fn into_server(self) -> worker_server::WorkerServer<Self> {
        worker_server::WorkerServer::new(self)
            .max_decoding_message_size(MESSAGE_LIMIT)
            .max_encoding_message_size(MESSAGE_LIMIT)
    }

    pub(super) async fn run(&self, call: Result<Invocation, InvokeError>) -> Response<ReplyFrames> {
        let outcome = match call {
            Ok(call) => self.invoke.invoke(call).await,
            Err(error) => Err(error),
        };
        let frames = match outcome {
            Ok(reply) => ReplyFrames::new(reply),
            Err(error) => Err(error),
        };
        Response::new(frames.unwrap_or_else(|error| ReplyFrames::from_error(&error, &self.me.to_string())))
    }

    /// Refuses calls for another node. The error says that the call did not run, so the router can retry it elsewhere.
    fn check_recipient<T>(&self, request: &Request<T>) -> Result<(), InvokeError> {
        check_identity(request, self.cluster, self.me)
            .map_err(|status| InvokeError::refused(Code::Unavailable, status.message()))
    }
}

pub(super) fn malformed(error: FormatError) -> InvokeError {
    InvokeError::refused(Code::BadRequest, error.to_string())
}

#[tonic::async_trait]
impl worker_server::Worker for WorkerService {
    type CallStream = ReplyFrames;
    type CallStreamStream = ReplyFrames;
    type MultiplexStream = BoxStream<'static, Result<pb::MultiplexReply, Status>>;

    async fn call(&self, request: Request<pb::CallRequest>) -> Result<Response<ReplyFrames>, Status> {
        let checked = self.check_recipient(&request);
        let pb::CallRequest { head, body } = request.into_inner();
        let call = checked.and_then(|()| decode_call(head, Body::whole(body)).map_err(malformed));
        Ok(self.run(call).await)
    }

    async fn multiplex(
        &self,
        request: Request<Streaming<pb::MultiplexRequest>>,
    ) -> Result<Response<Self::MultiplexStream>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        let policy = request.extensions().get::<StreamPolicy>().cloned();
        let policy = policy.ok_or_else(|| Status::unimplemented("this listener takes one call per request"))?;
        Ok(Response::new(serve_stream(self.clone(), policy, request.into_inner())))
    }

    async fn load(&self, request: Request<pb::LoadRequest>) -> Result<Response<pb::LoadReport>, Status> {
        check_identity(&request, self.cluster, self.me)?;
        Ok(Response::new(encode_load((self.load)())))
    }

    async fn call_stream(&self, request: Request<Streaming<pb::CallFrame>>) -> Result<Response<ReplyFrames>, Status> {
        let checked = self.check_recipient(&request);
        let mut frames = request.into_inner();
        let call = match checked {
            Ok(()) => match frames.message().await?.and_then(|frame| frame.part) {
                Some(pb::call_frame::Part::Head(head)) => {
                    let body = ReceivedBody::new(Bytes::new(), frames, request_interrupted, ());
                    decode_call(Some(head), Body::stream(body)).map_err(malformed)
                }
                Some(_) | None => Err(InvokeError::refused(Code::BadRequest, "the first message is not a call's head")),
            },
            Err(error) => Err(error),
        };
        Ok(self.run(call).await)
    }
}

fn request_interrupted(status: Status) -> BodyError {
    BodyError::new(Code::Unavailable, format!("the request's body broke off: {}", status.message()))
}

/// The messages of a reply: its head with the part of the body that is ready, then the rest as it becomes available.
pub struct ReplyFrames {
    ready: VecDeque<pb::ReplyFrame>,
    rest: Option<BodySplitter>,
}

impl ReplyFrames {
    fn new(reply: Reply) -> Result<Self, InvokeError> {
        let (parts, body) = reply.response.into_parts();
        let mut head = encode_reply_head(&parts, &reply.node, reply.load)?;
        let mut splitter = BodySplitter::new(body);
        let (mut first, ended) = splitter.take_ready();
        let data = join_data(&mut first);
        if data.len() <= WHOLE_BODY_LIMIT {
            head.body = data;
        } else {
            first.push_front(BodyPart::Data(data));
        }
        head.complete = ended && first.is_empty();
        let mut ready = VecDeque::with_capacity(1 + first.len());
        ready.push_back(pb::ReplyFrame { part: Some(pb::reply_frame::Part::Head(head)) });
        ready.extend(first.into_iter().map(pb::ReplyFrame::from_part));
        Ok(Self { ready, rest: (!ended).then_some(splitter) })
    }

    /// Whether it is known that no frame follows.
    pub(super) fn has_ended(&self) -> bool {
        self.ready.is_empty() && self.rest.is_none()
    }

    fn from_error(error: &InvokeError, node: &str) -> Self {
        let part = pb::reply_frame::Part::Error(encode_error(error, node));
        Self { ready: VecDeque::from([pb::ReplyFrame { part: Some(part) }]), rest: None }
    }
}

/// Removes the data at the front and joins it. A single part is not copied.
fn join_data(parts: &mut VecDeque<BodyPart>) -> Bytes {
    let mut first = Bytes::new();
    let mut joined = BytesMut::new();
    while let Some(BodyPart::Data(data)) = parts.pop_front_if(|part| matches!(part, BodyPart::Data(_))) {
        if first.is_empty() {
            first = data;
        } else {
            if joined.is_empty() {
                joined.extend_from_slice(&first);
            }
            joined.extend_from_slice(&data);
        }
    }
    if joined.is_empty() { first } else { joined.freeze() }
}

impl Stream for ReplyFrames {
    type Item = Result<pb::ReplyFrame, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if let Some(frame) = this.ready.pop_front() {
            return Poll::Ready(Some(Ok(frame)));
        }
        match &mut this.rest {
            Some(splitter) => splitter.poll_part(cx).map(|part| part.map(|part| Ok(pb::ReplyFrame::from_part(part)))),
            None => Poll::Ready(None),
        }
    }
}
