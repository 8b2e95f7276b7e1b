//! The directory of blobs: `ab/abcd…` for the blob with this digest, `tmp` for uploads in progress, `quarantine` for
//! corrupt blobs, `abcd….crc32` for checksums. All functions that access the disk block, so they are called from
//! blocking threads.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
};

use onrush_system::{DiskReserve, DiskSpace, sync_dir};
use onrush_types::{ArtifactRef, Digest};
use tokio::time::Instant;
use tracing::{debug, error, warn};

use crate::checksums::{BLOCK_BYTES, BlobHasher, BlockChecksums};

const TEMPORARY: &str = "tmp";
const QUARANTINE: &str = "quarantine";
/// Files with checksums are in the root, where builds that do not know them ignore them.
const CHECKSUMS_SUFFIX: &str = ".crc32";

/// A blob of up to this size is hashed quickly, so its checksums are not saved.
pub(crate) const QUICKLY_HASHED_BYTES: u64 = 8 << 20;

/// `EIO`: the disk cannot read a sector.
const DEVICE_ERROR: i32 = 5;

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
    /// Makes the names of files in `tmp` and `quarantine` unique, and numbers published files.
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

/// Why there is no space for a blob.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SpaceShortage {
    /// The store has reached its size limit.
    StoreFull,
    /// The rest of the disk is reserved for the catalog.
    DiskFull,
    /// So are its remaining inodes.
    NoInodes,
}

