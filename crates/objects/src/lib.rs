//! Object stores on the cluster's own disks or in an outside S3 service. The metadata of an object is a value in a
//! replicated key-value store. Its content is a blob that is named by its sha256 and stored like the code of functions:
//! on several nodes before the upload is acknowledged, and fetched by other nodes when it is read there.
//!
//! Knows: the format of the metadata, which blobs are in use, the limits. Does not know: Raft, gRPC, HTTP, who may use
//! which store.
mod config;
mod content_body; // content as bodies
mod content_references; // which blobs are in use
mod embedded_objects; // the store
mod metadata; // the stored form
mod metrics;
mod observed_objects; // uploads and deletions that start functions
mod outside; // an outside S3 service
mod upload; // bodies as streams of a limited size

pub use onrush_blobs::CopySurvey;

pub use self::{
    config::Config,
    embedded_objects::{EmbeddedObjects, Error, ObjectsContext},
    metadata::content_of,
    observed_objects::ObservedObjects,
    outside::S3Config,
};
