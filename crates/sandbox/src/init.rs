//! The init process of a sandbox: it prepares everything that must be done from inside, and then becomes the program.

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader, IoSlice, IoSliceMut, PipeWriter, Read, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd, RawFd},
        unix::{fs::PermissionsExt as _, net::UnixStream, process::CommandExt as _, process::ExitStatusExt as _},
    },
    process::{Command, ExitCode, ExitStatus, Stdio},
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    net::{
        AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
        SendFlags, SocketFlags, SocketType, connect, recvmsg, sendmsg, socket_with,
    },
    process::{
        Pid, PidfdFlags, Resource, Rlimit, Signal, WaitOptions, getpid, getrlimit, kill_process, pidfd_open,
        set_parent_process_death_signal, setpriority_process, setrlimit, wait, waitpid,
    },
    thread::CapabilitySet,
};

use crate::{
    CommandStreams, TASK_ROOT,
    bubblewrap::WRITABLE_PACKAGE_PATH,
    data_limit::limit_data,
    egress_addresses::UDP_PREFIX,
    first_process, image_root, landlock,
    privileges::{limit_bounding_set, limit_capabilities, switch_user},
    protocol::{
        CONNECTED, InitRequest, NOT_CONNECTED, PortRequest, ProbeResult, ProcessLimits, ProgramCommand, VERSION,
        loopback,
    },
    read_only_image::Remounter,
    seccomp,
    writable_layer::{self, LayerChanges},
};

/// The exit status of programs such as `env` and `timeout` when they fail themselves.
const FAILED: u8 = 125;

/// Where programs without an image may write.
pub const TEMPORARY_FOLDERS: [&str; 2] = ["/tmp", "/dev/shm"];

/// How often the first process of a sandbox reaps orphans.
const REAP_INTERVAL: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

/// The same as the default for wasm functions.
const NICENESS: i32 = 10;

