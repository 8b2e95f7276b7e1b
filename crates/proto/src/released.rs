//! Generated from `released/typed_peer.proto`: the Raft messages of early releases, for tests of compatibility.
#![allow(
    missing_docs,
    unreachable_pub,
    rustdoc::all,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]

include!(concat!(env!("OUT_DIR"), "/released/onrush.internal.v1.rs"));
