//! Images in files: the output of `docker save`, and OCI layouts. Layers are read in place. Blocks.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, BufReader, Read as _, Seek as _, SeekFrom},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use futures::StreamExt as _;
use onrush_types::{ArtifactRef, Digest};
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;
use tokio::io::AsyncReadExt as _;
use tokio_util::io::ReaderStream;

use crate::{
    BlobStream, ImageConfig, ImageError,
    layer::{Compression, normalize_path},
    manifest::{MAX_NESTING, Manifest, too_deep},
    source::check_digest,
};

const CHUNK_BYTES: usize = 256 << 10;

/// Maximum size of a compressed archive after its decompression.
const MAX_ARCHIVE_BYTES: u64 = 32 << 30;

/// An archive has a few entries for each layer.
const MAX_ENTRIES: usize = 10_000;

const EXPECTED: &str = "expected the output of `docker save`, or an OCI layout";

pub(crate) struct ImageArchive {
    path: PathBuf,
    /// The files of a tar by name; none for a directory.
    entries: Option<HashMap<PathBuf, FileRange>>,
    /// The file of each layer that [`Self::find_image`] has found.
    layers: HashMap<Digest, PathBuf>,
    _decompressed: Option<NamedTempFile>,
}

#[derive(Debug, Clone, Copy)]
struct FileRange {
    offset: u64,
    size: u64,
}

pub(crate) struct ArchivedImage {
    pub(crate) tag: Option<String>,
    pub(crate) config: Bytes,
    pub(crate) layers: Vec<ArtifactRef>,
}

/// An entry of Docker's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SavedImage {
    config: PathBuf,
    repo_tags: Option<Vec<String>>,
    layers: Vec<PathBuf>,
}

impl ImageArchive {
    pub(crate) fn open(path: &Path) -> Result<Self, ImageError> {
        let unreadable = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => ImageError::Invalid(format!("it does not exist; {EXPECTED}")),
            io::ErrorKind::PermissionDenied | io::ErrorKind::StorageFull => ImageError::Invalid(error.to_string()),
            // The parser's message quotes the bytes of the file.
            _ => ImageError::Invalid(format!("it is not a tar, or it is damaged; {EXPECTED}")),
        };
        if path.is_dir() {
            return Ok(Self { path: path.to_owned(), entries: None, layers: HashMap::new(), _decompressed: None });
        }
        let decompressed = decompress(path).map_err(unreadable)?;
        let path = decompressed.as_ref().map_or(path, NamedTempFile::path).to_owned();
        let entries = Some(list_entries(&path).map_err(unreadable)?);
        Ok(Self { path, entries, layers: HashMap::new(), _decompressed: decompressed })
    }

    pub(crate) fn find_image(&mut self, architecture: &str) -> Result<ArchivedImage, ImageError> {
        if let Ok(list) = self.read_document(Path::new("manifest.json")) {
            return self.find_saved_image(&list);
        }
        let index = self.read_document(Path::new("index.json"));
        let why = format!("it has neither manifest.json nor index.json; {EXPECTED}, not of `docker export`");
        let mut document = index.map_err(|_| ImageError::Invalid(why))?;
        for _ in 0..MAX_NESTING {
            match Manifest::parse(&document, architecture)? {
                Manifest::Index(next) => document = self.read_blob(next)?,
                Manifest::Image { config, layers } => {
                    self.layers = layers.iter().map(|layer| (layer.digest, blob_name(layer.digest))).collect();
                    return Ok(ArchivedImage { tag: None, config: self.read_blob(config.digest)?, layers });
                }
            }
        }
        Err(too_deep())
    }

    fn find_saved_image(&mut self, list: &[u8]) -> Result<ArchivedImage, ImageError> {
        let images: Vec<SavedImage> = serde_json::from_slice(list)
            .map_err(|error| ImageError::Invalid(format!("its manifest.json is invalid ({error}); {EXPECTED}")))?;
        let [image] = <[SavedImage; 1]>::try_from(images)
            .map_err(|images| ImageError::Invalid(format!("it contains {} images; save only one", images.len())))?;
        let config = self.read_document(&image.config)?;
        let uncompressed_digests = ImageConfig::parse(&config)?.layer_digests;

        let mut layers = Vec::new();
        for (index, name) in image.layers.into_iter().enumerate() {
            let layer = self.identify_layer(&name, uncompressed_digests.get(index).copied());
            let layer = layer.map_err(|error| cannot_read(&name, &error))?;
            self.layers.insert(layer.digest, name);
            layers.push(layer);
        }
        Ok(ArchivedImage { tag: image.repo_tags.into_iter().flatten().next(), config, layers })
    }

    /// Only a compressed layer has to be read for its digest: the configuration has the other digests.
    fn identify_layer(&self, name: &Path, uncompressed: Option<Digest>) -> io::Result<ArtifactRef> {
        let (file, size) = self.open_file(name)?;
        let mut bytes = BufReader::with_capacity(CHUNK_BYTES, file.take(size));
        if let (Compression::None, Some(digest)) = (Compression::detect(&mut bytes)?, uncompressed) {
            return Ok(ArtifactRef { digest, size });
        }

        let mut hasher = Sha256::new();
        let mut chunk = vec![0; CHUNK_BYTES];
        while let length @ 1.. = bytes.read(&mut chunk)? {
            hasher.update(&chunk[..length]);
        }
        Ok(ArtifactRef { digest: Digest(hasher.finalize().into()), size })
    }

    pub(crate) fn stream_layer(&self, digest: Digest) -> Result<BlobStream, ImageError> {
        let name = self.layers.get(&digest).cloned().unwrap_or_else(|| blob_name(digest));
        let (file, size) = self.open_file(&name).map_err(|error| cannot_read(&name, &error))?;
        Ok(ReaderStream::with_capacity(tokio::fs::File::from_std(file).take(size), CHUNK_BYTES).boxed())
    }

    fn read_blob(&self, digest: Digest) -> Result<Bytes, ImageError> {
        let bytes = self.read_document(&blob_name(digest))?;
        check_digest(&bytes, digest).map(|()| bytes)
    }

    fn read_document(&self, name: &Path) -> Result<Bytes, ImageError> {
        let (file, size) = self.open_file(name).map_err(|error| cannot_read(name, &error))?;
        if size > ImageConfig::MAX_BYTES {
            let limit = ImageConfig::MAX_BYTES >> 20;
            return Err(ImageError::Invalid(format!("its manifest or configuration exceeds {limit} MiB")));
        }

        let mut bytes = Vec::new();
        file.take(size).read_to_end(&mut bytes).map_err(|error| cannot_read(name, &error))?;
        Ok(bytes.into())
    }

    /// A file at the first byte of an entry, and the entry's size.
    fn open_file(&self, name: &Path) -> io::Result<(File, u64)> {
        let name = normalize_path(name).ok_or(io::ErrorKind::NotFound)?;
        let Some(entries) = &self.entries else {
            let file = File::open(self.path.join(name))?;
            let size = file.metadata()?.len();
            return Ok((file, size));
        };
        let range = entries.get(&name).ok_or(io::ErrorKind::NotFound)?;
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(range.offset))?;
        Ok((file, range.size))
    }
}

