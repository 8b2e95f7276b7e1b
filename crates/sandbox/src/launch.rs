//! Launches programs in their sandboxes, and gives the node access to them while they run.

use std::{ffi::OsStr, fmt::Display, io, net::Ipv4Addr, os::fd::OwnedFd, path::Path, sync::Arc, time::Duration};

use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, UnixStream},
    process::{Child, Command},
    sync::Mutex,
    time::timeout,
};

use crate::{
    CommandStreams, Sandbox, TASK_ROOT,
    cgroups::ProgramCgroup,
    egress_addresses::EgressDestination,
    init::{describe_start_error, send},
    init_process::{InitProcess, receive, spawn_program},
    protocol::{InitRequest, PortRequest, ProgramCommand, loopback},
    sandbox::ConfinedSandbox,
    start_clock::bound_own_time,
};

/// A process before its program is started. None if it will run without a sandbox.
pub struct Launch(Option<PreparedProcess>);

/// The sandbox exists, and its init process waits for a request.
struct PreparedProcess {
    init: InitProcess,
    cgroup: Option<ProgramCgroup>,
    request: InitRequest,
    egress: Vec<EgressListener>,
    timeout: Duration,
}

/// A socket in a sandbox on which the node accepts connections to other hosts.
pub struct EgressListener {
    /// Where they go.
    pub destination: EgressDestination,
    /// None if the sandbox cannot listen on the port, which can happen for ports below 1024.
    pub socket: Option<OwnedFd>,
}

/// A program that was started.
pub struct RunningProgram {
    /// The process to wait for. In a sandbox this is bubblewrap, which exits with the program's status. Its output is
    /// the program's.
    pub child: Child,
    /// The node's access to the program.
    pub handle: Arc<ProgramHandle>,
}

/// The node's access to a running program.
pub struct ProgramHandle {
    pid: Option<Pid>,
    stop_signal: Signal,
    written_folders: Vec<WrittenFolder>,
    /// Leads to the process that makes the image read-only, until it has been asked.
    remounter: Mutex<Option<OwnedFd>>,
    port_access: PortAccess,
    cgroup: Option<ProgramCgroup>,
}

/// An open folder that has only files which a program has written.
pub struct WrittenFolder {
    /// The folder itself.
    pub file: OwnedFd,
    /// Where the program sees them.
    pub path: &'static str,
}

/// How the node connects to the ports of a program.
enum PortAccess {
    /// Over the host's network.
    Host,
    /// Through the init process, which has stayed with the program.
    Init(Arc<Mutex<UnixStream>>),
    /// Not at all, because the program is not a server.
    Unavailable,
}

impl Sandbox {
    /// Prepares the launch of one more process.
    ///
    /// # Errors
    /// Why the process cannot be isolated.
    pub async fn prepare_launch(&self) -> Result<Launch, String> {
        match self {
            Self::Unconfined => Ok(Launch(None)),
            Self::Confined(sandbox) => Ok(Launch(Some(sandbox.start_init().await?))),
            Self::InspectOnly => Err("this node does not run functions".to_owned()),
        }
    }
}

impl ConfinedSandbox {
    async fn start_init(&self) -> Result<PreparedProcess, String> {
        let layers = Arc::clone(&self.layers);
        let limits = self.cgroup_limits;
        let cgroup = tokio::task::spawn_blocking(move || {
            layers.cgroups.as_ref().map(|cgroups| cgroups.create_for_program(limits)).transpose()
        });
        let config = &self.layers.config;
        let started = timeout(config.start_timeout, self.connect_to_init()).await;
        let (init, egress) =
            started.map_err(|_| format!("its sandbox was not ready within {:?}", config.start_timeout))??;
        let no_cgroup = |error: &dyn Display| format!("cannot create its control group: {error}");
        let cgroup = cgroup.await.map_err(|error| no_cgroup(&error))?.map_err(|error| no_cgroup(&error))?;
        if let Some(cgroup) = &cgroup {
            let pid = init.pid.ok_or_else(|| no_cgroup(&"the id of its process is unknown"))?;
            cgroup.add_process(pid.as_raw_nonzero().get()).map_err(|error| no_cgroup(&error))?;
        }
        Ok(PreparedProcess { init, cgroup, request: self.request.clone(), egress, timeout: config.start_timeout })
    }

