//! Channels: events from functions to the clients that gateways hold.
//!
//! Knows: which node owns a channel, its recent events, what each subscriber has received, the budget of held
//! connections, and the formats of server-sent events, WebSockets and GRIP.
//! Does not know: how nodes reach each other ([`ChannelPeers`]), how a function is called ([`MessageHandler`]).
//!
//! The reasons are in `docs/internals/design/crowds.md`.
mod budget; // held connections, fair between namespaces and clients
mod channels; // the channels of one node: publish, subscribe, maintain
mod event; // events and their ids
mod event_stream; // a subscriber as server-sent events
pub mod grip; // the headers with which a function hands over a client
mod metrics;
mod mirror; // a gateway's copy of a channel
mod name;
mod owner; // the node that numbers a channel's events
mod peers; // what nodes ask of each other
mod retention; // bounds the memory of all channels
mod ring; // the recent events of a channel, shared by its readers
mod subscriber; // one client's position in its channels
#[cfg(test)]
mod tests;
pub mod websocket; // a subscriber as a WebSocket, whose messages become calls

pub use self::{
    channels::{Channels, SubscribeRequest},
    event::{Event, EventBatch, EventId, EventKind, MAX_MESSAGE_BYTES},
    event_stream::EventStream,
    name::ChannelName,
    owner::{ChannelOwner, discover_owners, owner_candidates},
    peers::{BatchStream, ChannelPeers, NoPeers},
    subscriber::Subscriber,
    websocket::MessageHandler,
};