/// What the node's executable does if its only argument is [`INIT_ARGUMENT`](super::INIT_ARGUMENT): it reads a
/// request from the socket that is its standard input, and becomes a program. Returns if that fails, or, for an HTTP
/// server, when the program has ended.
pub fn run_init() -> ExitCode {
    // The node may have inherited files without the flag `CLOEXEC`, which the program would get.
    close_files_except(&[0, 1, 2]);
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

pub(crate) fn close_files_except(kept: &[RawFd]) {
    let open = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let open = open.filter_map(|file| file.file_name().to_str()?.parse::<RawFd>().ok());
    // Collected before the first is closed, because the folder is one of them. It is closed already by then.
    for file in open.filter(|file| !kept.contains(file)).collect::<Vec<_>>() {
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

/// Reads the node's request, and the streams that come with its first byte.
fn read_request(control: &mut BufReader<UnixStream>) -> io::Result<(Vec<u8>, Option<CommandStreams>)> {
    let mut space = [std::mem::MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let mut line = vec![b' '];
    recvmsg(control.get_ref(), &mut [IoSliceMut::new(&mut line)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
    let mut files = Vec::new();
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            files.extend(received);
        }
    }

    control.read_until(b'\n', &mut line)?;
    Ok((line, <[OwnedFd; 3]>::try_from(files).ok().map(CommandStreams)))
}

/// Carries out the node's request. `result` is closed when the program runs.
fn handle_request(mut control: BufReader<UnixStream>, result: &mut Option<PipeWriter>) -> Result<ExitCode, String> {
    let (line, streams) =
        read_request(&mut control).map_err(|error| format!("cannot read the node's request: {error}"))?;
    let request: InitRequest =
        serde_json::from_slice(&line).map_err(|error| format!("the node's request is invalid: {error}"))?;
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
    let control = control.into_inner();
    let remounter = share_files(&request, &control, mount_files(&request)?);
    let remounter = remounter.map_err(|error| format!("cannot show its files to the node: {error}"))?;

    let is_first_process = request.image.as_ref().is_some_and(|image| image.is_first_process);
    let forked = if is_first_process { first_process::fork_into_namespace() } else { Ok(None) };
    let forked = forked.map_err(|error| format!("cannot make it process 1 (`init = false`): {error}"))?;
    // In the program's own mount namespace.
    if let Some(remounter) = remounter.filter(|_| forked.is_none()) {
        remounter.spawn().map_err(|error| format!("cannot prepare its read-only image: {error}"))?;
    }
    give_up_privileges(&request)?;
    // After a fork, the program has another landlock domain. The parent's PID namespace bounds its signals instead.
    let program = restrict(&request, forked.is_none())?;

    let mut command = create_command(program, request.limits.data_bytes);
    if let Some(streams) = streams {
        streams.attach(&mut command);
    }
    let pid = match forked {
        Some(pid) => pid,
        None if program.server && !is_first_process => spawn(&mut command).map_err(|it| describe_start_error(&it))?,
        // `exec` only returns if it fails. Otherwise it closes the result pipe with all other open files.
        None => return Err(describe_start_error(&command.exec())),
    };
    drop(result.take());
    serve_connections(pid, request.stop_signal(), &control)
        .map_err(|error| format!("lost contact with the program: {error}"))
}

/// Mounts the image and the writable layer, as far as the program has them.
fn mount_files(request: &InitRequest) -> Result<LayerChanges, String> {
    if request.image.is_some() || request.package.is_some() {
        // Applies to the sandbox's own network. If it fails, only servers on low ports do not start.
        fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0").ok();
    }
    let needs = "overlayfs, and Linux 5.11 if the node is not root";
    if let Some(image) = &request.image {
        let entered = image_root::enter(image, request.package.as_ref().map(|package| &package.paths), request.user);
        return entered.map_err(|error| format!("cannot mount its image: {error} (images need {needs})"));
    }

    let Some(package) = request.package.as_ref().filter(|package| !package.paths.is_empty()) else {
        return Ok(LayerChanges::default());
    };
    match writable_layer::mount_for_package(package, request.user) {
        Ok(changes) => return Ok(changes),
        Err(error) if package.paths.is_partial() => {
            return Err(format!("cannot mount the paths in `scratch`: {error} (they need {needs})"));
        }
        // Most servers never write to their package, and they run on hosts without overlayfs too.
        Err(error) => eprintln!("onrush: {TASK_ROOT} is read-only, because overlayfs failed: {error}"),
    }
    Ok(LayerChanges::default())
}

/// Gives the node the access to the program's files that it has asked for.
fn share_files<'r>(
    request: &'r InitRequest,
    control: &UnixStream,
    changes: LayerChanges,
) -> io::Result<Option<Remounter<'r>>> {
    if request.shares_layer {
        send_written_folders(control, &changes)?;
    }
    let paths = request.image.as_ref().and_then(|image| image.writable.as_ref());
    let Some((paths, changes)) = paths.zip(changes.image) else { return Ok(None) };
    let (node, node_end) = UnixStream::pair()?;
    send(control, CONNECTED, &[node_end.as_fd()])?;
    Ok(Some(Remounter { node, changes, paths, owner: request.user }))
}

fn send_written_folders(control: &UnixStream, changes: &LayerChanges) -> io::Result<()> {
    let shared_memory = File::open("/dev/shm")?;
    let files = changes.image.as_ref().map_or_else(|| File::open("/tmp"), File::try_clone)?;
    let folders: Vec<_> = [&shared_memory, &files].into_iter().chain(&changes.package).map(AsFd::as_fd).collect();
    send(control, CONNECTED, &folders)
}

/// Applies the limits, landlock and seccomp. Without a program, the error is the result of the probe.
fn restrict(request: &InitRequest, scopes_signals: bool) -> Result<&ProgramCommand, String> {
    let mut writable = if request.image.is_some() { vec!["/"] } else { TEMPORARY_FOLDERS.to_vec() };
    if request.package.as_ref().is_some_and(|package| !package.paths.is_empty()) {
        writable.extend([TASK_ROOT, WRITABLE_PACKAGE_PATH]);
    }
    let Some(program) = &request.program else {
        let probed = ProbeResult {
            landlock: landlock::restrict(&request.readable, &writable, scopes_signals).err(),
            seccomp: seccomp::restrict(false).err(),
        };
        return Err(serde_json::to_string(&probed).unwrap_or_default());
    };

    set_limits(request.limits).map_err(|error| format!("cannot set its resource limits: {error}"))?;
    if request.landlock {
        landlock::restrict(&request.readable, &writable, scopes_signals)
            .map_err(|error| format!("cannot apply landlock: {error}"))?;
    }
    if request.seccomp {
        seccomp::restrict(request.may_change_root()).map_err(|error| format!("cannot apply seccomp: {error}"))?;
    }
    if request.seccomp && request.image.is_some() {
        seccomp::adapt_to_image().map_err(|error| format!("cannot apply seccomp: {error}"))?;
    }
    Ok(program)
}

/// Why a program does not start, with the usual causes.
pub(crate) fn describe_start_error(error: &io::Error) -> String {
    let script = "a script with Unix line ends whose #! names an installed interpreter";
    format!("{error} (is it executable, and a program for this machine or {script}?)")
}

/// The exit code that a shell has for the same reason: 127 for a missing program, 126 for one that is not executable.
pub fn find_shell_exit_code(why: &str) -> Option<u8> {
    let codes = [(Errno::NOENT, 127), (Errno::NOTDIR, 127), (Errno::ACCESS, 126), (Errno::NOEXEC, 126)];
    codes.into_iter().find(|(errno, _)| why == describe_start_error(&io::Error::from(*errno))).map(|(_, code)| code)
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

/// Leaves the process with the program's user, and no capabilities in the sandbox's namespaces.
fn give_up_privileges(request: &InitRequest) -> Result<(), String> {
    let cannot_drop = |error: io::Error| format!("cannot drop its capabilities: {error}");
    let kept = if request.may_change_root() { CapabilitySet::SYS_CHROOT } else { CapabilitySet::empty() };
    if let Some(image) = &request.image {
        let switched = image_root::become_account(image, request.user);
        switched.map_err(|error| format!("cannot run as user {}: {error}", image.user))?;
        limit_bounding_set(kept).map_err(cannot_drop)?;
    } else if let Some(user) = request.user {
        let group = request.package.as_ref().and_then(|package| package.group);
        let switched = limit_bounding_set(kept).and_then(|()| switch_user(user, group));
        switched.map_err(|error| format!("cannot run as user {user}: {error}"))?;
    } else {
        // Fails in a sandbox without capabilities, because there is nothing to drop then. The program could not gain
        // any of them in either case (`PR_SET_NO_NEW_PRIVS`).
        limit_bounding_set(kept).ok();
    }
    limit_capabilities(kept).map_err(cannot_drop)
}

fn create_command(program: &ProgramCommand, data_bytes: Option<u64>) -> Command {
    first_process::reset_signals();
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
    command
}

fn spawn(command: &mut Command) -> io::Result<Pid> {
    command.spawn().map(|child| Pid::from_child(&child))
}

/// Opens connections to the program for the node, until the program ends. Returns the program's exit code.
///
/// As the first process of its sandbox, it also reaps orphans, and ends the sandbox when the node has gone.
fn serve_connections(pid: Pid, stop_signal: Signal, control: &UnixStream) -> io::Result<ExitCode> {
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
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        while is_first && let Some((ended, status)) = wait(WaitOptions::NOHANG)? {
            if ended == pid {
                return Ok(to_exit_code(ExitStatus::from_raw(status.as_raw())).into());
            }
        }
        if !events[0].revents().is_empty() {
            let (_, status) = waitpid(Some(pid), WaitOptions::empty())?.ok_or(io::ErrorKind::InvalidData)?;
            return Ok(to_exit_code(ExitStatus::from_raw(status.as_raw())).into());
        }
        if !events[1].revents().is_empty() {
            let mut request = [0; 3];
            let mut reader = control;
            has_node = reader.read_exact(&mut request).is_ok();
            match PortRequest::decode(request) {
                _ if !has_node => {}
                PortRequest::Terminate => kill_process(pid, stop_signal)?,
                PortRequest::Connect { ipv6, port } => has_node = send_connection(control, ipv6, port).is_ok(),
            }
        }
    }
    Ok(ExitCode::from(FAILED))
}

/// As a shell has it: 128 and the number of a signal if that has ended the process.
pub fn to_exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(FAILED)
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
        Ok(()) | Err(Errno::INPROGRESS) => Ok(connection),
        Err(error) => Err(error),
    }
}

/// Sends one byte, together with open files.
pub(crate) fn send(control: impl AsFd, byte: u8, files: &[BorrowedFd<'_>]) -> io::Result<()> {
    let mut space = [std::mem::MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    if !files.is_empty() && !ancillary.push(SendAncillaryMessage::ScmRights(files)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    sendmsg(control, &[IoSlice::new(&[byte])], &mut ancillary, SendFlags::NOSIGNAL)?;
    Ok(())
}
