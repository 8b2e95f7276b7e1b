//! What a program inherits as the first process of its sandbox: the dispositions of signals and, if it asks for it, the
//! id 1.
#![allow(unsafe_code, reason = "forks and resets signals in the init process, which has one thread")]

use std::io;

use nix::{
    sched::{CloneFlags, unshare},
    unistd::{ForkResult, fork},
};
use rustix::{
    mount::{MountFlags, mount, mount_bind, mount_remount},
    process::{Pid, setsid},
};

/// The parts of `/proc` that bubblewrap makes read-only too.
const READ_ONLY: [&str; 4] = ["/proc/sys", "/proc/sysrq-trigger", "/proc/irq", "/proc/bus"];

/// Stops ignoring the signals that `nohup`, or `&` in a script, has made the node ignore. A shell cannot trap those.
pub(crate) fn reset_signals() {
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
        // SAFETY: The default disposition runs no code of this process.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
}

/// Forks into a new PID namespace, with its own `/proc`. Returns the child's id in the parent, and none in the child.
///
/// The parent stays process 1 of the outer namespace, so its end still ends every process of the sandbox.
pub(crate) fn fork_into_namespace() -> io::Result<Option<Pid>> {
    unshare(CloneFlags::CLONE_NEWPID)?;
    // SAFETY: The init process starts no thread, so the child has no lock that another thread holds.
    if let ForkResult::Parent { child } = unsafe { fork() }? {
        return Pid::from_raw(child.as_raw()).map(Some).ok_or_else(|| io::ErrorKind::InvalidData.into());
    }

    setsid()?;
    unshare(CloneFlags::CLONE_NEWNS)?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    mount("proc", "/proc", "proc", flags, c"")?;
    for path in READ_ONLY {
        match mount_bind(path, path) {
            Err(rustix::io::Errno::NOENT) => {}
            bound => bound.and_then(|()| mount_remount(path, flags | MountFlags::BIND | MountFlags::RDONLY, c""))?,
        }
    }
    Ok(None)
}
