//! Converts commands, outcomes and snapshots to and from the messages of `onrush/internal/v1/catalog.proto`.
//!
//! Everything on disk starts with a format version, see [`encode_stored`]. Decoding never panics, whatever the input.
mod app; // applications, their workflows, and granted hosts
mod command; // proposals and their outcomes
mod database; // definitions of databases
mod fields; // fields that several messages have
mod function; // a function's record
mod owner; // claims of namespaces, and grants of streams
mod release; // commands for releases and aliases
mod request; // requests of clients, and their receipts
mod route; // names and specs of routes, and the command that sets one
mod rows; // the catalog, record by record and as a snapshot
mod secret; // encrypted secrets, and which keys are active
mod spec; // names, artifacts and specs of functions
mod stored; // the format version
mod token; // tokens and their permissions
mod trigger; // triggers, and the command that sets them

pub use self::{
    app::{host_row, workflow_row},
    database::database_row,
    owner::stream_row,
    request::encode_command,
    rows::{decode_catalog, encode_catalog, fill_catalog, head_row, request_row, retired_row},
    stored::{FORMAT, decode_stored, encode_stored},
};

use crate::FormatError;

/// The error for a missing or invalid field.
pub(crate) const fn invalid(what: &'static str, field: &'static str) -> FormatError {
    FormatError::Field { what, field }
}
