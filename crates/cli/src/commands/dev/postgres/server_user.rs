//! The user that PostgreSQL runs as. It refuses to run as root, so root starts it as `nobody`.

use std::{
    fs::DirBuilder,
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{DirBuilderExt as _, MetadataExt as _, chown},
    },
    path::Path,
};

use rustix::{
    fs::{Mode, OFlags},
    process::{Signal, geteuid, set_parent_process_death_signal},
};
use tokio::process::{Child, Command};

const NOBODY: u32 = 65_534;

/// Another user and group, or none for those of this process.
pub(super) struct ServerUser(Option<(u32, u32)>);

impl ServerUser {
    /// Creates the server's folder. Under root, the server runs as the folder's owner.
    pub(super) fn prepare_folder(folder: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        if !geteuid().is_root() {
            return Ok(Self(None));
        }
        if folder.metadata()?.uid() == 0 {
            chown(folder, Some(NOBODY), Some(NOBODY))?;
        }
        let metadata = folder.metadata()?;
        Ok(Self(Some((metadata.uid(), metadata.gid()))))
    }

    pub(super) fn take_ownership(&self, path: &Path) -> io::Result<()> {
        self.0.map_or(Ok(()), |(user, group)| chown(path, Some(user), Some(group)))
    }

    /// Starts a program that ends with this process, even if that is killed. `add_arguments` gets the path by which
    /// the program reaches `folder`: another user cannot pass through root's home, so it inherits a descriptor.
    pub(super) fn spawn(
        &self,
        mut command: Command,
        folder: &Path,
        add_arguments: impl FnOnce(&mut Command, &Path),
    ) -> io::Result<Child> {
        let inherited = rustix::fs::open(folder, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?;
        if let Some((user, group)) = self.0 {
            command.uid(user).gid(group);
            add_arguments(&mut command, Path::new(&format!("/proc/self/fd/{}", inherited.as_raw_fd())));
        } else {
            add_arguments(&mut command, &std::path::absolute(folder)?);
        }
        // SAFETY: the closure makes one system call, and neither allocates nor takes a lock.
        #[expect(unsafe_code, reason = "only the child can ask for the signal, after it has changed its user")]
        unsafe {
            command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::INT))?));
        }
        command.spawn()
    }
}
