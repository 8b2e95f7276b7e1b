//! The init process of a sandbox: it prepares everything that must be done from inside, and then becomes the program.

use std::{
    fs,
    io::{self, BufRead as _, BufReader, IoSlice, PipeWriter, Read, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd, RawFd},
        unix::{fs::PermissionsExt as _, net::UnixStream, process::CommandExt as _, process::ExitStatusExt as _},
    },
    process::{Child, Command, ExitCode, ExitStatus, Stdio},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    net::{
        AddressFamily, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketFlags, SocketType, connect, sendmsg,
        socket_with,
    },
    process::{
        Pid, PidfdFlags, Resource, Rlimit, Signal, WaitOptions, getpid, getrlimit, kill_process, pidfd_open,
        set_parent_process_death_signal, setpriority_process, setrlimit, wait,
    },
};

use super::{
    data_limit::limit_data,
    egress_addresses::UDP_PREFIX,
    image_root, landlock,
    privileges::{clear_bounding_set, drop_capabilities, switch_user},
    protocol::{
        CONNECTED, InitRequest, NOT_CONNECTED, PortRequest, ProbeResult, ProcessLimits, ProgramCommand, VERSION,
        loopback,
    },
    seccomp,
};

/// The exit status of programs such as `env` and `timeout` when they fail themselves.
const FAILED: u8 = 125;

/// Where programs without an image may write.
const TEMPORARY_FOLDERS: [&str; 2] = ["/tmp", "/dev/shm"];

/// How often the first process of a sandbox reaps orphans.
const REAP_INTERVAL: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

/// The same as the default for wasm functions.
const NICENESS: i32 = 10;

/// What the node's executable does if its only argument is [`INIT_ARGUMENT`](super::INIT_ARGUMENT): it reads a
/// request from the socket that is its standard input, and becomes a program. Returns if that fails, or, for an HTTP
/// server, when the program has ended.
pub fn run_init() -> ExitCode {
    close_inherited_files();
    let (control, result) = match connect_to_node() {
        Ok(connected) => connected,
        Err(error) => {
            eprintln!("onrush confine is started by a node, not by hand: {error}");
            return ExitCode::from(FAILED);
        }
    };
    let mut result = Some(result);
    handle_request(control, &mut result).unwrap_or_else(|error| {
        if let Some(mut result) = result {
            // Fails if the node has stopped waiting.
            result.write_all(error.as_bytes()).ok();
        }
        ExitCode::from(FAILED)
    })
}

/// Closes files that the node inherited from its own parent without the flag `CLOEXEC`. The program would get them.
fn close_inherited_files() {
    let open = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let open = open.filter_map(|file| file.file_name().to_str()?.parse::<RawFd>().ok());
    // Collected before the first is closed, because the folder is one of them. It is closed already by then.
    for file in open.filter(|file| *file > 2).collect::<Vec<_>>() {
        nix::unistd::close(file).ok();
    }
}

/// Sends the node the listener of the Runtime API and the reading end of the result pipe, and then a listener for each
/// address among the arguments.
fn connect_to_node() -> io::Result<(BufReader<UnixStream>, PipeWriter)> {
    let control = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // A socket belongs to the network namespace in which it was created, so the program can connect to this one
    // although the node accepts its connections.
    let runtime_api = TcpListener::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
    let (node_end, result) = io::pipe()?;
    send(&control, CONNECTED, &[runtime_api.as_fd(), node_end.as_fd()])?;
    // The first two are the executable and `INIT_ARGUMENT`.
    for argument in std::env::args_os().skip(2) {
        match argument.to_str().and_then(bind) {
            Some(socket) => send(&control, CONNECTED, &[socket.as_fd()])?,
            None => send(&control, NOT_CONNECTED, &[])?,
        }
    }
    Ok((BufReader::new(control), result))
}

fn bind(argument: &str) -> Option<OwnedFd> {
    match argument.strip_prefix(UDP_PREFIX) {
        Some(address) => UdpSocket::bind(address.parse::<SocketAddr>().ok()?).ok().map(Into::into),
        None => TcpListener::bind(argument.parse::<SocketAddr>().ok()?).ok().map(Into::into),
    }
}