/// The result of comparing a file with its digest.
pub(crate) enum Verification {
    Intact(BlobInfo),
    /// The blob is not in the index.
    Absent,
    /// The file was corrupt or had disappeared, and the blob is no longer in the index.
    Damaged,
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

#[derive(Debug, Clone)]
pub(crate) struct BlobInfo {
    /// In bytes.
    pub(crate) size: u64,
    /// When this process last compared the content with the digest.
    pub(crate) verified_at: Option<Instant>,
    pub(crate) checksums: Option<BlockChecksums>,
    pub(crate) last_used: Instant,
    /// Tells the file from a later one that has replaced it; `None` if it is older than the process.
    file_number: Option<u64>,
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
        let index = scan(&root)?;
        delete_orphaned_checksums(&root, &index)?;
        Ok(Self {
            root,
            limits,
            index: Mutex::new(index),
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
        Some(blob.clone())
    }

    /// Finds a blob without recording a use.
    pub(crate) fn find(&self, digest: Digest) -> Option<BlobInfo> {
        self.lock_index().blobs.get(&digest).cloned()
    }

    /// Whether a blob is in the index, and its file exists and has the right size.
    pub(crate) fn has_file(&self, artifact: ArtifactRef) -> bool {
        self.find(artifact.digest).is_some_and(|blob| blob.size == artifact.size)
            && fs::metadata(self.path(artifact.digest)).is_ok_and(|file| file.len() == artifact.size)
    }

    pub(crate) fn usage(&self) -> BlobUsage {
        let index = self.lock_index();
        BlobUsage { blobs: index.blobs.len(), bytes: index.stored_bytes }
    }

    pub(crate) fn list(&self) -> Vec<(Digest, BlobInfo)> {
        self.lock_index().blobs.iter().map(|(digest, blob)| (*digest, blob.clone())).collect()
    }

    pub(crate) fn temporary_path(&self) -> PathBuf {
        let number = self.next_file_number.fetch_add(1, Ordering::Relaxed);
        self.root.join(TEMPORARY).join(number.to_string())
    }

    pub(crate) fn scrub_position_path(&self) -> PathBuf {
        self.root.join("scrub-position")
    }

    fn checksums_path(&self, digest: Digest) -> PathBuf {
        self.root.join(format!("{digest}{CHECKSUMS_SUFFIX}"))
    }

    /// The checksums of a blob, from memory or from their file.
    pub(crate) fn load_checksums(&self, digest: Digest, blob: &BlobInfo) -> Option<BlockChecksums> {
        if blob.checksums.is_some() || blob.size <= QUICKLY_HASHED_BYTES {
            return blob.checksums.clone();
        }
        let saved = BlockChecksums::decode(&fs::read(self.checksums_path(digest)).ok()?, blob.size)?;
        Some(self.lock_index().blobs.get_mut(&digest)?.checksums.get_or_insert(saved).clone())
    }

    /// Does not sync the file: checksums that are lost or wrong are computed again.
    fn save_checksums(&self, artifact: ArtifactRef, checksums: &BlockChecksums) {
        if artifact.size > QUICKLY_HASHED_BYTES
            && let Err(error) = fs::write(self.checksums_path(artifact.digest), checksums.encode())
        {
            debug!(digest = %artifact.digest, %error, "failed to save the checksums of a blob");
        }
    }

    /// Compares a blob's content with its digest. A corrupt blob is moved to the quarantine.
    pub(crate) fn verify(&self, digest: Digest) -> io::Result<Verification> {
        let Some(before) = self.find(digest) else { return Ok(Verification::Absent) };
        let reason = match hash_file(&self.path(digest)) {
            Ok(hasher) if hasher.artifact().digest == digest => return Ok(self.record_intact(&hasher)),
            Ok(_) => "the digest does not match".to_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(DEVICE_ERROR) => {
                error.to_string()
            }
            // Such as too many open files, which says nothing about this one.
            Err(error) => return Err(error),
        };

        let _files = self.file_lock.write().unwrap_or_else(PoisonError::into_inner);
        match self.find(digest) {
            None => Ok(Verification::Absent),
            // A new upload has replaced the corrupt file since it was read.
            Some(blob) if blob.file_number != before.file_number => Ok(Verification::Intact(blob)),
            Some(_) => {
                error!(%digest, reason, "stored copy is damaged or missing, replacing it from another node");
                self.quarantine(digest)?;
                self.remove_from_index(digest);
                Ok(Verification::Damaged)
            }
        }
    }

    fn record_intact(&self, hasher: &BlobHasher) -> Verification {
        let artifact = hasher.artifact();
        let checksums = hasher.checksums();
        self.save_checksums(artifact, &checksums);

        let mut index = self.lock_index();
        let Some(blob) = index.blobs.get_mut(&artifact.digest) else { return Verification::Absent };
        let indexed_size = std::mem::replace(&mut blob.size, artifact.size);
        blob.verified_at = Some(Instant::now());
        blob.checksums = Some(checksums);
        let blob = blob.clone();
        index.stored_bytes = index.stored_bytes.saturating_sub(indexed_size) + artifact.size;
        Verification::Intact(blob)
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
        let Some(blob) = index.blobs.remove(&digest) else { return };
        index.stored_bytes = index.stored_bytes.saturating_sub(blob.size);
        drop(index);
        if blob.size > QUICKLY_HASHED_BYTES {
            // The next start deletes a file that is left.
            let _is_deleted = fs::remove_file(self.checksums_path(digest)).is_ok();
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

    /// Whether there is space for this many bytes now.
    pub(crate) fn check_space(&self, bytes: u64) -> Result<(), SpaceShortage> {
        self.lock_with_space(bytes).map(drop)
    }

    /// Reserves space for a part of an upload, until [`Self::release`].
    pub(crate) fn reserve(&self, bytes: u64) -> Result<(), SpaceShortage> {
        self.lock_with_space(bytes)?.reserved_bytes += bytes;
        Ok(())
    }

    pub(crate) fn release(&self, bytes: u64) {
        let mut index = self.lock_index();
        index.reserved_bytes = index.reserved_bytes.saturating_sub(bytes);
    }

    /// Whether the disk can take a file of this size, whatever the limit of the store is.
    fn check_disk(&self, bytes: u64) -> Result<(), SpaceShortage> {
        let space = (self.limits.read_disk_space)();
        if self.limits.reserve.spare_files(space) == 0 {
            return Err(SpaceShortage::NoInodes);
        }
        if self.limits.reserve.allows(space, bytes) { Ok(()) } else { Err(SpaceShortage::DiskFull) }
    }

    fn lock_with_space(&self, bytes: u64) -> Result<MutexGuard<'_, BlobIndex>, SpaceShortage> {
        self.check_disk(bytes)?;
        let index = self.lock_index();
        let wanted = index.stored_bytes.saturating_add(index.reserved_bytes).saturating_add(bytes);
        if wanted > self.limits.max_total { Err(SpaceShortage::StoreFull) } else { Ok(index) }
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
    pub(crate) fn publish(&self, path: &Path, artifact: ArtifactRef, checksums: BlockChecksums) -> io::Result<()> {
        let target = self.path(artifact.digest);
        let shard = target.parent().unwrap_or(&self.root);
        self.create_shard(shard)?;
        let _files = self.file_lock.read().unwrap_or_else(PoisonError::into_inner);
        fs::rename(path, &target)?;
        sync_dir(shard)?;
        self.save_checksums(artifact, &checksums);

        let now = Instant::now();
        let blob = BlobInfo {
            size: artifact.size,
            verified_at: Some(now),
            checksums: Some(checksums),
            last_used: now,
            file_number: Some(self.next_file_number.fetch_add(1, Ordering::Relaxed)),
        };
        let mut index = self.lock_index();
        let replaced_bytes = index.blobs.insert(artifact.digest, blob).map_or(0, |replaced| replaced.size);
        index.stored_bytes = index.stored_bytes.saturating_sub(replaced_bytes) + artifact.size;
        Ok(())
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
                    let blob = BlobInfo {
                        size: metadata.len(),
                        verified_at: None,
                        checksums: None,
                        last_used: Instant::now(),
                        file_number: None,
                    };
                    index.stored_bytes += blob.size;
                    index.blobs.insert(digest, blob);
                }
                None => warn!(path = %entry.path().display(), "ignoring a file that is not an artifact"),
            }
        }
    }
    Ok(index)
}

fn delete_orphaned_checksums(root: &Path, index: &BlobIndex) -> io::Result<()> {
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        let digest = entry.file_name().to_str().and_then(|name| name.strip_suffix(CHECKSUMS_SUFFIX)?.parse().ok());
        if digest.is_some_and(|digest: Digest| !index.blobs.contains_key(&digest)) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

fn hash_file(path: &Path) -> io::Result<BlobHasher> {
    let mut file = File::open(path)?;
    let mut hasher = BlobHasher::default();
    let mut buffer = vec![0; BLOCK_BYTES];
    loop {
        let length = file.read(&mut buffer)?;
        if length == 0 {
            return Ok(hasher);
        }
        hasher.update(&buffer[..length]);
    }
}
