//! Finds the parts of code whose artifact is a [`PartIndex`].

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use onrush_types::{Digest, PartIndex};

use crate::{Artifact, PrepareError};

/// A verified local copy of a part.
#[derive(Debug, Clone)]
pub struct CodePart {
    /// The sha256 of the file.
    pub digest: Digest,
    /// Where the file is.
    pub path: PathBuf,
}

impl Artifact {
    /// The parts of the code, in their order; `None` if the artifact is the code itself. Blocks.
    ///
    /// # Errors
    /// The index cannot be read, or names a part that does not belong to the version.
    pub fn list_parts(&self) -> Result<Option<Vec<CodePart>>, PrepareError> {
        let mut beginning = Vec::new();
        append_file(&self.path, PartIndex::MAX_BYTES + 1, &mut beginning)?;
        let Some(index) = PartIndex::parse(&beginning).map_err(PrepareError::Unfit)? else { return Ok(None) };

        let mut parts = Vec::new();
        for digest in index.parts.iter().map(|part| part.digest) {
            let foreign = || PrepareError::Unfit(format!("the index names {digest}, which is not part of the version"));
            parts.push(CodePart { digest, path: self.files.get(&digest).ok_or_else(foreign)?.clone() });
        }
        Ok(Some(parts))
    }

    /// The bundle of a script. Of one that is larger than `max_bytes`, it reads only one more byte. Blocks.
    ///
    /// # Errors
    /// As [`Self::list_parts`], or a part cannot be read.
    pub fn read_bundle(&self, max_bytes: u64) -> Result<Vec<u8>, PrepareError> {
        let whole = || vec![CodePart { digest: self.digest, path: self.path.clone() }];
        let mut bundle = Vec::new();
        for part in self.list_parts()?.unwrap_or_else(whole) {
            append_file(&part.path, max_bytes.saturating_add(1) - bundle.len() as u64, &mut bundle)?;
        }
        Ok(bundle)
    }
}

fn append_file(path: &Path, max_bytes: u64, bytes: &mut Vec<u8>) -> Result<(), PrepareError> {
    let read = File::open(path).and_then(|file| file.take(max_bytes).read_to_end(bytes));
    read.map(drop).map_err(|error| PrepareError::Failed(format!("cannot read {}: {error}", path.display())))
}
