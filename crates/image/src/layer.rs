//! Unpacks one layer. Blocks.
//!
//! No name from the archive is used on the disk: the content of each regular file gets a number, and names stay in a
//! list in memory. So neither a path nor a link can make the unpacker write outside of its folder.

mod kept; // a layer that outlasts its process

use std::{
    cell::Cell,
    fs::{File, Permissions},
    io::{self, BufRead, Read},
    os::unix::fs::{PermissionsExt as _, fchown},
    path::{Component, Path, PathBuf},
    time::{Duration, SystemTime},
};

use flate2::{CrcReader, bufread::MultiGzDecoder};
use onrush_types::Digest;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tar::{Entry, EntryType};
use tempfile::TempDir;

use self::kept::FileChecksum;
use crate::ImageError;

/// Maximum size of an entry's headers, which the parser keeps in memory, and of the padding after the last entry.
const MAX_HEADER_BYTES: u64 = 4 << 20;

/// Maximum length of a path or of a link's target. With it, the path in an image's folder stays below `PATH_MAX`.
const MAX_PATH_BYTES: usize = 3 << 10;

/// Maximum length of one name in a path (`NAME_MAX`).
const MAX_NAME_BYTES: usize = 255;

/// Maximum depth of a path.
const MAX_DEPTH: usize = 64;

/// An entry counts once more for each this many bytes of its names, which bounds the memory of the list.
const BYTES_PER_ENTRY: usize = 256;

/// How much a layer may contain, and who owns its files.
#[derive(Debug, Clone, Copy)]
pub struct LayerLimits {
    /// The size of all files.
    pub bytes: u64,
    /// What the disk can still take.
    pub free_bytes: u64,
    /// The inodes that the disk can still spare.
    pub free_files: u64,
    /// Files, directories and links.
    pub entries: usize,
    /// The user and the group of all files; `None`: this process's.
    pub owner: Option<u32>,
}

