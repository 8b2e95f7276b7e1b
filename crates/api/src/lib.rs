//! The API for operators and tools: gRPC and REST over the same operations, metrics, health and the dashboard.
//! Other crates can add frontends, such as `onrush-compat`.
//!
//! Knows: the operations, their permissions and limits, and the format of responses.
//! Does not know: consensus, how functions run, the socket that serves it.
mod access;
mod api;
mod audit;
mod config;
mod convert;
mod cross_site; // requests that pages of other sites make a browser send
mod dashboard;
mod error;
pub mod frontend; // what frontends in other crates provide and use
mod function_api; // calls and workflows for functions
mod grpc;
mod openapi;
pub mod operations;
mod rest;
mod router;
mod stall_detector; // when waiting for a node's handover is in vain
#[cfg(any(test, feature = "test-util"))]
pub mod testing;
pub mod views;

pub use self::{
    access::Operation,
    api::{Api, ApiDependencies},
    audit::{AuditForwarder, AuditLog, LocalChange},
    config::{AuditConfig, Config},
    convert::spec_to_wire,
    cross_site::PageOrigin,
    error::ApiError,
    operations::{BackupOptions, BackupSource, BackupStream},
    stall_detector::StallDetector,
};
