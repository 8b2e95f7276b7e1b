//! Small files that are either complete or missing after a power cut.

use std::{
    fs,
    io::{self, Write as _},
    path::Path,
};

use onrush_system::sync_dir;
use rustix::fs::{FlockOperation, flock};

use super::{DataDirError, io_error};

/// The suffix of files that are being written.
pub(super) const TEMPORARY_SUFFIX: &str = ".tmp";

/// Far above the size of any of these files.
const MAX_BYTES: u64 = 1 << 20;

/// The content; `None` if the file is missing.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>, DataDirError> {
    let length = match fs::metadata(path) {
        Ok(metadata) => metadata.len(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(cause) => return Err(io_error(path, "reading its metadata", cause)),
    };
    if length > MAX_BYTES {
        return Err(DataDirError::Damaged { path: path.to_owned(), why: format!("it has {length} bytes") });
    }
    fs::read(path).map(Some).map_err(|cause| io_error(path, "reading it", cause))
}

/// Replaces the content: writes and syncs a temporary file, renames it, and syncs the directory.
pub(super) fn write(path: &Path, content: &[u8]) -> Result<(), DataDirError> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(TEMPORARY_SUFFIX);
    let temporary = Path::new(&temporary);
    let written = fs::File::create(temporary).and_then(|mut file| {
        file.write_all(content)?;
        file.sync_all()
    });
    written.map_err(|cause| io_error(path, "writing it", cause))?;
    fs::rename(temporary, path).map_err(|cause| io_error(path, "renaming it", cause))?;
    sync_parent(path)
}

/// Removes the file, if it exists.
pub(super) fn remove(path: &Path) -> Result<(), DataDirError> {
    match fs::remove_file(path) {
        Ok(()) => sync_parent(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(cause) => Err(io_error(path, "removing it", cause)),
    }
}

/// Locks the file until it is closed. The system closes it when the process ends, however it ends.
pub(super) fn lock(path: &Path, dir: &Path) -> Result<fs::File, DataDirError> {
    let file = fs::OpenOptions::new().create(true).write(true).truncate(false).open(path);
    let file = file.map_err(|cause| io_error(path, "opening it", cause))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(file),
        Err(rustix::io::Errno::WOULDBLOCK) => Err(DataDirError::InUse { path: dir.to_owned() }),
        Err(error) => Err(io_error(path, "locking it", error.into())),
    }
}

fn sync_parent(path: &Path) -> Result<(), DataDirError> {
    let Some(parent) = path.parent() else { return Ok(()) };
    sync_dir(parent).map_err(|cause| io_error(parent, "syncing it", cause))
}