/// The files of a layer. Dropping it deletes them, except for their hard links.
#[derive(Debug)]
pub struct UnpackedLayer {
    folder: TempDir,
    owner: Option<u32>,
    pub(crate) entries: Vec<LayerEntry>,
    checksums: Vec<FileChecksum>,
    /// The sha256 of the archive without its compression.
    pub digest: Digest,
    /// The size of all files.
    pub bytes: u64,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct LayerEntry {
    /// Relative, and without `.` and `..`.
    pub(crate) path: PathBuf,
    pub(crate) kind: EntryKind,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum EntryKind {
    Directory { mode: u32 },
    File { number: usize },
    Symlink { target: PathBuf },
    HardLink { target: PathBuf },
}

impl UnpackedLayer {
    /// Unpacks a tar, which may be compressed, into a new folder below `parent`. After an error nothing is left of it.
    /// Owners, devices, set-id bits and extended attributes are dropped.
    ///
    /// # Errors
    /// The archive is damaged, names a file outside of its root, or exceeds a limit; or the disk fails.
    pub fn unpack(mut bytes: impl BufRead, parent: &Path, limits: LayerLimits) -> Result<Self, ImageError> {
        let folder = create_folder(parent).map_err(disk_failed)?;
        let mut layer = Self {
            folder,
            owner: limits.owner,
            entries: Vec::new(),
            checksums: Vec::new(),
            digest: Digest([0; 32]),
            bytes: 0,
        };
        let decoded = Compression::detect(&mut bytes).and_then(|it| it.decode(bytes)).map_err(damaged)?;
        let allowance = Cell::new(MAX_HEADER_BYTES);
        let mut archive =
            tar::Archive::new(MeteredReader { inner: decoded, hasher: Sha256::new(), allowance: &allowance });

        let mut counted = 0;
        let mut header_bytes = 0;
        for entry in archive.entries().map_err(damaged)? {
            let mut entry = entry.map_err(damaged)?;
            let name_bytes = entry.path_bytes().len() + entry.link_name_bytes().map_or(0, |target| target.len());
            counted += 1 + name_bytes / BYTES_PER_ENTRY;
            if counted > limits.entries {
                return Err(too_many_entries(limits.entries));
            }
            limits.check_files(layer.entries.len() + 1)?;
            header_bytes += MAX_HEADER_BYTES - allowance.get();
            layer.bytes = layer.bytes.saturating_add(entry.size());
            limits.check_bytes(layer.bytes.max(header_bytes))?;

            allowance.set(entry.size());
            layer.add_entry(&mut entry)?;
            io::copy(&mut entry, &mut io::sink()).map_err(damaged)?;
            allowance.set(MAX_HEADER_BYTES);
        }

        let mut rest = archive.into_inner();
        io::copy(&mut rest, &mut io::sink()).map_err(damaged)?;
        layer.digest = Digest(rest.hasher.finalize().into());
        Ok(layer)
    }

    fn add_entry(&mut self, entry: &mut Entry<'_, impl Read>) -> Result<(), ImageError> {
        let name = entry.path().map_err(damaged)?.into_owned();
        let path = checked_path(&name).map_err(|why| refuse(&name, why))?;
        let target = entry.link_name().map_err(damaged)?.unwrap_or_default().into_owned();
        let mode = entry.header().mode().unwrap_or(0o644);
        // One user owns everything and stands in for root, so that user may read and write everything.
        let kind = match entry.header().entry_type() {
            kind if kind.is_dir() || (kind.is_file() && entry.path_bytes().ends_with(b"/")) => {
                EntryKind::Directory { mode: mode & 0o1777 | 0o700 }
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                let number = self.entries.len();
                let executable = if mode & 0o111 == 0 { 0 } else { 0o100 };
                let mode = mode & 0o777 | 0o600 | executable;
                let crc = write_file(entry, &self.file_path(number), mode, self.owner)?;
                self.checksums.push(FileChecksum { number, bytes: entry.size(), mode, crc });
                EntryKind::File { number }
            }
            EntryType::Symlink => {
                let bytes = target.as_os_str().as_encoded_bytes();
                if bytes.is_empty() || bytes.len() > MAX_PATH_BYTES || bytes.contains(&0) {
                    return Err(refuse(&name, "is a link with an invalid target"));
                }
                EntryKind::Symlink { target }
            }
            EntryType::Link => {
                let outside = |why| refuse(&name, &format!("is a hard link to {target:?}, which {why}"));
                EntryKind::HardLink { target: checked_path(&target).map_err(outside)? }
            }
            _ => return Ok(()),
        };
        self.entries.push(LayerEntry { path, kind });
        Ok(())
    }

    /// Whether the layer has an entry with this name, in any directory.
    pub fn has_entry_named(&self, name: &str) -> bool {
        self.entries.iter().any(|entry| entry.path.ends_with(name))
    }

    pub(crate) fn file_path(&self, number: usize) -> PathBuf {
        self.folder.path().join(number.to_string())
    }
}

impl LayerLimits {
    /// # Errors
    /// The disk cannot spare this many inodes.
    pub fn check_files(&self, files: usize) -> Result<(), ImageError> {
        if files as u64 <= self.free_files {
            return Ok(());
        }
        let why = "this node's disk has too few inodes for the image: the rest is for the catalog. Delete objects or \
                   functions, or enlarge the disk";
        Err(ImageError::Unavailable(why.to_owned()))
    }

    /// # Errors
    /// This is more than the limit.
    pub fn check_bytes(&self, bytes: u64) -> Result<(), ImageError> {
        if bytes <= self.bytes.min(self.free_bytes) {
            return Ok(());
        }
        if bytes <= self.bytes {
            let why = "this node's disk is almost full: the rest is for the catalog ([tune.artifacts] reserve)";
            return Err(ImageError::Unavailable(why.to_owned()));
        }
        Err(ImageError::Invalid(format!(
            "the image is larger than {} MiB unpacked; the limit follows [tune.artifacts] max-artifact",
            self.bytes >> 20
        )))
    }
}

fn create_folder(parent: &Path) -> io::Result<TempDir> {
    tempfile::Builder::new().prefix("layer-").tempdir_in(parent)
}

/// Returns the CRC-32 of the content.
fn write_file(entry: &mut Entry<'_, impl Read>, path: &Path, mode: u32, owner: Option<u32>) -> Result<u32, ImageError> {
    let mut file = File::create_new(path).map_err(disk_failed)?;
    let mut content = CrcReader::new(&mut *entry);
    let written = io::copy(&mut content, &mut file);
    let crc = content.crc().sum();
    // Only the disk reports errors of the operating system here.
    let written = written.map_err(|it| if it.raw_os_error().is_some() { disk_failed(it) } else { damaged(it) })?;
    if written != entry.size() {
        return Err(damaged(io::ErrorKind::UnexpectedEof.into()));
    }

    // Python's bytecode and the validators of web servers depend on it.
    let seconds = entry.header().mtime().unwrap_or_default().min(u32::MAX.into());
    file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).map_err(disk_failed)?;
    file.set_permissions(Permissions::from_mode(mode)).map_err(disk_failed)?;
    owner.map_or(Ok(()), |id| fchown(&file, Some(id), Some(id))).map_err(disk_failed)?;
    Ok(crc)
}

/// The path relative to the root, without `.` and `..`. None if it leaves the root.
pub(crate) fn normalize_path(path: &Path) -> Option<PathBuf> {
    let mut normal = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => normal.push(name),
            Component::ParentDir if !normal.pop() => return None,
            Component::ParentDir | Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    Some(normal)
}

pub(crate) fn checked_path(name: &Path) -> Result<PathBuf, &'static str> {
    let path = normalize_path(name).ok_or("is outside of the image's root")?;
    let bytes = path.as_os_str().as_encoded_bytes();
    let is_valid = bytes.len() <= MAX_PATH_BYTES
        && !bytes.contains(&0)
        && path.iter().count() <= MAX_DEPTH
        && path.iter().all(|name| name.len() <= MAX_NAME_BYTES);
    if is_valid { Ok(path) } else { Err("is too long, too deep, or contains NUL") }
}