    async fn connect_to_init(&self) -> Result<(InitProcess, Vec<EgressListener>), String> {
        let init = InitProcess::start(&self.layers.config.bubblewrap, &self.arguments).await?;
        let sockets = init.receive_listeners(self.egress.all.len()).await;
        let sockets = sockets.map_err(|error| format!("its sandbox cannot listen for other hosts: {error}"))?;
        let destinations = self.egress.all.iter().map(|egress| egress.destination.clone());
        let egress = destinations.zip(sockets).map(|(destination, socket)| EgressListener { destination, socket });
        Ok((init, egress.collect()))
    }
}

impl Launch {
    /// A listener that the program can reach on loopback. In a sandbox no other process can.
    ///
    /// # Errors
    /// The listener was taken before, or the host has no free port.
    pub async fn take_listener(&mut self) -> io::Result<TcpListener> {
        match &mut self.0 {
            None => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await,
            Some(process) => process.init.runtime_api.take().ok_or_else(|| io::ErrorKind::AddrInUse.into()),
        }
    }

    /// The listeners for the hosts of the function's `egress`. None without a sandbox, because the program uses the
    /// host's network then.
    pub fn take_egress_listeners(&mut self) -> Vec<EgressListener> {
        self.0.as_mut().map(|process| std::mem::take(&mut process.egress)).unwrap_or_default()
    }

    /// Lets the node see which files the program writes ([`ProgramHandle::written_folders`]).
    pub fn share_written_folders(&mut self) {
        if let Some(process) = &mut self.0 {
            process.request.shares_layer = true;
        }
    }

    /// Starts the program. In a sandbox only the command's program, arguments, environment and folder count. With
    /// `is_server` the node can connect to it ([`ProgramHandle::connect`]).
    ///
    /// # Errors
    /// Why the program does not start.
    pub async fn start(self, mut command: Command, is_server: bool) -> Result<RunningProgram, String> {
        command.process_group(0);
        self.spawn(command, is_server).await
    }

    /// Starts a one-off command with these streams. The init process stays with it, and is the sandbox's first one.
    pub async fn start_command(
        mut self,
        mut command: Command,
        streams: CommandStreams,
    ) -> Result<RunningProgram, String> {
        let Some(process) = &mut self.0 else {
            streams.attach(command.as_std_mut());
            return self.spawn(command, false).await;
        };
        if let Some(image) = &mut process.request.image {
            image.is_first_process = false;
            // What a command has written is checked at its end.
            image.writable = None;
        }
        // The socket is empty, so this does not have to wait.
        let sent = send(&process.init.control, b' ', &streams.as_fds());
        sent.map_err(|error| format!("the connection to its sandbox broke: {error}"))?;
        drop(streams);
        self.spawn(command, true).await
    }

    async fn spawn(self, mut command: Command, is_server: bool) -> Result<RunningProgram, String> {
        let Some(PreparedProcess { mut init, cgroup, mut request, timeout: limit, .. }) = self.0 else {
            let child = spawn_program(&mut command).map_err(|error| describe_start_error(&error))?;
            let pid = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
            let handle = ProgramHandle {
                pid,
                stop_signal: Signal::TERM,
                written_folders: Vec::new(),
                remounter: Mutex::default(),
                port_access: PortAccess::Host,
                cgroup: None,
            };
            return Ok(RunningProgram { child, handle: Arc::new(handle) });
        };
        request.program = Some(program_command(command.as_std(), is_server));
        let error = bound_own_time(init.pid, limit, init.send_request(&request)).await;
        let error = error.ok_or_else(|| format!("it did not start within {limit:?}"))?;
        let error = error.map_err(|error| format!("the connection to its sandbox broke: {error}"))?;
        if !error.is_empty() {
            return Err(error);
        }

        let InitProcess { child, control, pid, .. } = init;
        // The message was sent before the program started.
        let message = if request.shares_layer { timeout(limit, receive(&control)).await.ok() } else { None };
        let files = message.and_then(Result::ok).into_iter().flat_map(|message| message.files);
        let paths = ["/dev/shm", if request.image.is_some() { "/" } else { "/tmp" }, TASK_ROOT];
        let written_folders = files.zip(paths).map(|(file, path)| WrittenFolder { file, path }).collect();
        let mut remounter = None;
        if request.image.as_ref().is_some_and(|image| image.writable.is_some()) {
            let message = timeout(limit, receive(&control)).await.ok().and_then(Result::ok);
            let socket = message.and_then(|message| message.files.into_iter().next());
            remounter = Some(socket.ok_or("its sandbox cannot make the image read-only")?);
        }
        let remounter = Mutex::new(remounter);
        let port_access =
            if is_server { PortAccess::Init(Arc::new(Mutex::new(control))) } else { PortAccess::Unavailable };
        let handle =
            ProgramHandle { pid, stop_signal: request.stop_signal(), written_folders, remounter, port_access, cgroup };
        Ok(RunningProgram { child, handle: Arc::new(handle) })
    }
}

