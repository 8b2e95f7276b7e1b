//! The file from which a project's image is built.

use std::path::{Path, PathBuf};

/// Its usual names.
pub const DOCKERFILES: [&str; 2] = ["Dockerfile", "Containerfile"];

/// The Dockerfile of a directory.
pub fn find_dockerfile(directory: &Path) -> Option<PathBuf> {
    DOCKERFILES.map(|name| directory.join(name)).into_iter().find(|path| path.is_file())
}
