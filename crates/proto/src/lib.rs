//! Wire and disk formats, and their conversion to and from the types of `types`, `catalog` and `invoke`.
//!
//! Knows: every message that crosses a socket or is stored, and its format version.
//! Does not know: openraft, RocksDB, how anything is decided.
//!
//! Generated types do not leave this crate, with two exceptions (`docs/internals/design/build.md`):
//! `consensus` converts Raft's records itself, because this crate must not depend on openraft, and `api` and `client`
//! use the messages of the public services themselves.
pub mod artifacts; // artifacts between nodes
pub mod catalog; // commands, outcomes and snapshots, in messages and on disk
pub mod channels; // events between the owner of a channel and other nodes
pub mod compiled_code; // compiled functions between nodes
pub mod control; // drain, logs, audit log, keys and certificates of another node
pub mod group_snapshots; // the state of a group of stores, for backups
mod node_report; // recent calls of another node
pub mod peers; // connections to other nodes
pub mod purges; // of caches, between nodes
mod redacted; // messages with secrets, which `Debug` does not print
pub mod released; // the Raft messages of early releases, for tests
pub mod stores; // key-value stores, between nodes and on disk
pub mod waiting_rooms; // their counts, between gateways
pub mod worker; // calls between nodes

pub use onrush_wire_error::{FormatError, code_status, fits_status, status_code};
pub use prost::Message;

/// Generated from `proto/onrush/internal/v1`: messages between nodes, and records on their disks.
#[allow(
    missing_docs,
    unreachable_pub,
    rustdoc::all,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod internal {
    tonic::include_proto!("onrush.internal.v1");
}

/// Generated from `proto/onrush/v1`: the public API.
#[allow(
    missing_docs,
    unreachable_pub,
    rustdoc::all,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
pub mod v1 {
    tonic::include_proto!("onrush.v1");
}

/// The descriptors of the public API, for gRPC reflection and for the check against breaking changes.
pub const PUBLIC_DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/public.bin"));
