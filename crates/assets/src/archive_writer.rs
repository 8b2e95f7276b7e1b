//! Writes archives to a temporary file, so that memory holds one source file at most.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Read as _, Write as _},
    os::unix::fs::FileExt as _,
    sync::Arc,
};

use bytes::Bytes;
use onrush_types::{ArtifactRef, Digest};
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use crate::{
    ContentHash, PackError, SourceFile,
    archive::{Extent, IndexedFile, IndexedFiles, MAX_INDEX_BYTES, encode_trailer},
    compress::Encodings,
};

/// Bytes that are copied or read back at a time.
const CHUNK_BYTES: u64 = 256 << 10;

/// Hexadecimal digits of a file's hash that make its tag.
const TAG_LENGTH: usize = 32;

/// An archive in a temporary file, which has no name and so ends with the process.
#[derive(Debug, Clone)]
pub struct WrittenArchive {
    /// Its digest and size.
    pub id: ArtifactRef,
    file: Arc<File>,
    start: u64,
}

impl WrittenArchive {
    /// Its bytes. Each chunk is read when it is asked for.
    pub fn into_chunks(self) -> impl Iterator<Item = io::Result<Bytes>> + Send + 'static {
        let Self { id, file, start } = self;
        (0..id.size).step_by(CHUNK_BYTES as usize).map(move |offset| {
            let mut chunk = vec![0; (id.size - offset).min(CHUNK_BYTES) as usize];
            file.read_exact_at(&mut chunk, start + offset).map(|()| Bytes::from(chunk))
        })
    }
}

/// Writes archives one after the other.
pub(crate) struct ArchiveWriter {
    file: Arc<File>,
    /// Where the current archive starts in the file.
    start: u64,
    size: u64,
    digest: Sha256,
}

impl ArchiveWriter {
    pub(crate) fn new() -> Result<Self, PackError> {
        let file = Arc::new(tempfile::tempfile().map_err(PackError::Write)?);
        Ok(Self { file, start: 0, size: 0, digest: Sha256::new() })
    }

    /// Appends the content of files. Equal ones share it.
    pub(crate) fn append_files(&mut self, files: &[SourceFile]) -> Result<IndexedFiles, PackError> {
        let mut listed = IndexedFiles::new();
        let mut stored = HashMap::<(ContentHash, bool), IndexedFile>::new();
        for file in files {
            let is_compressed = Encodings::are_tried(&file.path, file.size);
            let entry = match stored.get(&(file.hash, is_compressed)) {
                Some(entry) => entry.clone(),
                None => self.append_file(file, is_compressed)?,
            };
            stored.insert((file.hash, is_compressed), entry.clone());
            listed.insert(file.path.clone(), entry);
        }
        Ok(listed)
    }

    /// Completes the current archive.
    pub(crate) fn finish(&mut self, index: &impl Serialize) -> Result<WrittenArchive, PackError> {
        let json = serde_json::to_vec(index).ok().filter(|json| json.len() as u64 <= MAX_INDEX_BYTES);
        let json = json.ok_or(PackError::IndexTooLarge)?;
        self.append(&json)?;
        self.append(&encode_trailer(&json))?;

        let digest = Digest(std::mem::take(&mut self.digest).finalize().into());
        let id = ArtifactRef { digest, size: std::mem::take(&mut self.size) };
        let archive = WrittenArchive { id, file: Arc::clone(&self.file), start: self.start };
        self.start += id.size;
        Ok(archive)
    }

    fn append_file(&mut self, file: &SourceFile, is_compressed: bool) -> Result<IndexedFile, PackError> {
        let unreadable = |cause: io::Error| PackError::Read { location: file.location.clone(), cause };
        let mut source = File::open(&file.location).map_err(unreadable)?.take(file.size);
        let chunk_bytes = if is_compressed { file.size } else { file.size.min(CHUNK_BYTES) };
        let mut chunk = Vec::with_capacity(chunk_bytes as usize);
        let mut hasher = blake3::Hasher::new();

        let plain = Extent { at: self.size, size: file.size };
        for _ in 0..file.size.div_ceil(chunk_bytes.max(1)) {
            chunk.clear();
            (&mut source).take(chunk_bytes).read_to_end(&mut chunk).map_err(unreadable)?;
            hasher.update(&chunk);
            self.append(&chunk)?;
        }
        // The file was checked, and the key of its archive computed, from an earlier read.
        let hash = hasher.finalize();
        if *hash.as_bytes() != file.hash {
            return Err(PackError::Changed(file.location.clone()));
        }

        let mut entry = IndexedFile { tag: hash.to_hex()[..TAG_LENGTH].to_owned(), plain, brotli: None, gzip: None };
        if is_compressed {
            let Encodings { brotli, gzip } = Encodings::new(&chunk);
            entry.brotli = brotli.map(|bytes| self.append(&bytes)).transpose()?;
            entry.gzip = gzip.map(|bytes| self.append(&bytes)).transpose()?;
        }
        Ok(entry)
    }

    fn append(&mut self, bytes: &[u8]) -> Result<Extent, PackError> {
        (&*self.file).write_all(bytes).map_err(PackError::Write)?;
        self.digest.update(bytes);
        let extent = Extent { at: self.size, size: bytes.len() as u64 };
        self.size += extent.size;
        Ok(extent)
    }
}
