//! The artifact store of a node: content-addressed blobs (SHA-256) with the code of functions. Uploads are copied to
//! the nodes that should hold them, copies follow the members of the cluster, damaged ones are replaced, and blobs
//! without references are deleted. Objects have a second store of this kind.
//!
//! Knows: the directory of blobs, which node should hold which blob, which blobs the catalog refers to. Does not
//! know: gRPC, Raft, gossip, the content of a blob.
mod arriving_blob; // read while they are pulled
mod backing_store; // an outside service that has the blobs
mod blob_dir; // files and their index
mod blob_writer; // a file that is being written
mod byte_streams; // slices, checks and resumes streams
mod checksums; // of blocks, so that ranges can be checked
mod collect; // deletes unused blobs and surplus copies, evicts cached ones
mod config;
mod content; // code or objects
mod copy_monitor; // watches the members, and reports missing copies
mod error;
#[cfg(any(test, feature = "test-util"))]
pub mod fake;
mod inventory; // which blobs a node has
mod local_read; // checked reads of this node's files
mod members; // which nodes stay, leave or are lost (pure)
mod metrics;
mod placement; // which nodes should hold a blob (pure)
mod pull; // copies from peers, one transfer per blob
mod read; // reads for clients, from any source
mod receive; // writes a stream to a blob
mod references; // which blobs are in use
mod repair; // the loop that pulls missing blobs
mod repair_queue; // single copies that are known to be missing
mod scrub; // reads all files in the background
mod secure; // copies an upload to a quorum
mod store;
mod survey; // counts the copies in the whole cluster

pub use self::{
    backing_store::BackingStore,
    blob_dir::{BlobUsage, ReadDiskSpace, blob_path},
    config::Config,
    content::StoreContent,
    error::Error,
    read::ReadCaching,
    references::{BlobReference, BlobReferences, ReferenceStream},
    secure::BlobCopies,
    store::{LocalArtifactStore, RefreshCatalog, StoreContext, StoreProgress},
    survey::CopySurvey,
};