pub(crate) fn refuse(path: &Path, why: &str) -> ImageError {
    let shown: String = path.to_string_lossy().chars().take(200).collect();
    ImageError::Invalid(format!("{shown:?} {why}"))
}

pub(crate) fn too_many_entries(limit: usize) -> ImageError {
    ImageError::Invalid(format!(
        "the image has more than {limit} files and directories ([tune.process] unpacked-files)"
    ))
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
fn damaged(error: io::Error) -> ImageError {
    let why: String = error.to_string().chars().take(120).collect();
    ImageError::Invalid(format!("expected a tar, optionally with gzip or zstd, but it is damaged: {why:?}"))
}

#[allow(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn disk_failed(error: io::Error) -> ImageError {
    ImageError::Unavailable(format!("cannot unpack the image on this node: {error}"))
}

/// Hashes what is read, and fails beyond an allowance.
struct MeteredReader<'a, R> {
    inner: R,
    hasher: Sha256,
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for MeteredReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        let left = self.allowance.get().checked_sub(length as u64);
        self.allowance.set(left.ok_or_else(|| io::Error::other("a header or the padding is larger than 4 MiB"))?);
        self.hasher.update(&buffer[..length]);
        Ok(length)
    }
}

/// Detected from the first bytes, because `docker save` has no media types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compression {
    None,
    Gzip,
    Zstd,
}

impl Compression {
    pub(crate) fn detect(bytes: &mut impl BufRead) -> io::Result<Self> {
        Ok(match bytes.fill_buf()? {
            [0x1f, 0x8b, ..] => Self::Gzip,
            // The second is a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Self::Zstd,
            _ => Self::None,
        })
    }

    pub(crate) fn decode<'a>(self, bytes: impl BufRead + 'a) -> io::Result<Box<dyn Read + 'a>> {
        Ok(match self {
            Self::None => Box::new(bytes),
            Self::Gzip => Box::new(MultiGzDecoder::new(bytes)),
            Self::Zstd => Box::new(zstd::Decoder::with_buffer(bytes)?),
        })
    }
}
