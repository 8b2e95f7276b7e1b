//! The writable layer of a sandbox: a tmpfs with the upper folders of the overlays on an image and on a package. The
//! init process mounts it.

use std::{
    ffi::CString,
    fs::{self, File},
    io,
    os::unix::fs::{PermissionsExt as _, chown, symlink},
    path::{Path, PathBuf},
};

use nix::sched::{CloneFlags, unshare};
use rustix::mount::{MountFlags, UnmountFlags, mount, mount_bind, mount_remount, unmount};
use serde::{Deserialize, Serialize};

use crate::{
    TASK_ROOT,
    bubblewrap::{LAYER_PATH, WRITABLE_PACKAGE_PATH},
    protocol::WritablePackage,
};

const FLAGS: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);

/// What each process can change in its package, in memory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub enum WritablePaths {
    /// Everything.
    #[default]
    All,
    /// These paths. None of them is inside of another, or leads through a link.
    Listed(Vec<WritablePath>),
}

/// A file or folder of a package, which need not exist.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WritablePath {
    /// Relative to the package.
    pub path: PathBuf,
    /// A missing folder is created, a missing file is not.
    pub is_file: bool,
}

impl WritablePaths {
    /// Whether a relative path without links is writable.
    pub fn contains(&self, path: &Path) -> bool {
        match self {
            Self::All => true,
            Self::Listed(paths) => paths.iter().any(|listed| path.starts_with(&listed.path)),
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        matches!(self, Self::Listed(paths) if paths.is_empty())
    }

    /// Whether the sandbox has [`WRITABLE_PACKAGE_PATH`].
    pub(crate) const fn is_partial(&self) -> bool {
        matches!(self, Self::Listed(paths) if !paths.is_empty())
    }
}

/// The upper folders of the overlays, which have only the files that the program writes.
#[derive(Default)]
pub(crate) struct LayerChanges {
    pub(crate) image: Option<File>,
    pub(crate) package: Option<File>,
}

/// Mounts an empty layer, and makes it the working directory.
pub(crate) fn mount_layer(bytes: u64) -> io::Result<()> {
    let size = CString::new(format!("size={bytes}"))?;
    mount("tmpfs", LAYER_PATH, "tmpfs", FLAGS, &*size)?;
    std::env::set_current_dir(LAYER_PATH)
}

/// Mounts the layer of a sandbox without an image. Programs cannot reach its root folder.
pub(crate) fn mount_for_package(package: &WritablePackage, host_user: Option<u32>) -> io::Result<LayerChanges> {
    // Bubblewrap may have created a second user namespace, whose capabilities do not apply to the current mounts.
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount_layer(package.writable_bytes)?;
    let mounted = mount_package(&package.paths, host_user).map(|package| LayerChanges { image: None, package });

    std::env::set_current_dir("/")?;
    unmount(LAYER_PATH, UnmountFlags::DETACH)?;
    mounted
}

/// Makes these paths of the package writable. The working directory is the layer. Returns the folder with the changes.
pub(crate) fn mount_package(writable: &WritablePaths, host_user: Option<u32>) -> io::Result<Option<File>> {
    match writable {
        WritablePaths::All => mount_overlay(TASK_ROOT, "package", TASK_ROOT, host_user)?,
        WritablePaths::Listed(paths) if paths.is_empty() => return Ok(None),
        WritablePaths::Listed(paths) => mount_paths(paths, host_user)?,
    }
    File::open("package").map(Some)
}

fn mount_paths(paths: &[WritablePath], host_user: Option<u32>) -> io::Result<()> {
    mount_overlay(TASK_ROOT, "package", WRITABLE_PACKAGE_PATH, host_user)?;
    // This overlay only gets the mount points and links that lead to the first one.
    mount_overlay(TASK_ROOT, "view", TASK_ROOT, host_user)?;
    paths.iter().try_for_each(|path| redirect_path(path, host_user))?;
    Ok(mount_remount(TASK_ROOT, FLAGS | MountFlags::BIND | MountFlags::RDONLY, c"")?)
}

/// A file becomes a link, so that it may be missing, and SQLite can create its journal beside the target.
fn redirect_path(WritablePath { path, is_file }: &WritablePath, host_user: Option<u32>) -> io::Result<()> {
    let [writable, visible] = [WRITABLE_PACKAGE_PATH, TASK_ROOT].map(|root| Path::new(root).join(path));
    for path in [&writable, &visible] {
        let folders = path.ancestors().skip(usize::from(*is_file));
        let missing: Vec<_> = folders.take_while(|folder| !folder.is_dir()).collect();
        missing.into_iter().rev().try_for_each(|folder| create_folder(folder, host_user))?;
    }

    if !is_file {
        return Ok(mount_bind(writable, visible)?);
    }
    if visible.is_file() {
        fs::remove_file(&visible)?;
    }
    symlink(writable, visible)
}

/// Mounts `lower` at `target`, with its changes in a new folder `upper` of the working directory.
pub(crate) fn mount_overlay(lower: &str, upper: &str, target: &str, host_user: Option<u32>) -> io::Result<()> {
    create_folder(upper, host_user)?;
    create_folder(format!("{upper}.work"), None)?;

    // In a user namespace, overlayfs may not use the trusted extended attributes.
    let attributes = if host_user.is_some() { "" } else { ",userxattr" };
    let options = CString::new(format!("lowerdir={lower},upperdir={upper},workdir={upper}.work{attributes}"))?;
    Ok(mount("overlay", target, "overlay", FLAGS, &*options)?)
}

/// Creates a folder whose permissions do not depend on the umask.
pub(crate) fn create_folder(path: impl AsRef<Path>, owner: Option<u32>) -> io::Result<()> {
    fs::create_dir(&path)?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
    chown(path, owner, owner)
}
