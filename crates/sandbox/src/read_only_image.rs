//! Makes an image read-only once its program is ready, so that a start may write anywhere and a call may not.
//!
//! Each path that stays writable is a bind mount of itself, and only the root's own mount becomes read-only. The init
//! process has no capabilities by then, so it leaves a process behind that waits for the node's request, and then ends.
#![allow(unsafe_code, reason = "forks the init process, which has one thread")]

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::{fs::symlink, net::UnixStream},
    },
    path::{Path, PathBuf},
    time::Duration,
};

use nix::unistd::{ForkResult, fork};
use rustix::{
    fs::{AtFlags, CWD, Gid, Mode, OFlags, ResolveFlags, Uid, chownat, mkdirat, openat2},
    io::Errno,
    mount::{MountFlags, mount_bind_recursive, mount_remount},
    process::{Pid, WaitOptions, waitpid},
};
use serde::{Deserialize, Serialize};

use crate::{WritablePath, bubblewrap::IMAGE_PATH, disposable::find_disposable, init::close_files_except};

/// The kernel refuses the remount while a file is open for writing, so it is tried for about 3 seconds.
const ATTEMPTS: u32 = 150;
const BACKOFF: Duration = Duration::from_millis(20);

/// What calls may change in an image. The paths are absolute, and may lead through links.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WritableImagePaths {
    /// Folders for temporary files, caches and logs. A missing one is created after the start.
    pub disposable: Vec<PathBuf>,
    /// The paths in `scratch`. `is_file` counts only for a missing one.
    pub scratch: Vec<WritablePath>,
}

/// Mounts the writable paths that the start may open files in. The image is the root, and no program runs yet.
pub(crate) fn mount_paths(paths: &WritableImagePaths, owner: Option<u32>) -> io::Result<()> {
    for folder in paths.disposable.iter().filter_map(|folder| folder.canonicalize().ok()) {
        // Fails if it is a file, or below a folder that is writable already.
        open_folder(&folder).and_then(|folder| keep_writable(&folder)).ok();
    }
    for WritablePath { path, is_file } in &paths.scratch {
        let resolved = resolve_links(path);
        let mounted = if fs::metadata(&resolved).map_or(*is_file, |metadata| !metadata.is_dir()) {
            link_file(&resolved, owner)
        } else {
            create_folders(&resolved, owner).and_then(|folder| keep_writable(&folder))
        };
        match mounted {
            // Another mount has it, which does not become read-only.
            Err(error) if error.raw_os_error() == Some(Errno::XDEV.raw_os_error()) => {}
            Err(error) => return Err(io::Error::other(format!("{path:?} in `scratch`: {error}"))),
            Ok(()) => {}
        }
    }
    Ok(())
}

/// Resolves the part of the path that exists.
fn resolve_links(path: &Path) -> PathBuf {
    let resolve = |existing: &Path| {
        let mut resolved = existing.canonicalize().ok()?;
        resolved.extend(path.strip_prefix(existing).ok()?);
        Some(resolved)
    };
    path.ancestors().find_map(resolve).unwrap_or_else(|| path.to_owned())
}

/// As in a package, a file becomes a link into a second overlay, where SQLite can create its journal.
fn link_file(file: &Path, owner: Option<u32>) -> io::Result<()> {
    let target = Path::new(IMAGE_PATH).join(file.trim_prefix("/"));
    create_folders(file.parent().unwrap_or(file), owner)?;
    let missing: Vec<_> = target.ancestors().skip(1).take_while(|folder| !folder.is_dir()).collect();
    missing.into_iter().rev().try_for_each(|folder| super::writable_layer::create_folder(folder, owner))?;
    if file.symlink_metadata().is_ok() {
        fs::remove_file(file)?;
    }
    symlink(target, file)
}

/// Opens a folder of the root's own mount. The program may replace any part of the path with a link meanwhile.
fn open_folder(path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let root = rustix::fs::openat(CWD, "/", flags, Mode::empty())?;
    let resolve = ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
    Ok(openat2(root, Path::new(".").join(path.trim_prefix("/")), flags, Mode::empty(), resolve)?)
}

/// The same, but creates what is missing.
fn create_folders(path: &Path, owner: Option<u32>) -> io::Result<OwnedFd> {
    match (open_folder(path), path.parent().zip(path.file_name())) {
        (Err(error), Some((parent, name))) if error.kind() == io::ErrorKind::NotFound => {
            mkdirat(create_folders(parent, owner)?, name, Mode::from_raw_mode(0o755))?;
            let folder = open_folder(path)?;
            chownat(&folder, "", owner.map(Uid::from_raw), owner.map(Gid::from_raw), AtFlags::EMPTY_PATH)?;
            Ok(folder)
        }
        (opened, _) => opened,
    }
}

fn keep_writable(folder: &OwnedFd) -> io::Result<()> {
    let path = format!("/proc/self/fd/{}", folder.as_raw_fd());
    Ok(mount_bind_recursive(&path, &path)?)
}

/// The process that makes the image read-only.
pub(crate) struct Remounter<'a> {
    /// Gets one byte from the node. The response is an error number, or 0.
    pub(crate) node: UnixStream,
    /// The upper folder of the image's overlay.
    pub(crate) changes: File,
    pub(crate) paths: &'a WritableImagePaths,
    pub(crate) owner: Option<u32>,
}

impl Remounter<'_> {
    /// Forks twice, so that the program does not inherit a child.
    pub(crate) fn spawn(self) -> io::Result<()> {
        // SAFETY: The init process starts no thread, so the child has no lock that another thread holds.
        if let ForkResult::Parent { child } = unsafe { fork() }? {
            waitpid(Pid::from_raw(child.as_raw()), WaitOptions::empty())?;
            return Ok(());
        }
        // SAFETY: As above.
        if matches!(unsafe { fork() }, Ok(ForkResult::Child)) {
            close_files_except(&[self.node.as_raw_fd(), self.changes.as_raw_fd()]);
            // The node takes a missing response for a failure.
            self.serve().ok();
        }
        // SAFETY: Runs no destructor, so no file is closed twice.
        unsafe { libc::_exit(0) }
    }

    fn serve(&self) -> io::Result<()> {
        (&self.node).read_exact(&mut [0])?;
        let created = find_disposable(Path::new(&format!("/proc/self/fd/{}", self.changes.as_raw_fd())));
        for folder in self.paths.disposable.iter().chain(&created) {
            // Fails for those that are mounted already.
            create_folders(folder, self.owner).and_then(|folder| keep_writable(&folder)).ok();
        }
        let error = remount_root().err().map_or(0, Errno::raw_os_error);
        (&self.node).write_all(&error.to_le_bytes())
    }
}

fn remount_root() -> Result<(), Errno> {
    let flags = MountFlags::BIND | MountFlags::RDONLY | MountFlags::NOSUID | MountFlags::NODEV;
    for _ in 0..ATTEMPTS {
        match mount_remount("/", flags, c"") {
            Err(Errno::BUSY) => std::thread::sleep(BACKOFF),
            outcome => return outcome,
        }
    }
    Err(Errno::BUSY)
}
