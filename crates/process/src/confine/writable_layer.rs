//! The writable layer of a sandbox: a tmpfs with the upper folders of the overlays on an image and on a package. The
//! init process mounts it, and the node reads it to tell a deploy which files the program writes.

use std::{
    ffi::{CStr, CString, OsStr},
    fs::{self, File},
    io,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::{
            ffi::OsStrExt as _,
            fs::{PermissionsExt as _, chown},
        },
    },
    path::{Path, PathBuf},
};

use nix::sched::{CloneFlags, unshare};
use rustix::{
    fs::{Dir, FileType, Mode, OFlags, openat},
    mount::{MountFlags, UnmountFlags, mount, unmount},
};

use super::{TASK_ROOT, bubblewrap::SCRATCH_PATH, protocol::WritablePackage};

/// The upper folder of an image.
pub(super) const IMAGE_CHANGES: &CStr = c"image";

/// The upper folder of a package.
const PACKAGE_CHANGES: &CStr = c"package";

const FLAGS: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);

/// Maximum number of entries that the node reads.
const MAX_ENTRIES: usize = 10_000;

/// Maximum depth of the folders that the node reads.
const MAX_DEPTH: usize = 16;

/// The open root folder of a layer. Programs cannot reach that folder itself.
pub(crate) struct WritableLayer(pub(super) OwnedFd);

impl WritableLayer {
    /// Mounts an empty layer, and makes it the working directory.
    pub(super) fn mount(bytes: u64) -> io::Result<Self> {
        let size = CString::new(format!("size={bytes}"))?;
        mount("tmpfs", SCRATCH_PATH, "tmpfs", FLAGS, &*size)?;
        std::env::set_current_dir(SCRATCH_PATH)?;
        Ok(Self(File::open(".")?.into()))
    }

    /// The layer of a sandbox without an image.
    pub(super) fn mount_for_package(package: WritablePackage, host_user: Option<u32>) -> io::Result<Self> {
        // Bubblewrap may have created a second user namespace, whose capabilities do not apply to the current mounts.
        unshare(CloneFlags::CLONE_NEWNS)?;
        let layer = Self::mount(package.writable_bytes)?;
        let mounted = mount_package(host_user);

        std::env::set_current_dir("/")?;
        unmount(SCRATCH_PATH, UnmountFlags::DETACH)?;
        mounted.map(|()| layer)
    }

    /// The files and empty folders that the program has written to its image, with absolute paths. Blocks.
    pub(crate) fn list_image_changes(&self) -> Vec<PathBuf> {
        self.list(IMAGE_CHANGES, "/")
    }

    /// The same for its package, with relative paths.
    pub(crate) fn list_package_changes(&self) -> Vec<PathBuf> {
        self.list(PACKAGE_CHANGES, "")
    }

    fn list(&self, folder: &CStr, shown_as: &str) -> Vec<PathBuf> {
        let mut listing = Listing::default();
        listing.add_folder(self.0.as_fd(), folder, Path::new(shown_as), 0);
        listing.paths.sort();
        listing.paths
    }
}

/// Makes the package writable. The working directory is the layer.
pub(super) fn mount_package(host_user: Option<u32>) -> io::Result<()> {
    mount_overlay(TASK_ROOT, PACKAGE_CHANGES, TASK_ROOT, host_user)
}

/// Mounts `lower` at `target`, with its changes in a new folder `upper` of the working directory.
pub(super) fn mount_overlay(lower: &str, upper: &CStr, target: &str, host_user: Option<u32>) -> io::Result<()> {
    let upper = upper.to_string_lossy();
    create_folder(&upper, host_user)?;
    create_folder(&format!("{upper}.work"), None)?;

    // In a user namespace, overlayfs may not use the trusted extended attributes.
    let attributes = if host_user.is_some() { "" } else { ",userxattr" };
    let options = CString::new(format!("lowerdir={lower},upperdir={upper},workdir={upper}.work{attributes}"))?;
    Ok(mount("overlay", target, "overlay", FLAGS, &*options)?)
}

/// Creates a folder whose permissions do not depend on the umask.
pub(super) fn create_folder(path: &str, owner: Option<u32>) -> io::Result<()> {
    fs::create_dir(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))?;
    chown(path, owner, owner)
}

#[derive(Default)]
struct Listing {
    paths: Vec<PathBuf>,
    entries: usize,
}

impl Listing {
    /// Follows no link, because the program controls the content and may change it meanwhile.
    fn add_folder(&mut self, parent: BorrowedFd<'_>, name: &CStr, path: &Path, depth: usize) {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let Ok(folder) = openat(parent, name, flags, Mode::empty()) else { return };
        let Ok(entries) = Dir::read_from(&folder) else { return };

        let entries_before = self.entries;
        for entry in entries.map_while(Result::ok).filter(|entry| ![c".", c".."].contains(&entry.file_name())) {
            self.entries += 1;
            if self.entries > MAX_ENTRIES {
                return;
            }
            let path = path.join(OsStr::from_bytes(entry.file_name().to_bytes()));
            match entry.file_type() {
                FileType::Directory if depth < MAX_DEPTH => {
                    self.add_folder(folder.as_fd(), entry.file_name(), &path, depth + 1);
                }
                FileType::RegularFile => self.paths.push(path),
                _ => {}
            }
        }
        if depth > 0 && self.entries == entries_before {
            self.paths.push(path.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_empty_folders_are_listed_and_links_are_not_followed() {
        let root = tempfile::tempdir().unwrap();
        for folder in ["package/data", "package/instance", "other"] {
            fs::create_dir_all(root.path().join(folder)).unwrap();
        }
        for file in ["package/data/shop.db", "other/file"] {
            fs::write(root.path().join(file), "").unwrap();
        }
        std::os::unix::fs::symlink("../other", root.path().join("package/link")).unwrap();

        let layer = WritableLayer(File::open(root.path()).unwrap().into());
        assert_eq!(layer.list_package_changes(), ["data/shop.db", "instance"].map(PathBuf::from));
        assert!(layer.list_image_changes().is_empty());
    }
}