fn blob_name(digest: Digest) -> PathBuf {
    format!("blobs/sha256/{digest}").into()
}

fn cannot_read(name: &Path, error: &io::Error) -> ImageError {
    ImageError::Invalid(format!("it is incomplete: cannot read {name:?}: {error}"))
}

/// A copy without compression, if the file is compressed.
fn decompress(path: &Path) -> io::Result<Option<NamedTempFile>> {
    let mut bytes = BufReader::new(File::open(path)?);
    let compression = Compression::detect(&mut bytes)?;
    if compression == Compression::None {
        return Ok(None);
    }
    let mut copy = NamedTempFile::new()?;
    io::copy(&mut compression.decode(bytes)?.take(MAX_ARCHIVE_BYTES), &mut copy)?;
    Ok(Some(copy))
}

fn list_entries(path: &Path) -> io::Result<HashMap<PathBuf, FileRange>> {
    let mut files = HashMap::new();
    let mut links = Vec::new();
    for entry in tar::Archive::new(File::open(path)?).entries_with_seek()?.take(MAX_ENTRIES) {
        let entry = entry?;
        let Some(name) = normalize_path(&entry.path()?) else { continue };
        match entry.link_name()? {
            // Docker saves a layer that occurs twice as a link.
            Some(target) if entry.header().entry_type().is_symlink() => {
                links.push((name.with_file_name(&*target), name))
            }
            Some(target) => links.push((target.into_owned(), name)),
            None => drop(files.insert(name, FileRange { offset: entry.raw_file_position(), size: entry.size() })),
        }
    }
    for (target, name) in links {
        let range = normalize_path(&target).and_then(|target| files.get(&target).copied());
        files.extend(range.map(|range| (name, range)));
    }
    Ok(files)
}

#[cfg(test)]
mod tests;
