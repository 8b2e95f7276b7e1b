//! A subscriber as a WebSocket (RFC 6455, without extensions), whose messages become calls of its function.

mod frames; // the wire format
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod handshake;
mod messages; // GRIP's WebSocket-over-HTTP events
mod session; // one connection

use futures::future::BoxFuture;

pub use self::{
    handshake::Handshake,
    messages::{EVENTS_TYPE, SocketEvent},
    session::WebSocket,
};

/// Calls the function of a connection.
pub trait MessageHandler: Send + Sync {
    /// Passes on what the client has sent. Returns what to send back, or why the call has failed.
    fn handle(&self, event: SocketEvent) -> BoxFuture<'static, Result<Vec<SocketEvent>, String>>;
}
