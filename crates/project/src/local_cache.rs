//! Folders in the user's cache, in which deploys keep results for later ones. Each has a limit, beyond which the
//! entries that were used least recently are deleted. A deploy also works without them.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
    time::SystemTime,
};

use onrush_system::list_surplus;
use onrush_types::{ArtifactRef, Digest};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;

use crate::find_user_folder;

/// A folder with files and folders that can be deleted at any time.
#[derive(Debug, Clone)]
pub(crate) struct LocalCache {
    /// `None` for a user without a home directory.
    folder: Option<PathBuf>,
    max_bytes: u64,
}

impl LocalCache {
    /// The folder `~/.cache/onrush/NAME`.
    pub(crate) fn of_user(name: &str, max_bytes: u64) -> Self {
        Self::new(find_user_folder("XDG_CACHE_HOME", ".cache").map(|home| home.join("onrush").join(name)), max_bytes)
    }

    pub(crate) const fn new(folder: Option<PathBuf>, max_bytes: u64) -> Self {
        Self { folder, max_bytes }
    }

    /// The path of an entry, which counts as used now.
    pub(crate) fn find(&self, name: &str) -> Option<PathBuf> {
        let path = self.folder.as_ref()?.join(name);
        // A read-only cache is still of use.
        File::open(&path).ok()?.set_modified(SystemTime::now()).ok();
        Some(path)
    }

    /// Other commands see either all of the file, or none of it. Call [`Self::trim`] after the last one.
    pub(crate) fn store(&self, name: &str, mut content: impl Read) -> io::Result<()> {
        let Some(folder) = &self.folder else { return Ok(()) };
        fs::create_dir_all(folder)?;
        let mut file = NamedTempFile::new_in(folder)?;
        io::copy(&mut content, file.as_file_mut())?;
        file.persist(folder.join(name)).map(drop).map_err(Into::into)
    }

    /// The same for a copy of a folder.
    pub(crate) fn store_folder(&self, name: &str, source: &Path) -> io::Result<()> {
        let Some(folder) = &self.folder else { return Ok(()) };
        fs::create_dir_all(folder)?;
        let copy = tempfile::tempdir_in(folder)?;
        copy_content(source, copy.path())?;
        fs::rename(copy.path(), folder.join(name))
    }

    /// The artifact that the inputs with the digest `key` have resulted in. `None` also if the record is damaged.
    pub(crate) fn find_id(&self, key: Digest) -> Option<ArtifactRef> {
        let record = fs::read_to_string(self.find(&key.to_string())?).ok()?;
        let mut words = record.split(' ');
        let id = ArtifactRef { digest: words.next()?.parse().ok()?, size: words.next()?.parse().ok()? };
        (record == write_record(key, id)).then_some(id)
    }

    /// After a failure, the next deploy creates the artifact again.
    pub(crate) fn store_id(&self, key: Digest, id: ArtifactRef) {
        self.store(&key.to_string(), write_record(key, id).as_bytes()).ok();
    }

    /// Deletes all files.
    pub(crate) fn clear(&self) {
        for entry in self.folder.iter().flat_map(fs::read_dir).flatten().flatten() {
            fs::remove_file(entry.path()).ok();
        }
    }

    /// Deletes the entries beyond the limit, but not the last one that was used.
    pub(crate) fn trim(&self) {
        for path in self.folder.iter().flat_map(|folder| list_surplus(folder, self.max_bytes, |_| true)) {
            delete_entry(&path).ok();
        }
    }
}

fn delete_entry(path: &Path) -> io::Result<()> {
    if !path.symlink_metadata()?.is_dir() {
        return fs::remove_file(path);
    }
    // Renamed first, so that a partly deleted folder is never used.
    let deleted = path.with_extension("deleted");
    fs::rename(path, &deleted)?;
    fs::remove_dir_all(deleted)
}

/// Keeps the times of files, on which the validity of Python's bytecode depends.
fn copy_content(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, copy) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            fs::create_dir(&copy)?;
            copy_content(&source, &copy)?;
        } else if fs::hard_link(&source, &copy).is_err() {
            fs::copy(&source, &copy)?;
            File::open(&copy)?.set_modified(fs::metadata(&source)?.modified()?)?;
        }
    }
    Ok(())
}

/// The digest, the size and a checksum, which also covers the key.
fn write_record(key: Digest, ArtifactRef { digest, size }: ArtifactRef) -> String {
    let checksum = Digest(Sha256::digest(format!("{key} {digest} {size}")).into());
    format!("{digest} {size} {checksum}")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use onrush_system::BLOCK_BYTES;

    use super::*;

    #[test]
    fn the_files_that_were_used_least_recently_are_deleted() {
        let home = tempfile::tempdir().unwrap();
        let cache = LocalCache::new(Some(home.path().to_owned()), 2 * BLOCK_BYTES);
        for (name, seconds) in [("a", 1), ("b", 2), ("c", 3)] {
            cache.store(name, name.as_bytes()).unwrap();
            let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
            File::open(home.path().join(name)).unwrap().set_modified(time).unwrap();
        }
        cache.find("a").unwrap();
        cache.trim();
        assert_eq!(["a", "b", "c"].map(|name| cache.find(name).is_some()), [true, false, true]);
    }

    #[test]
    fn a_folder_counts_with_its_content_and_is_deleted_as_a_whole() {
        let [home, source] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        fs::create_dir(source.path().join(".a")).unwrap();
        File::create(source.path().join(".a/b")).unwrap().set_len(1 << 20).unwrap();
        let cache = LocalCache::new(Some(home.path().to_owned()), 3 << 19);
        cache.store_folder("old", source.path()).unwrap();
        File::open(home.path().join("old")).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        cache.store_folder("new", source.path()).unwrap();
        cache.trim();
        assert!(cache.find("new").unwrap().join(".a/b").is_file());
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_damaged_record_counts_as_missing() {
        let home = tempfile::tempdir().unwrap();
        let cache = LocalCache::new(Some(home.path().to_owned()), BLOCK_BYTES);
        let key = Digest([1; 32]);
        let id = ArtifactRef { digest: Digest([2; 32]), size: 3 };
        cache.store_id(key, id);
        assert_eq!(cache.find_id(key), Some(id));
        let record = write_record(key, id);
        for damaged in [record.replacen('2', "3", 1), record[..66].to_owned(), write_record(Digest([4; 32]), id)] {
            fs::write(home.path().join(key.to_string()), &damaged).unwrap();
            assert_eq!(cache.find_id(key), None, "{damaged}");
        }
    }
}
