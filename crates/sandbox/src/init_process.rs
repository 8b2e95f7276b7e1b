//! The node's side of an init process: starting it, and its messages.

use std::{
    ffi::OsString,
    io::{self, IoSliceMut},
    mem::MaybeUninit,
    os::{fd::OwnedFd, unix::net::UnixStream as StdUnixStream},
    path::Path,
    process::Stdio,
};

use rustix::{
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg, sockopt::set_socket_passcred},
    process::Pid,
    thread::{clear_ambient_capability_set, disable_transparent_huge_pages, transparent_huge_pages_are_disabled},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, Interest},
    net::{TcpListener, UnixStream, unix::pipe::Receiver},
    process::{Child, Command},
};

use crate::protocol::{CONNECTED, InitRequest};

/// Maximum length of an error from an init process, in bytes.
const MAX_ERROR_BYTES: u64 = 4 << 10;

/// An init process that has connected to the node.
pub(crate) struct InitProcess {
    pub(crate) child: Child,
    pub(crate) control: UnixStream,
    result: Receiver,
    pub(crate) runtime_api: Option<TcpListener>,
    pub(crate) pid: Option<Pid>,
}

impl InitProcess {
    /// Starts a program that ends up as the init process, and waits until that connects.
    pub(crate) async fn start(program: &Path, arguments: &[OsString]) -> Result<Self, String> {
        let (mut child, control) =
            spawn_init(program, arguments).map_err(|error| format!("{}: {error}", program.display()))?;
        if let Ok(ControlMessage { byte: CONNECTED, files, sender }) = receive(&control).await {
            let (runtime_api, result) =
                convert_files(files).map_err(|error| format!("the init process sent invalid files: {error}"))?;
            return Ok(Self { child, control, result, runtime_api: Some(runtime_api), pid: sender });
        }
        let mut written = String::new();
        if let Some(errors) = child.stderr.take() {
            // Output that is not text does not explain the failure.
            errors.take(MAX_ERROR_BYTES).read_to_string(&mut written).await.ok();
        }
        let written = written.trim().replace('\n', " ");
        Err(if written.is_empty() { "it ended without an error message".to_owned() } else { written })
    }

    /// Receives the listeners whose addresses were among the arguments, in their order. None for an address on which
    /// the init process cannot listen.
    pub(crate) async fn receive_listeners(&self, count: usize) -> io::Result<Vec<Option<OwnedFd>>> {
        let mut listeners = Vec::with_capacity(count);
        for _ in 0..count {
            listeners.push(receive(&self.control).await?.files.into_iter().next());
        }
        Ok(listeners)
    }

    /// Sends a request. Returns the error of the init process; an empty one means that the program runs.
    pub(crate) async fn send_request(&mut self, request: &InitRequest) -> io::Result<String> {
        let mut line = serde_json::to_vec(request)?;
        line.push(b'\n');
        self.control.write_all(&line).await?;
        let mut error = String::new();
        (&mut self.result).take(MAX_ERROR_BYTES).read_to_string(&mut error).await?;
        Ok(error)
    }
}

fn spawn_init(program: &Path, arguments: &[OsString]) -> io::Result<(Child, UnixStream)> {
    let (ours, theirs) = StdUnixStream::pair()?;
    ours.set_nonblocking(true)?;
    // The kernel then adds the sender's process id to each message, as this process's namespace knows it.
    set_socket_passcred(&ours, true)?;
    let mut command = Command::new(program);
    command
        .args(arguments)
        // Bubblewrap runs outside of the sandbox, so it must not get a function's environment, such as LD_PRELOAD.
        .env_clear()
        .stdin(OwnedFd::from(theirs))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0)
        .kill_on_drop(true);
    Ok((spawn_program(&mut command)?, UnixStream::from_std(ours)?))
}

/// Starts a process that may use transparent huge pages. The node runs without them, which its children inherit, but
/// programs with a large heap need them. The flag belongs to the whole process, so it is changed for as long as the
/// start takes.
///
/// It does not inherit the capability for low ports that systemd may give a node. Bubblewrap refuses to run with it.
pub(crate) fn spawn_program(command: &mut Command) -> io::Result<Child> {
    // The set belongs to this thread, and affects only its children. Kernels without it have nothing to clear.
    clear_ambient_capability_set().ok();
    // Fails if the kernel has no huge pages. The program runs without them then.
    let is_disabled = transparent_huge_pages_are_disabled().unwrap_or(false);
    if is_disabled {
        disable_transparent_huge_pages(false).ok();
    }
    let child = command.spawn();
    if is_disabled {
        disable_transparent_huge_pages(true).ok();
    }
    child
}

/// Converts the first message's files: the listener of the Runtime API and the result pipe.
fn convert_files(files: Vec<OwnedFd>) -> io::Result<(TcpListener, Receiver)> {
    let [runtime_api, result] = <[OwnedFd; 2]>::try_from(files).map_err(|_| io::ErrorKind::InvalidData)?;
    Ok((to_listener(runtime_api)?, Receiver::from_owned_fd(result)?))
}

fn to_listener(file: OwnedFd) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::from(file);
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// A message from an init process.
pub(crate) struct ControlMessage {
    byte: u8,
    pub(crate) files: Vec<OwnedFd>,
    sender: Option<Pid>,
}

pub(crate) async fn receive(control: &UnixStream) -> io::Result<ControlMessage> {
    let read = || {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3), ScmCredentials(1))];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        let received = recvmsg(control, &mut [IoSliceMut::new(&mut byte)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
        if received.bytes == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut files = Vec::new();
        let mut sender = None;
        for message in ancillary.drain() {
            match message {
                RecvAncillaryMessage::ScmRights(received) => files.extend(received),
                RecvAncillaryMessage::ScmCredentials(credentials) => sender = Some(credentials.pid),
                _ => {}
            }
        }
        Ok(ControlMessage { byte: byte[0], files, sender })
    };
    control.async_io(Interest::READABLE, read).await
}
