//! The directory of blobs: `ab/abcd…` for the blob with this digest, `tmp` for uploads in progress, `quarantine` for
//! corrupt blobs. All functions that access the disk block, so they are called from blocking threads.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, RwLock, Weak,
        atomic::{AtomicU64, Ordering},
    },
};

use onrush_seams::{DiskReserve, DiskSpace, sync_dir};
use onrush_types::{ArtifactRef, Digest};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use tracing::{error, warn};

const TEMPORARY: &str = "tmp";
const QUARANTINE: &str = "quarantine";

/// Reads the space of the store's disk; `None` if the system does not say.
pub type ReadDiskSpace = Arc<dyn Fn() -> Option<DiskSpace> + Send + Sync>;

/// The path of a blob in a store whose directory is `root`. A file written there while no node runs must have the
/// right content.
pub fn blob_path(root: &Path, digest: Digest) -> PathBuf {
    let name = digest.to_string();
    root.join(&name[..2]).join(name)
}

/// A directory of blobs and its index.
pub(crate) struct BlobDir {
    root: PathBuf,
    limits: BlobLimits,
    index: Mutex<BlobIndex>,
    /// Shared while a blob's file is published, exclusive while one is deleted, so that garbage collection cannot
    /// delete a blob that is being uploaded again.
    file_lock: RwLock<()>,
    /// Held while a shard is created, so that no blob is published in one that is not durable yet.
    shard_lock: Mutex<()>,
    /// Makes the names of files in `tmp` and `quarantine` unique.
    next_file_number: AtomicU64,
}

/// How much a directory of blobs may contain.
pub(crate) struct BlobLimits {
    /// In bytes.
    pub(crate) max_total: u64,
    /// Number of corrupt blobs that are kept.
    pub(crate) max_quarantine: usize,
    pub(crate) reserve: DiskReserve,
    pub(crate) read_disk_space: ReadDiskSpace,
}

#[derive(Default)]
struct BlobIndex {
    blobs: BTreeMap<Digest, BlobInfo>,
    /// Total size of the blobs.
    stored_bytes: u64,
    /// Bytes of uploads in progress.
    reserved_bytes: u64,
}

/// The blobs of a store on this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlobUsage {
    /// How many there are.
    pub blobs: usize,
    /// Their total size.
    pub bytes: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct BlobInfo {
    /// In bytes.
    pub(crate) size: u64,
    /// Whether the content was compared with the digest since the process has started.
    pub(crate) verified: bool,
    pub(crate) last_used: Instant,
}

