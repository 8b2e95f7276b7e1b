//! Errors of messages, for `onrush-proto` and `onrush-raft`.
//!
//! Knows: why bytes cannot be decoded, and the gRPC status of each error code. Several codes share a status, so the
//! exact one travels as metadata.
//! Does not know: any message.

mod format_error;
mod status;

pub use self::{
    format_error::FormatError,
    status::{code_status, exact_code, has_code, status_code},
};
