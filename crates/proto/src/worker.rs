//! Calls between nodes: a gRPC server for any [`Invoke`](onrush_invoke::Invoke), and a client that implements it.
//!
//! Knows: how a call, its reply and its errors are encoded, and what a broken connection proves about a call.
//! Does not know: which node to call, or whether to retry.
mod bodies; // bodies as streams of messages
#[cfg(any(test, feature = "test-util"))]
pub mod fuzzing;
mod multiplex; // small calls on a shared stream
mod permits; // loans between workers
mod remote; // the client
mod serve; // the server
mod sharing; // options of `cache` and `coalesce`
#[cfg(test)]
mod tests;
mod wire; // heads, errors and load reports

use std::time::Duration;

pub use self::{
    multiplex::{MULTIPLEX_PATH, StreamPolicy},
    permits::{PermitsService, RemoteLenders},
    remote::RemoteNode,
    serve::WorkerService,
};

/// Bodies up to this size are sent in one message with their head. Larger ones and those of unknown length are
/// streamed.
pub const WHOLE_BODY_LIMIT: usize = 256 << 10;

/// Maximum size of a chunk of a streamed body, so that calls share a connection fairly.
const CHUNK_LIMIT: usize = 256 << 10;

/// Maximum size of all header names and values of a head. Gateways accept less; this bounds what a peer can send.
const HEADER_BYTES_LIMIT: usize = 256 << 10;

/// Maximum number of headers of a head. Gateways and runtimes accept fewer.
const HEADER_COUNT_LIMIT: usize = 4_096;

/// Maximum size of a message: a whole body or a chunk, a head of maximum size, and the URI.
const MESSAGE_LIMIT: usize = 1 << 20;

/// A duration in microseconds; the maximum if it does not fit.
fn to_micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