/// Carries out the node's request. `result` is closed when the program runs.
fn handle_request(mut control: BufReader<UnixStream>, result: &mut Option<PipeWriter>) -> Result<ExitCode, String> {
    let mut line = String::new();
    control.read_line(&mut line).map_err(|error| format!("cannot read the node's request: {error}"))?;
    let request: InitRequest =
        serde_json::from_str(&line).map_err(|error| format!("the node's request is invalid: {error}"))?;
    if request.version != VERSION {
        let node = &request.version;
        return Err(format!(
            "the running node is Onrush {node}, but the installed executable is {VERSION}: restart the node after \
             an upgrade"
        ));
    }
    if request.program.is_some() {
        for folder in TEMPORARY_FOLDERS {
            // Old versions of bubblewrap create it for their own user only. Newer ones have done this already.
            fs::set_permissions(folder, fs::Permissions::from_mode(0o1777)).ok();
        }
    }
    if request.limits.data_bytes.is_some() {
        // If the machine runs out of memory between two checks of the node, the kernel kills programs first.
        fs::write("/proc/self/oom_score_adj", "1000").ok();
    }
    give_up_privileges(&request)?;

    let writable: &[&str] = if request.image.is_some() { &["/"] } else { &TEMPORARY_FOLDERS };
    let Some(program) = &request.program else {
        let probed = ProbeResult {
            landlock: landlock::restrict(&request.readable, writable).err(),
            seccomp: seccomp::restrict().err(),
        };
        // Returned like an error, because there is no program to run.
        return Err(serde_json::to_string(&probed).unwrap_or_default());
    };
    set_limits(request.limits).map_err(|error| format!("cannot set its resource limits: {error}"))?;
    if request.landlock {
        landlock::restrict(&request.readable, writable).map_err(|error| format!("cannot apply landlock: {error}"))?;
    }
    if request.seccomp && request.image.is_some() {
        seccomp::pretend_user_changes().map_err(|error| format!("cannot apply seccomp: {error}"))?;
    }
    if request.seccomp {
        seccomp::restrict().map_err(|error| format!("cannot apply seccomp: {error}"))?;
    }
    start_program(program, request.limits.data_bytes, control.into_inner(), result)
}

/// Why a program does not start, with the usual causes.
pub(super) fn describe_start_error(error: &io::Error) -> String {
    format!("{error} (is it executable, and a program for this machine or a script with #! and Unix line ends?)")
}

fn set_limits(limits: ProcessLimits) -> io::Result<()> {
    let all = [
        (Resource::Nofile, Some(limits.open_files)),
        (Resource::Fsize, Some(limits.file_bytes)),
        (Resource::Nproc, limits.processes),
        // The kernel writes core dumps by the host's rules, possibly outside of the sandbox.
        (Resource::Core, Some(0)),
    ];
    for (resource, wanted) in all {
        if let Some(wanted) = wanted {
            // The node's own limit may be lower.
            let limit = Some(getrlimit(resource).maximum.map_or(wanted, |maximum| maximum.min(wanted)));
            setrlimit(resource, Rlimit { current: limit, maximum: limit })?;
        }
    }
    // Lets the node run first. Fails if the node was started with a higher niceness, which then stays.
    setpriority_process(None, NICENESS).ok();
    Ok(())
}

/// Leaves the process with the program's user and no capabilities.
fn give_up_privileges(request: &InitRequest) -> Result<(), String> {
    let cannot_drop = |error: io::Error| format!("cannot drop its capabilities: {error}");
    if let Some(image) = &request.image {
        image_root::enter(image, request.user)?;
        clear_bounding_set().map_err(cannot_drop)?;
    } else if let Some(user) = request.user {
        let switched = clear_bounding_set().and_then(|()| switch_user(user));
        switched.map_err(|error| format!("cannot run as user {user}: {error}"))?;
    } else {
        // Fails without the capability for low ports, because there is nothing to drop then. The program could not gain
        // any of them in either case (`PR_SET_NO_NEW_PRIVS`).
        clear_bounding_set().ok();
    }
    drop_capabilities().map_err(cannot_drop)
}

