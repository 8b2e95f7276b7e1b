//! The PostgreSQL server of `onrush dev`: an installed one, as a child process, with its data beside that of the nodes.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use onrush_types::Code;
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
    time::timeout,
};

pub(super) use self::installation::Installation;
use self::server_user::ServerUser;
use crate::{error::CliError, temporary_file::create_beside};

mod installation; // where its programs are
mod server_user; // PostgreSQL refuses to run as root

const ROLE: &str = "onrush";

/// Time limit for the server to start, which includes the recovery after a crash, and to stop.
const SERVER_TIMEOUT: Duration = Duration::from_secs(60);

/// A running server.
pub(super) struct LocalPostgres {
    installation: Installation,
    process: Child,
    port: u16,
    password: String,
}

impl LocalPostgres {
    /// Whether an earlier start has left data in this folder.
    pub(super) fn has_data(folder: &Path) -> bool {
        folder.join("data").is_dir()
    }

    /// Starts the server on the data in `folder`, which is created first if necessary. Existing data keeps its port,
    /// because secrets contain it.
    pub(super) async fn start(folder: &Path, port: u16) -> Result<Self, CliError> {
        let version = fs::read_to_string(folder.join("data/PG_VERSION")).ok();
        let installation = Installation::find(version.as_deref().map(str::trim))?;
        let in_folder = |error: io::Error| failed(format_args!("{}: {error}", folder.display()));
        let user = ServerUser::prepare_folder(folder).map_err(in_folder)?;
        let password =
            read_or_create(&folder.join("password"), uuid::Uuid::new_v4().simple(), &user).map_err(in_folder)?;
        let port = read_or_create(&folder.join("port"), port, &user).map_err(in_folder)?;
        let port = port.parse().map_err(|_| failed(format_args!("{}/port is not a port", folder.display())))?;
        if !Self::has_data(folder) {
            create_data(&installation, folder, &user).await?;
        }

        let process = user.spawn(installation.command("postgres"), folder, |command, folder| {
            command.arg("-D").arg(folder.join("data")).args(["-h", "127.0.0.1", "-p", &format!("{port}")]);
            command.args(["-c", "unix_socket_directories=", "-c", "lc_messages=C", "-c", "max_connections=300"]);
        });
        let mut server = Self { installation, process: process.map_err(failed)?, port, password };
        let started = timeout(SERVER_TIMEOUT, server.wait_until_ready()).await;
        started.map_err(|_| failed(format_args!("it was not ready within {SERVER_TIMEOUT:?}")))??;
        Ok(server)
    }

    pub(super) fn has_ended(&mut self) -> bool {
        !matches!(self.process.try_wait(), Ok(None))
    }

    /// Creates a database unless it exists, and returns its URL.
    pub(super) async fn create_database(&self, name: &str) -> Result<String, CliError> {
        let Self { port, password, .. } = self;
        let mut command = self.installation.command("createdb");
        command.args(["-h", "127.0.0.1", "-p", &port.to_string(), "-U", ROLE, name]).env("PGPASSWORD", password);
        let output = command.output().await.map_err(|error| failed(format_args!("createdb: {error}")))?;
        let log = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() && !log.contains("already exists") {
            return Err(failed(log.trim()));
        }
        Ok(format!("postgres://{ROLE}:{password}@127.0.0.1:{port}/{name}?sslmode=disable"))
    }

    /// Ends all sessions, and waits for the last checkpoint.
    pub(super) async fn stop(mut self) {
        if let Some(pid) = self.process.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _has_ended = kill_process(pid, Signal::INT).is_err();
        }
        drop(timeout(SERVER_TIMEOUT, self.process.wait()).await);
    }

    /// The log of a successful start is dropped, and so is the rest: callers get the errors of their statements.
    async fn wait_until_ready(&mut self) -> Result<(), CliError> {
        let Some(stderr) = self.process.stderr.take() else { return Err(failed("it has no log")) };
        let mut lines = BufReader::new(stderr).lines();
        let mut log = String::new();
        while let Ok(Some(line)) = lines.next_line().await {
            if line.ends_with("ready to accept connections") {
                tokio::spawn(async move { tokio::io::copy_buf(&mut lines.into_inner(), &mut tokio::io::sink()).await });
                return Ok(());
            }
            log.extend(["\n", &line]);
        }
        Err(failed(log))
    }
}

/// The data gets its name only when it is complete, so that an interrupted start can be repeated.
async fn create_data(installation: &Installation, folder: &Path, user: &ServerUser) -> Result<(), CliError> {
    let incomplete: PathBuf = folder.join("incomplete");
    drop(fs::remove_dir_all(&incomplete));
    let initdb = user.spawn(installation.command("initdb"), folder, |command, folder| {
        command.arg("-D").arg(folder.join("incomplete")).arg("--pwfile").arg(folder.join("password"));
        command.args(["-U", ROLE, "--auth=scram-sha-256", "--encoding=UTF8", "--locale=C.UTF-8", "--no-sync"]);
    });
    let output = initdb.map_err(failed)?.wait_with_output().await?;
    if !output.status.success() {
        return Err(failed(String::from_utf8_lossy(&output.stderr).trim()));
    }
    fs::rename(incomplete, folder.join("data")).map_err(failed)
}

fn read_or_create(path: &Path, value: impl std::fmt::Display, user: &ServerUser) -> io::Result<String> {
    if !path.try_exists()? {
        let mut file = create_beside(path, 0o600)?;
        write!(file, "{value}")?;
        file.persist(path)?;
        user.take_ownership(path)?;
    }
    Ok(fs::read_to_string(path)?.trim().to_owned())
}

/// A command without the variables that would point it to another server.
fn isolated_command(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG")) {
        command.env_remove(name);
    }
    command.env("LC_ALL", "C").current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    // A process group of its own, so that the terminal sends Ctrl-C only to `onrush dev`.
    command.process_group(0).kill_on_drop(true);
    command
}

fn failed(why: impl std::fmt::Display) -> CliError {
    CliError::new(Code::Conflict, format!("`onrush dev` cannot run PostgreSQL: {why}"))
}
