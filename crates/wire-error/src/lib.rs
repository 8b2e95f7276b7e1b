//! Errors of messages, for `onrush-proto` and `onrush-raft`.
//!
//! Knows: why bytes cannot be decoded, and the gRPC status of each error code. Several codes share a status, so the
//! exact one travels as metadata. Also whether a write has arrived too late.
//! Does not know: any message.

mod expiry; // refuses a write whose sender has given up
mod format_error;
mod long_message; // shortens a message to fit into a header
mod status;

pub use self::{
    expiry::{ArrivalClock, PeerClocks},
    format_error::FormatError,
    long_message::fits_status,
    status::{code_status, exact_code, has_code, status_code},
};
