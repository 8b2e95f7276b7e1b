//! An outside S3 service as the place of all content. It is the backing store of this node's content, whose copies
//! are then a cache.

mod collect; // deletes content that is not in use
mod config; // settings
mod content; // requests for content
mod credentials; // the file with the keys
mod folder; // the backing store
mod owner; // which cluster may write
#[cfg(test)]
pub(crate) mod test_service; // a service in the process of a test
mod transport; // HTTP and TLS

#[cfg(test)]
pub(crate) use self::collect::UnusedContent;
pub use self::config::S3Config;
pub(crate) use self::{collect::S3Collector, folder::S3Folder};
