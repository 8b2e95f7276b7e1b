//! Small calls as messages on a shared gRPC stream, which saves the HTTP/2 request of each
//! (docs/internals/design/connections.md).
mod batch; // several messages per write
mod call_table; // the caller's calls on one stream
mod client; // opens streams, and sends calls on them
mod server; // runs the calls of one stream

use std::sync::Arc;

use futures::{
    FutureExt as _,
    future::{self, BoxFuture, Shared},
};
use tonic::Status;

pub(super) use self::{client::Multiplexer, server::serve_stream};
use crate::internal as pb;

/// The path of the requests that need a [`StreamPolicy`].
pub const MULTIPLEX_PATH: &str = "/onrush.internal.v1.Worker/Multiplex";

/// Maximum number of calls in flight on a stream. Further ones get a request of their own.
const MAX_CALLS: usize = 4_096;

/// The credit with which a call starts, in bytes. It bounds the memory that one unread reply takes.
const REPLY_WINDOW: u32 = 512 << 10;

/// The least credit that a chunk takes, so that the window also bounds the number of chunks.
const MIN_CHUNK_CREDIT: u32 = 512;

/// The listener's rules for a stream, which outlives the checks of its request. The listener adds it to the request's
/// extensions. Without it the stream is refused, and each call comes as a request of its own.
#[derive(Clone)]
pub struct StreamPolicy {
    authorize: Arc<dyn Fn() -> Result<(), Status> + Send + Sync>,
    drain: Shared<BoxFuture<'static, ()>>,
}

impl StreamPolicy {
    /// `authorize` is asked before each call. When `drain` completes, the caller is told to end the stream.
    pub fn new(
        authorize: impl Fn() -> Result<(), Status> + Send + Sync + 'static,
        drain: impl Future<Output = ()> + Send + 'static,
    ) -> Self {
        Self { authorize: Arc::new(authorize), drain: drain.boxed().shared() }
    }

    /// For a listener that neither authenticates peers nor drains.
    pub fn unrestricted() -> Self {
        Self::new(|| Ok(()), future::pending())
    }
}

/// The credit that the worker needs to send a frame, and that the caller returns when it has read it.
fn credit_for(frame: &pb::ReplyFrame) -> u32 {
    let Some(pb::reply_frame::Part::Data(data)) = &frame.part else { return 0 };
    u32::try_from(data.len()).unwrap_or(u32::MAX).clamp(MIN_CHUNK_CREDIT, REPLY_WINDOW)
}

/// The message that ends a call with an error, before or after the head of its reply.
fn error_reply(id: u64, error: &onrush_invoke::InvokeError) -> pb::MultiplexReply {
    let part = pb::reply_frame::Part::Error(super::wire::encode_error(error, ""));
    pb::MultiplexReply { id, frame: Some(pb::ReplyFrame { part: Some(part) }), last: true, draining: false }
}
