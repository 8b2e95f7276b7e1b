//! Messages of a NATS JetStream as events that start functions. The server belongs to the operator.
//!
//! Knows: the broker, and when a message is acknowledged. Does not know: how a call is stored, which node leads.
mod config;
mod fetch; // only as fast as the function takes messages
mod headers; // headers of messages as headers of requests
mod metrics;
mod source; // follows the streams
mod unreadable; // messages whose headers the client library refuses

pub use self::{config::Config, source::NatsSource};
