//! The image service: signed uploads, eight operations on pictures, and links to share. See README.md.
//!
//! Only [`service`] calls WASI. The other modules are plain Rust, tested on the host with `cargo test`.
pub mod error;
pub mod file_name;
pub mod operation;
pub mod picture;
pub mod request;
pub mod service;
pub mod upload_ttl;
