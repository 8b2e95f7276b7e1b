//! Errors on opening the store. Later errors are `ArtifactError`.

use std::{io, path::PathBuf};

/// The store cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A setting is not valid.
    #[error("invalid setting of the artifact store: {0}")]
    Config(&'static str),
    /// The directory cannot be used.
    #[error("cannot open the artifact store in {}: {cause}; check its owner and the free space", dir.display())]
    Directory {
        /// The store's directory.
        dir: PathBuf,
        /// The error of the operating system.
        cause: io::Error,
    },
}