fn program_command(command: &std::process::Command, server: bool) -> ProgramCommand {
    let text = |text: &OsStr| text.to_string_lossy().into_owned();
    ProgramCommand {
        path: command.get_program().into(),
        arguments: command.get_args().map(text).collect(),
        folder: command.get_current_dir().unwrap_or(Path::new("/")).into(),
        environment: command.get_envs().filter_map(|(name, value)| Some((text(name), text(value?)))).collect(),
        server,
    }
}

impl ProgramHandle {
    /// Connects to a port of the program: on 127.0.0.1 or, if no server listens there, on `::1`. Where `localhost` has
    /// both addresses, many servers listen on the second one only.
    ///
    /// # Errors
    /// The program does not listen on the port, or was not started as a server.
    pub async fn connect(&self, port: u16) -> io::Result<TcpStream> {
        match self.connect_over(false, port).await {
            // Without IPv6, the second error does not explain anything.
            Err(refused) if refused.kind() == io::ErrorKind::ConnectionRefused => {
                self.connect_over(true, port).await.map_err(|_| refused)
            }
            connected => connected,
        }
    }

    async fn connect_over(&self, ipv6: bool, port: u16) -> io::Result<TcpStream> {
        let control = match &self.port_access {
            PortAccess::Host => return TcpStream::connect((loopback(ipv6), port)).await,
            PortAccess::Init(control) => control,
            PortAccess::Unavailable => return Err(io::ErrorKind::Unsupported.into()),
        };
        // One request at a time. In a task of its own: a caller that is cancelled in between would leave its response
        // to the next one.
        let mut control = Arc::clone(control).lock_owned().await;
        let requested = tokio::spawn(async move {
            control.write_all(&PortRequest::Connect { ipv6, port }.encode()).await?;
            receive(&control).await
        });
        let message = requested.await.map_err(io::Error::other)??;
        let connection = message.files.into_iter().next();
        let connection = connection.ok_or_else(|| io::Error::other("its sandbox cannot open another connection"))?;
        let connection = std::net::TcpStream::from(connection);
        connection.set_nonblocking(true)?;
        let connection = TcpStream::from_std(connection)?;
        // The connection has only begun, but the init process can serve other requests already.
        connection.writable().await?;
        match connection.take_error()? {
            Some(error) => Err(error),
            None => Ok(connection),
        }
    }

    /// The program's first process, or the init process that has started it.
    pub const fn pid(&self) -> Option<Pid> {
        self.pid
    }

    /// The init process, if it has stayed with the program.
    pub const fn init_pid(&self) -> Option<Pid> {
        match self.port_access {
            PortAccess::Init(_) => self.pid,
            PortAccess::Host | PortAccess::Unavailable => None,
        }
    }

    /// SIGTERM, or the `STOPSIGNAL` of its image.
    pub const fn stop_signal(&self) -> Signal {
        self.stop_signal
    }

    /// Empty unless they were shared before the start.
    pub fn written_folders(&self) -> &[WrittenFolder] {
        &self.written_folders
    }

    /// Makes the image read-only, if the version has that rule.
    ///
    /// # Errors
    /// `ResourceBusy` if the program has one of its files open for writing.
    pub async fn make_image_read_only(&self) -> io::Result<()> {
        let Some(socket) = self.remounter.lock().await.take() else { return Ok(()) };
        let socket = std::os::unix::net::UnixStream::from(socket);
        socket.set_nonblocking(true)?;
        let mut socket = UnixStream::from_std(socket)?;
        socket.write_all(&[0]).await?;
        match socket.read_i32_le().await? {
            0 => Ok(()),
            error => Err(io::Error::from_raw_os_error(error)),
        }
    }

    /// Asks the program to end, with its stop signal.
    pub async fn terminate(&self) {
        match (&self.port_access, self.pid) {
            // A signal would end the init process at once, and the program with it.
            (PortAccess::Init(control), _) => {
                control.lock().await.write_all(&PortRequest::Terminate.encode()).await.ok()
            }
            // The program may have just ended.
            (PortAccess::Host | PortAccess::Unavailable, Some(pid)) => kill_process(pid, self.stop_signal).ok(),
            (PortAccess::Host | PortAccess::Unavailable, None) => None,
        };
    }

    /// Why the kernel killed the program, if it did because of a limit.
    pub fn kill_reason(&self) -> Option<String> {
        self.cgroup.as_ref().and_then(ProgramCgroup::kill_reason)
    }
}
