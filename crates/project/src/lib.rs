//! A user's project on this machine: its manifest, and the packages of its code.
//!
//! Knows: the manifests of Onrush, Spin and Wrangler, common project layouts, and which files a package contains.
//! Does not know: clusters, flags, and the terminal. What users should read is a [`Note`] or a [`ProjectError`].
#![warn(clippy::print_stderr, reason = "the caller decides where notes go")]
pub mod artifact; // wasm files and bundles
mod derived_name; // names of functions from names of files
mod dockerfile; // the names of Dockerfiles
mod error; // why a project cannot be read or packaged
pub mod init; // writes a manifest for an existing project
mod local_cache; // bounded folders with the results of earlier deploys
pub mod manifest; // onrush.toml, spin.toml and Wrangler's files
mod note; // what users should know, although the work goes on
pub mod package; // zip files of programs, and archives of static files
mod scratch_directory; // temporary directories, and those that killed commands left
mod similar_name; // "did you mean ...?"
#[cfg(test)]
mod test_files; // files for tests
mod tool; // other programs of this machine
mod user_folders; // caches and settings in the home directory

pub use onrush_assets::credentials::WARNING as CREDENTIALS_WARNING;

pub use self::{
    derived_name::derive_name,
    dockerfile::{DOCKERFILES, find_dockerfile},
    error::ProjectError,
    note::{Note, Report, join_names},
    scratch_directory::ScratchDirectory,
    similar_name::find_similar,
    tool::succeeds,
    user_folders::{code_cache_folder, find_user_folder, shared_code_folder},
};
