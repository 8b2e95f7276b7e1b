//! The standard streams of a one-off command: pipes, or a pseudo-terminal. The node creates them, because not every
//! sandbox has `/dev/pts`.
#![allow(unsafe_code, reason = "opens a pseudo-terminal, and starts a session between fork and exec")]

use std::{
    io::{self, IsTerminal as _},
    os::{
        fd::{AsFd as _, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    process::Command,
};

use rustix::{
    fs::{Mode, OFlags, fchmod},
    process::{ioctl_tiocsctty, setsid},
    termios::{Winsize, tcsetwinsize},
};

/// The node's ends.
pub struct NodeStreams {
    /// What the command reads.
    pub stdin: OwnedFd,
    /// What it writes.
    pub stdout: OwnedFd,
    /// None with a terminal, which has one output.
    pub stderr: Option<OwnedFd>,
}

/// The command's standard input, output and error.
pub struct CommandStreams(pub(crate) [OwnedFd; 3]);

impl CommandStreams {
    /// Both ends of new streams: a terminal with these rows and columns, or pipes.
    pub fn open(terminal: Option<(u16, u16)>) -> io::Result<(Self, NodeStreams)> {
        terminal.map_or_else(open_pipes, open_terminal)
    }

    pub(crate) fn as_fds(&self) -> [BorrowedFd<'_>; 3] {
        self.0.each_ref().map(|file| file.as_fd())
    }

    /// Gives the streams to a command, which gets a session of its own. A terminal becomes its controlling one, for
    /// Ctrl-C and `/dev/tty`.
    pub(crate) fn attach(self, command: &mut Command) {
        let [stdin, stdout, stderr] = self.0;
        let is_terminal = stdin.is_terminal();
        command.stdin(stdin).stdout(stdout).stderr(stderr);
        let start_session = move || -> io::Result<()> {
            setsid()?;
            if is_terminal {
                ioctl_tiocsctty(rustix::stdio::stdin())?;
            }
            Ok(())
        };
        // SAFETY: Between fork and exec, only functions that are safe in signal handlers may run. These are two system
        // calls, and nothing allocates.
        unsafe { command.pre_exec(start_session) };
    }
}

fn open_pipes() -> io::Result<(CommandStreams, NodeStreams)> {
    let (stdin, input) = io::pipe()?;
    let (output, stdout) = io::pipe()?;
    let (errors, stderr) = io::pipe()?;
    let streams = CommandStreams([stdin.into(), stdout.into(), stderr.into()]);
    for pipe in streams.as_fds() {
        // The command runs as another user, who could not open `/dev/stdin` otherwise. Most commands do not need that.
        fchmod(pipe, Mode::from_raw_mode(0o666)).ok();
    }
    Ok((streams, NodeStreams { stdin: input.into(), stdout: output.into(), stderr: Some(errors.into()) }))
}

fn open_terminal((rows, columns): (u16, u16)) -> io::Result<(CommandStreams, NodeStreams)> {
    let master = rustix::fs::open("/dev/ptmx", OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty())?;
    tcsetwinsize(&master, Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 })?;
    // SAFETY: The descriptor is open, and the call takes no pointer.
    if unsafe { libc::unlockpt(master.as_raw_fd()) } != 0 {
        return Err(io::Error::last_os_error());
    }

    let flags = libc::O_RDWR | libc::O_NOCTTY | libc::O_CLOEXEC;
    // SAFETY: The request takes flags, and no pointer.
    let peer = unsafe { libc::ioctl(master.as_raw_fd(), libc::TIOCGPTPEER, flags) };
    if peer < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: The request has returned a new descriptor, which nothing else owns.
    let peer = unsafe { OwnedFd::from_raw_fd(peer) };
    let streams = CommandStreams([peer.try_clone()?, peer.try_clone()?, peer]);
    Ok((streams, NodeStreams { stdin: master.try_clone()?, stdout: master, stderr: None }))
}