impl BlobDir {
    /// Opens the directory, deletes interrupted uploads and builds the index.
    pub(crate) fn open(root: PathBuf, limits: BlobLimits) -> io::Result<Self> {
        let temporary = root.join(TEMPORARY);
        match fs::remove_dir_all(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        fs::create_dir_all(&temporary)?;
        fs::create_dir_all(root.join(QUARANTINE))?;
        sync_dir(&root)?;
        let index = Mutex::new(scan(&root)?);
        Ok(Self {
            root,
            limits,
            index,
            file_lock: RwLock::default(),
            shard_lock: Mutex::default(),
            next_file_number: AtomicU64::default(),
        })
    }

    fn lock_index(&self) -> MutexGuard<'_, BlobIndex> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The path of a blob, whether it exists or not.
    pub(crate) fn path(&self, digest: Digest) -> PathBuf {
        blob_path(&self.root, digest)
    }

    /// Finds a blob and records its use.
    pub(crate) fn touch(&self, digest: Digest) -> Option<BlobInfo> {
        let mut index = self.lock_index();
        let blob = index.blobs.get_mut(&digest)?;
        blob.last_used = Instant::now();
        Some(*blob)
    }

    pub(crate) fn usage(&self) -> BlobUsage {
        let index = self.lock_index();
        BlobUsage { blobs: index.blobs.len(), bytes: index.stored_bytes }
    }

    pub(crate) fn list(&self) -> Vec<(Digest, BlobInfo)> {
        self.lock_index().blobs.iter().map(|(digest, blob)| (*digest, *blob)).collect()
    }

    pub(crate) fn create_blob(self: &Arc<Self>) -> io::Result<BlobWriter> {
        let number = self.next_file_number.fetch_add(1, Ordering::Relaxed);
        let path = self.root.join(TEMPORARY).join(number.to_string());
        let file = Arc::new(File::options().read(true).write(true).create_new(true).open(&path)?);
        Ok(BlobWriter { blobs: Arc::clone(self), path, file, hasher: Sha256::new(), size: 0, is_published: false })
    }

    /// Compares a blob's content with its digest. A corrupt blob is moved to the quarantine, and the result is `None`.
    pub(crate) fn verify(&self, digest: Digest) -> io::Result<Option<BlobInfo>> {
        let hashed = hash_file(&self.path(digest));
        if matches!(&hashed, Ok(actual) if *actual == digest) {
            let mut index = self.lock_index();
            let Some(blob) = index.blobs.get_mut(&digest) else { return Ok(None) };
            blob.verified = true;
            return Ok(Some(*blob));
        }
        let _files = self.file_lock.write().unwrap_or_else(PoisonError::into_inner);
        // A new upload may have replaced the corrupt file since it was read.
        if self.lock_index().blobs.get(&digest).is_none_or(|blob| blob.verified) {
            return Ok(self.lock_index().blobs.get(&digest).copied());
        }
        let reason = hashed.err().map_or_else(|| "the digest does not match".to_owned(), |error| error.to_string());
        error!(%digest, reason, "stored artifact is corrupt, moving it to the quarantine");
        self.quarantine(digest)?;
        self.remove_from_index(digest);
        Ok(None)
    }

    /// Moves a blob's file to the quarantine, or deletes it if that is full.
    fn quarantine(&self, digest: Digest) -> io::Result<()> {
        let path = self.path(digest);
        let quarantine = self.root.join(QUARANTINE);
        let moved = if fs::read_dir(&quarantine)?.count() >= self.limits.max_quarantine {
            fs::remove_file(&path)
        } else {
            let number = self.next_file_number.fetch_add(1, Ordering::Relaxed);
            fs::rename(&path, quarantine.join(format!("{digest}.{number}")))
        };
        match moved {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn remove_from_index(&self, digest: Digest) {
        let mut index = self.lock_index();
        if let Some(blob) = index.blobs.remove(&digest) {
            index.stored_bytes = index.stored_bytes.saturating_sub(blob.size);
        }
    }

    /// Deletes a blob unless it was used after `since`.
    pub(crate) fn remove_unused(&self, digest: Digest, since: Instant) -> io::Result<bool> {
        let _files = self.file_lock.write().unwrap_or_else(PoisonError::into_inner);
        if self.lock_index().blobs.get(&digest).is_none_or(|blob| blob.last_used > since) {
            return Ok(false);
        }
        match fs::remove_file(self.path(digest)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => self.remove_from_index(digest),
        }
        Ok(true)
    }

    /// Whether the disk has space for this many bytes beside what the catalog needs.
    pub(crate) fn has_disk_space(&self, bytes: u64) -> bool {
        self.limits.reserve.allows((self.limits.read_disk_space)(), bytes)
    }

    /// Reserves space for an upload; returns whether there was enough.
    fn try_reserve(&self, bytes: u64) -> bool {
        let mut index = self.lock_index();
        let wanted = index.stored_bytes.saturating_add(index.reserved_bytes).saturating_add(bytes);
        if wanted > self.limits.max_total {
            return false;
        }
        index.reserved_bytes += bytes;
        true
    }

    fn create_shard(&self, shard: &Path) -> io::Result<()> {
        let _shards = self.shard_lock.lock().unwrap_or_else(PoisonError::into_inner);
        match fs::create_dir(shard) {
            // A directory that exists counts as synced, so the next write has to create it again.
            Ok(()) => sync_dir(&self.root).inspect_err(|_| drop(fs::remove_dir(shard))),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Moves a complete file from `tmp` to its final place.
    fn publish(&self, path: &Path, artifact: ArtifactRef) -> io::Result<()> {
        let target = self.path(artifact.digest);
        let shard = target.parent().unwrap_or(&self.root);
        self.create_shard(shard)?;
        let _files = self.file_lock.read().unwrap_or_else(PoisonError::into_inner);
        fs::rename(path, &target)?;
        sync_dir(shard)?;
        let blob = BlobInfo { size: artifact.size, verified: true, last_used: Instant::now() };
        let mut index = self.lock_index();
        let replaced_bytes = index.blobs.insert(artifact.digest, blob).map_or(0, |replaced| replaced.size);
        index.stored_bytes = index.stored_bytes.saturating_sub(replaced_bytes) + artifact.size;
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) enum WriteError {
    /// The store has reached its size limit.
    Full,
    /// The rest of the disk is reserved for the catalog.
    NoDiskSpace,
    Disk(io::Error),
}

/// The part of a blob that has arrived.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReceivedPart {
    /// Its file, until the blob is complete or its transfer has failed.
    pub(crate) file: Weak<File>,
    pub(crate) bytes: u64,
}

/// A blob that is being written. If it is dropped without [`Self::commit`], its file is deleted.
pub(crate) struct BlobWriter {
    blobs: Arc<BlobDir>,
    path: PathBuf,
    file: Arc<File>,
    hasher: Sha256,
    size: u64,
    is_published: bool,
}

impl BlobWriter {
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), WriteError> {
        let length = bytes.len() as u64;
        if !self.blobs.has_disk_space(length) {
            return Err(WriteError::NoDiskSpace);
        }
        if !self.blobs.try_reserve(length) {
            return Err(WriteError::Full);
        }
        self.size += length;
        self.hasher.update(bytes);
        self.file.write_all(bytes).map_err(WriteError::Disk)
    }

    /// What can be read already.
    pub(crate) fn received(&self) -> ReceivedPart {
        ReceivedPart { file: Arc::downgrade(&self.file), bytes: self.size }
    }

    /// Digest and size of the bytes written so far.
    pub(crate) fn artifact(&self) -> ArtifactRef {
        ArtifactRef { digest: Digest(self.hasher.clone().finalize().into()), size: self.size }
    }

    /// Makes the blob durable and visible: syncs the file, renames it, syncs the directory.
    pub(crate) fn commit(mut self) -> io::Result<ArtifactRef> {
        let artifact = self.artifact();
        self.file.sync_all()?;
        self.blobs.publish(&self.path, artifact)?;
        self.is_published = true;
        Ok(artifact)
    }
}

impl Drop for BlobWriter {
    fn drop(&mut self) {
        let mut index = self.blobs.lock_index();
        index.reserved_bytes = index.reserved_bytes.saturating_sub(self.size);
        drop(index);
        if self.is_published {
            return;
        }
        match fs::remove_file(&self.path) {
            // The file was renamed, but its directory could not be synced.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Ok(()) => {}
            Err(error) => {
                warn!(path = %self.path.display(), %error, "failed to delete a temporary file; the next start will");
            }
        }
    }
}

/// Builds the index from the files in the directory.
fn scan(root: &Path) -> io::Result<BlobIndex> {
    let mut index = BlobIndex::default();
    for shard in fs::read_dir(root)? {
        let shard = shard?;
        let name = shard.file_name();
        if name == TEMPORARY || name == QUARANTINE || !shard.file_type()?.is_dir() {
            continue;
        }
        for entry in fs::read_dir(shard.path())? {
            let entry = entry?;
            let digest = entry.file_name().to_str().and_then(|name| name.parse::<Digest>().ok());
            let metadata = entry.metadata()?;
            match digest.filter(|digest| metadata.is_file() && *digest.to_string() == *entry.file_name()) {
                Some(digest) => {
                    let blob = BlobInfo { size: metadata.len(), verified: false, last_used: Instant::now() };
                    index.stored_bytes += blob.size;
                    index.blobs.insert(digest, blob);
                }
                None => warn!(path = %entry.path().display(), "ignoring a file that is not an artifact"),
            }
        }
    }
    Ok(index)
}

fn hash_file(path: &Path) -> io::Result<Digest> {
    let mut file = File::open(path)?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; 256 << 10];
    loop {
        let length = file.read(&mut buffer)?;
        if length == 0 {
            return Ok(Digest(hasher.finalize().into()));
        }
        hasher.update(&buffer[..length]);
    }
}
