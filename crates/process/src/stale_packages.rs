//! Removes the packages that an earlier run of the node has unpacked. The node starts even if that fails: programs
//! without isolation may have created folders without write permission, and a node that ran as root has left files of
//! root.

use std::{fs, io, os::unix::fs::PermissionsExt as _, path::Path};

use tracing::warn;
use uuid::Uuid;

/// Creates an empty `folder`. What it contained is removed or, if that fails, renamed.
///
/// # Errors
/// The old folder can neither be removed nor renamed, or the new one cannot be created. The error contains its path.
pub(crate) fn clear_folder(folder: &Path) -> io::Result<()> {
    let cleared = remove(folder).or_else(|error| set_aside(folder, &error));
    let created = cleared.and_then(|()| fs::create_dir_all(folder));
    created.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", folder.display())))
}

/// Removes a folder, if it exists.
pub(crate) fn remove(folder: &Path) -> io::Result<()> {
    let removed = fs::remove_dir_all(folder).or_else(|_| {
        make_writable(folder);
        fs::remove_dir_all(folder)
    });
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Makes a folder and all folders below it writable. Does not follow symbolic links.
fn make_writable(folder: &Path) {
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        // Fails for folders of other users, which the removal then reports.
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o700)).ok();
        let entries = fs::read_dir(&folder).into_iter().flatten().flatten();
        let below = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        folders.extend(below.map(|entry| entry.path()));
    }
}

fn set_aside(folder: &Path, error: &io::Error) -> io::Result<()> {
    let new_path = folder.with_extension(format!("left-{}", Uuid::new_v4()));
    fs::rename(folder, &new_path)?;
    warn!(folder = %new_path.display(), %error, "cannot remove stale packages, delete this folder by hand");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{os::unix::fs::chown, path::PathBuf};

    use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};
    use tempfile::TempDir;

    use super::*;

    struct StaleFolder {
        parent: TempDir,
        folder: PathBuf,
        /// A folder with a file, two levels below `folder`.
        inner: PathBuf,
    }

    impl StaleFolder {
        fn new() -> Self {
            let parent = tempfile::tempdir().unwrap();
            let folder = parent.path().join("programs");
            let inner = folder.join("program/cache");
            fs::create_dir_all(&inner).unwrap();
            fs::write(inner.join("file"), "x").unwrap();
            Self { parent, folder, inner }
        }

        /// Clears the folder as an ordinary user, because permissions do not stop root. Returns the number of folders
        /// that were set aside.
        fn clear(&self) -> usize {
            let none = CapabilitySet::empty();
            let ordinary = CapabilitySets { effective: none, permitted: none, inheritable: none };
            std::thread::scope(|scope| {
                // Capabilities belong to a thread, so the other tests keep theirs.
                let thread = scope.spawn(|| {
                    set_capabilities(None, ordinary).map_err(io::Error::from)?;
                    clear_folder(&self.folder)
                });
                thread.join().unwrap().unwrap();
            });
            assert_eq!(fs::read_dir(&self.folder).unwrap().count(), 0);
            fs::read_dir(self.parent.path()).unwrap().count() - 1
        }
    }

    #[test]
    fn folders_without_write_permission_are_removed() {
        let stale = StaleFolder::new();
        for closed in [&stale.inner, &stale.folder.join("program")] {
            fs::set_permissions(closed, fs::Permissions::from_mode(0o555)).unwrap();
        }
        assert_eq!(stale.clear(), 0);
        assert_eq!(stale.clear(), 0, "an empty folder is cleared too");
    }

    #[test]
    fn folders_of_another_user_are_set_aside() {
        let stale = StaleFolder::new();
        if let Err(error) = chown(&stale.inner, Some(12_345), None) {
            onrush_tests::skip::unsupported(&format!("this user cannot change the owner of a folder ({error})"));
            return;
        }
        assert_eq!(stale.clear(), 1);
    }

    #[test]
    fn an_error_contains_the_path() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let folder = file.path().join("programs");
        let error = clear_folder(&folder).unwrap_err().to_string();
        assert!(error.contains(&folder.display().to_string()), "{error}");
    }
}
