//! Writes the files of a backup into a zip archive, and checks those that are named by their sha256.

use std::{
    io::{self, Seek, Write},
    mem::ManuallyDrop,
};

use onrush_node::recovery::{ARTIFACTS, BackupManifest, MANIFEST, OBJECTS};
use onrush_types::Digest;
use sha2::{Digest as _, Sha256};
use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

pub(super) struct Archive<W: Write + Seek> {
    /// Not dropped after an error, because it would complete the archive, which must not look like a backup.
    zip: ManuallyDrop<ZipWriter<W>>,
    current_file: String,
    hasher: Sha256,
    manifest: Vec<u8>,
    summary: ArchiveSummary,
}

/// What an archive contains.
#[derive(Debug, Default)]
pub(super) struct ArchiveSummary {
    pub(super) artifacts: u64,
    /// Files with the content of objects. Equal objects share one.
    pub(super) objects: u64,
    pub(super) bytes: u64,
    pub(super) manifest: Option<BackupManifest>,
}

impl<W: Write + Seek> Archive<W> {
    pub(super) fn new(zip: ZipWriter<W>) -> Self {
        Self {
            zip: ManuallyDrop::new(zip),
            current_file: String::new(),
            hasher: Sha256::new(),
            manifest: Vec::new(),
            summary: ArchiveSummary::default(),
        }
    }

    pub(super) fn current_file(&self) -> &str {
        &self.current_file
    }

    pub(super) fn start_file(&mut self, name: String) -> io::Result<()> {
        self.verify_current_file()?;
        // Compression takes time and hardly reduces the size of code.
        let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored).large_file(true);
        self.zip.start_file(&name, options)?;
        self.summary.artifacts += u64::from(name.starts_with(ARTIFACTS));
        self.summary.objects += u64::from(name.starts_with(OBJECTS));
        self.current_file = name;
        Ok(())
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hasher.update(bytes);
        if self.current_file == MANIFEST {
            self.manifest.extend_from_slice(bytes);
        }
        self.summary.bytes += bytes.len() as u64;
        self.zip.write_all(bytes)
    }

    pub(super) fn finish(mut self) -> io::Result<ArchiveSummary> {
        self.verify_current_file()?;
        if !self.manifest.is_empty() {
            self.summary.manifest = Some(serde_json::from_slice(&self.manifest)?);
        }
        ManuallyDrop::into_inner(self.zip).finish()?;
        Ok(self.summary)
    }

    /// Checks the content against the digest in its name.
    fn verify_current_file(&mut self) -> io::Result<()> {
        let actual = Digest(std::mem::take(&mut self.hasher).finalize().into());
        let file = &self.current_file;
        match file.strip_prefix(ARTIFACTS).or_else(|| file.strip_prefix(OBJECTS)) {
            Some(expected) if expected != actual.to_string() => Err(io::Error::other(format!(
                "the node has sent a damaged copy of {file}. Restart it, or use another node"
            ))),
            Some(_) | None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_with_another_sha256_never_becomes_a_complete_archive() {
        let file = format!("{OBJECTS}{}", Digest(Sha256::digest("right").into()));
        for content in ["right", "wrong"] {
            let mut bytes = Vec::new();
            let mut archive = Archive::new(ZipWriter::new_stream(&mut bytes));
            archive.start_file(file.clone()).unwrap();
            archive.append(content.as_bytes()).unwrap();
            assert_eq!(archive.finish().is_ok(), content == "right");
            assert_eq!(zip::ZipArchive::new(io::Cursor::new(bytes)).is_ok(), content == "right");
        }
    }
}
