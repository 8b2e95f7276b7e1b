//! State that functions keep in the cluster: keys and objects.
//!
//! Knows: which stores a caller may use, and the HTTP interface that functions of every language, scripts and the API
//! share. Does not know: where anything is stored ([`KeyValueStore`](onrush_kv::KeyValueStore), [`ObjectStore`]).
mod access; // what one caller may use
mod body_checks; // the announced length and checksums of a body
mod checksum; // their algorithms
#[cfg(any(test, feature = "test-util"))]
pub mod conformance; // what every object store must do
pub mod documents; // JSON in requests and responses
mod error; // errors as HTTP responses
#[cfg(any(test, feature = "test-util"))]
pub mod fake; // objects in memory
mod held_bodies; // large bodies that a script has not read
mod http_api; // the HTTP interface
mod keys; // requests for keys
mod media_type; // which types need no sandbox
mod object_headers; // the headers that are stored with an object
mod object_response; // objects as HTTP responses
mod object_store; // the interface of object stores
mod objects; // requests for objects
mod peeked_body; // the beginning of a body
mod platform; // requests of functions for calls and workflows
mod preconditions; // conditions of reads and writes
mod query; // paths and parameters of requests
mod recent_keys; // values for reads that allow a maximum age
mod selection; // what a read returns, by its conditions and its range
mod sign_request; // requests for signed URLs
mod signed_objects; // requests with signed URLs
mod signed_url; // what a signed URL permits
mod single_use; // uploads whose URL works once
#[cfg(test)]
mod test_client;
mod timestamp;
mod upload_type; // the media type of an upload

pub use self::{
    access::{CALL_BODIES_STORE, ClusterState, StateAccess, StoreScope, refuse_internal_store},
    body_checks::{BodyChecks, verify_body},
    error::error_response,
    held_bodies::HeldBodies,
    http_api::answer,
    keys::{KeyRead, MAX_VALUE_BYTES, read_value},
    object_headers::ObjectHeaders,
    object_store::{NewObject, ObjectInfo, ObjectName, ObjectPage, ObjectStore, UrlKey},
    platform::{CacheProvider, CallingFunction, Platform, PlatformAccess, PlatformHandle},
    preconditions::{Preconditions, Validators},
    recent_keys::RecentKeys,
    selection::Selection,
    signed_objects::SignedObjects,
    signed_url::UrlGrant,
    upload_type::recognize_type,
};
