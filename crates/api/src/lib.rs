//! The API for operators and tools: gRPC and REST over the same operations, metrics, health and the dashboard.
//! Other crates can add frontends, such as `onrush-compat`.
//!
//! Knows: the operations, their permissions and limits, and the format of responses.
//! Does not know: consensus, how functions run, the socket that serves it.
mod access;
mod api;
mod audit;
mod audit_log;
mod backup_source;
mod command_peers;
mod config;
mod convert; // results of operations -> messages, which `views` turns into JSON
mod cross_site; // requests that pages of other sites make a browser send
mod dashboard;
mod error;
pub mod frontend; // what frontends in other crates provide and use
mod function_api; // calls and workflows for functions
mod grpc;
pub mod operations;
mod page_origin;
mod parse; // text -> names and ids
mod rest;
mod router;
mod spec_message;
mod stall_detector; // when waiting for a node's handover is in vain
mod state; // limits and caches, kept between requests
#[cfg(any(test, feature = "test-util"))]
pub mod testing;
pub mod views;

pub use self::{
    access::Operation,
    api::{Api, ApiDependencies},
    audit_log::{AuditForwarder, AuditLog, LocalChange},
    backup_source::{BackupOptions, BackupSource, BackupStream},
    config::{AuditConfig, Config},
    error::ApiError,
    page_origin::PageOrigin,
    spec_message::spec_to_wire,
    stall_detector::StallDetector,
};
