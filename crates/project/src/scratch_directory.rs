//! Temporary directories of commands. A command that is interrupted or killed cannot delete its directory, which may
//! hold an image or the data of a cluster, so the next command that creates one does.

use std::{
    env,
    fs::{self, DirEntry, File},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use rustix::process::geteuid;
use tempfile::{Builder, NamedTempFile, TempDir};

const PREFIX: &str = "onrush-";

/// An empty directory that is deleted when it is dropped.
#[derive(Debug)]
pub struct ScratchDirectory {
    path: PathBuf,
    /// Contains `path` and the lock file.
    _root: TempDir,
    /// None on a file system without locks, where no other command deletes the directory.
    _lock: Option<File>,
}

impl ScratchDirectory {
    /// Creates a directory in `TMPDIR`, with `purpose` in its name.
    pub fn new(purpose: &str) -> io::Result<Self> {
        Self::new_in(&env::temp_dir(), purpose).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot create a temporary directory: {error}; check TMPDIR"))
        })
    }

    fn new_in(parent: &Path, purpose: &str) -> io::Result<Self> {
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            drop(delete_if_abandoned(&entry));
        }

        let root = Builder::new().prefix(&format!("{PREFIX}{purpose}-")).tempdir_in(parent)?;
        let lock = create_lock(root.path()).ok();
        let path = root.path().join("data");
        fs::create_dir(&path)?;
        Ok(Self { path, _root: root, _lock: lock })
    }

    /// Where the directory is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// If `path` is in an abandoned directory, no later command deletes that directory.
    pub fn preserve(path: &Path) {
        for ancestor in path.canonicalize().unwrap_or_default().ancestors() {
            drop(fs::remove_file(lock_path(ancestor)));
        }
    }
}

/// Contains the directory's name, so that a renamed or copied directory is not deleted.
fn lock_path(root: &Path) -> PathBuf {
    root.join(format!("{}.onrush-scratch", root.file_name().unwrap_or_default().display()))
}

/// The file gets its name only once it is locked.
fn create_lock(root: &Path) -> io::Result<File> {
    let file = NamedTempFile::new_in(root)?;
    file.as_file().try_lock()?;
    Ok(file.persist(lock_path(root))?)
}

fn delete_if_abandoned(entry: &DirEntry) -> io::Result<()> {
    if !entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
        return Ok(());
    }
    // This does not follow links.
    let metadata = entry.metadata()?;
    if !metadata.is_dir() || metadata.uid() != geteuid().as_raw() {
        return Ok(());
    }

    let lock = File::options().write(true).open(lock_path(&entry.path()))?;
    lock.try_lock()?;
    fs::remove_dir_all(entry.path())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// What a killed command leaves.
    fn create_abandoned(root: PathBuf) -> PathBuf {
        fs::create_dir_all(root.join("data")).unwrap();
        fs::write(lock_path(&root), "").unwrap();
        root
    }

    #[test]
    fn a_new_directory_is_empty_and_leaves_nothing() {
        let parent = tempfile::tempdir().unwrap();
        let scratch = ScratchDirectory::new_in(parent.path(), "test").unwrap();
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
        drop(scratch);
        assert_eq!(fs::read_dir(&parent).unwrap().count(), 0);
    }

    #[test]
    fn only_abandoned_directories_are_deleted() {
        let parent = tempfile::tempdir().unwrap();
        let parent = parent.path();
        let in_use = ScratchDirectory::new_in(parent, "test").unwrap();
        let abandoned = create_abandoned(parent.join("onrush-dev-1"));
        fs::rename(create_abandoned(parent.join("onrush-dev-2")), parent.join("onrush-renamed")).unwrap();
        ScratchDirectory::preserve(&create_abandoned(parent.join("onrush-preserved")).join("data"));
        symlink(create_abandoned(parent.join("other/onrush-link")), parent.join("onrush-link")).unwrap();
        fs::create_dir_all(parent.join("onrush-project/data")).unwrap();

        ScratchDirectory::new_in(parent, "test").unwrap();

        assert!(!abandoned.is_dir());
        assert!(in_use.path().is_dir());
        for name in ["onrush-renamed", "onrush-preserved", "onrush-link", "onrush-project"] {
            assert!(parent.join(name).join("data").is_dir(), "{name}");
        }
    }
}
