//! Container images: where they come from, and how their layers become files.
//!
//! Knows: the formats of OCI and Docker, the registry protocol, and the rules by which layers change each other.
//! Does not know: the cluster, and how an image runs.
mod account; // the user that an image runs as
mod archive; // `docker save` and OCI layouts
mod config; // an image's command, environment and platform
mod error;
#[cfg(any(test, feature = "test-util"))]
pub mod fake; // layers and archives for tests
mod file_tree; // the layers of an image, merged
mod layer; // one layer, unpacked
mod manifest; // manifests and indexes
mod python_image; // the Python and the C library of a base image
mod reference; // names such as `nginx:1.27`
mod registry; // pulls
mod source; // an image whose layers can be read

pub use self::{
    account::ImageAccount,
    config::{ImageConfig, host_architecture},
    error::ImageError,
    file_tree::FileTree,
    layer::{LayerLimits, UnpackedLayer},
    python_image::PythonImage,
    reference::ImageReference,
    source::{BlobStream, SourceImage},
};
