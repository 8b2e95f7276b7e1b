//! The artifact store of a node: content-addressed blobs (SHA-256) with the code of functions. Uploads are copied to
//! a majority of the voters, missing blobs are pulled from other nodes on demand, a repair loop keeps three copies,
//! and blobs without references are deleted. Objects have a second store of this kind.
//!
//! Knows: the directory of blobs, which node should hold which blob, which blobs the catalog refers to. Does not
//! know: gRPC, Raft, gossip, the content of a blob.
mod arriving_blob; // read while they are pulled
mod blob_dir; // files and their index
mod config;
mod content; // code or objects
mod error;
#[cfg(any(test, feature = "test-util"))]
pub mod fake;
mod placement; // which blobs this node should hold or may delete (pure)
mod pull; // copies from peers, one transfer per blob
mod receive; // writes a stream to a blob
mod references; // which blobs are in use
mod repair; // the loop that pulls missing blobs and deletes unreferenced ones
mod secure; // copies to a majority of the voters
mod store;

pub use self::{
    blob_dir::{BlobUsage, ReadDiskSpace, blob_path},
    config::Config,
    content::StoreContent,
    error::Error,
    references::{BlobReference, BlobReferences, ReferenceStream},
    secure::BlobCopies,
    store::{LocalArtifactStore, OpenedRange, StoreContext},
};