fn start_program(
    program: &ProgramCommand,
    data_bytes: Option<u64>,
    control: UnixStream,
    result: &mut Option<PipeWriter>,
) -> Result<ExitCode, String> {
    let mut command = Command::new(&program.path);
    command
        .args(&program.arguments)
        .env_clear()
        .envs(program.environment.iter().cloned())
        .current_dir(&program.folder)
        .stdin(Stdio::null());
    if let Some(bytes) = data_bytes {
        limit_data(&mut command, bytes);
    }
    if !program.server {
        // `exec` only returns if it fails. Otherwise it closes the result pipe with all other open files.
        return Err(describe_start_error(&command.exec()));
    }
    let child = command.spawn().map_err(|error| describe_start_error(&error))?;
    drop(result.take());
    serve_connections(child, &control).map_err(|error| format!("lost contact with the program: {error}"))
}

/// Opens connections to the program for the node, until the program ends. Returns the program's exit code.
///
/// As the first process of its sandbox, it also reaps orphans, and ends the sandbox when the node has gone.
fn serve_connections(mut child: Child, control: &UnixStream) -> io::Result<ExitCode> {
    let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidData)?;
    let program_end = pidfd_open(pid, PidfdFlags::empty())?;
    let is_first = getpid().is_init();
    if is_first {
        // The change of the user has cleared it. Bubblewrap may not signal another user of the host, so on a node that
        // runs as root only the end of the control socket ends the sandbox.
        set_parent_process_death_signal(Some(Signal::KILL))?;
    }

    let mut has_node = true;
    while has_node || !is_first {
        let mut events = [PollFd::new(&program_end, PollFlags::IN), PollFd::new(control, PollFlags::IN)];
        // A closed control socket is always readable, so it is not polled any more.
        let watched = if has_node { &mut events[..] } else { &mut events[..1] };
        match poll(watched, is_first.then_some(&REAP_INTERVAL)) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        while is_first && let Some((ended, status)) = wait(WaitOptions::NOHANG)? {
            if ended == pid {
                return Ok(to_exit_code(ExitStatus::from_raw(status.as_raw())));
            }
        }
        if !events[0].revents().is_empty() {
            return child.wait().map(to_exit_code);
        }
        if !events[1].revents().is_empty() {
            let mut request = [0; 3];
            let mut reader = control;
            has_node = reader.read_exact(&mut request).is_ok();
            match PortRequest::decode(request) {
                _ if !has_node => {}
                PortRequest::Terminate => kill_process(pid, Signal::TERM)?,
                PortRequest::Connect { ipv6, port } => has_node = send_connection(control, ipv6, port).is_ok(),
            }
        }
    }
    Ok(ExitCode::from(FAILED))
}

fn to_exit_code(status: ExitStatus) -> ExitCode {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(FAILED))
}

fn send_connection(control: &UnixStream, ipv6: bool, port: u16) -> io::Result<()> {
    match begin_connect(SocketAddr::new(loopback(ipv6), port)) {
        Ok(connection) => send(control, CONNECTED, &[connection.as_fd()]),
        Err(_) => send(control, NOT_CONNECTED, &[]),
    }
}

/// Begins to connect. The node waits for the connection itself, because a busy server accepts it late, and other
/// requests must not wait for that.
fn begin_connect(server: SocketAddr) -> rustix::io::Result<OwnedFd> {
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let family = if server.is_ipv6() { AddressFamily::INET6 } else { AddressFamily::INET };
    let connection = socket_with(family, SocketType::STREAM, flags, None)?;
    match connect(&connection, &server) {
        Ok(()) | Err(rustix::io::Errno::INPROGRESS) => Ok(connection),
        Err(error) => Err(error),
    }
}

/// Sends one byte, together with open files.
fn send(control: &UnixStream, byte: u8, files: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [std::mem::MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !files.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(files)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    sendmsg(control, &[IoSlice::new(&[byte])], &mut ancillary, SendFlags::NOSIGNAL)?;
    Ok(())
}
