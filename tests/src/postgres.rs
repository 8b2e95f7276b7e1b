//! Runs Debian's PostgreSQL in a temporary directory.

use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _, chown},
        process::CommandExt as _,
    },
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::Duration,
};

use tempfile::TempDir;
use tokio::time::Instant;

use crate::ports::Port;

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A server with the database `app`, whose owner `app` has the password `secret`. It ends when it is dropped. Its
/// methods block, and panic on a failure.
pub struct Postgres {
    dir: TempDir,
    programs: PathBuf,
    user: Option<u32>,
    port: Port,
    process: Option<Child>,
    pgbouncer: Option<(Child, Port)>,
}

impl Postgres {
    /// Blocks until the server accepts connections.
    pub fn start() -> Self {
        let versions = fs::read_dir("/usr/lib/postgresql").expect("the package postgresql is installed");
        let programs = versions.flatten().map(|version| version.path().join("bin"));
        let programs = programs.filter(|programs| programs.join("initdb").is_file()).max();
        let programs = programs.expect("the package postgresql is installed");

        let dir = tempfile::Builder::new().prefix("onrush-postgres-").tempdir_in("/tmp").expect("/tmp is writable");
        let user = dir.path().metadata().is_ok_and(|owner| owner.uid() == 0).then_some(NOBODY);
        chown(dir.path(), user, user).expect("root may give a directory away");

        let mut server = Self { dir, programs, user, port: Port::reserve(), process: None, pgbouncer: None };
        let authentication = ["--auth-local=trust", "--auth-host=scram-sha-256"];
        let settings = ["--username=postgres", "--encoding=UTF8", "--locale=C", "--no-sync"];
        run(server.command("initdb").args(authentication).args(settings));
        server.configure("listen_addresses = '127.0.0.1'\nfsync = off\nshared_buffers = 16MB\ntimezone = UTC");
        server.configure(&format!("unix_socket_directories = '{}'", server.dir.path().display()));
        server.restart();
        let setup = ["-c", "create role app login password 'secret'", "-c", "create database app owner app"];
        run(server.command("psql").args(setup));
        server
    }

    /// Its port on 127.0.0.1.
    pub const fn port(&self) -> u16 {
        self.port.number()
    }

    /// The URL of the database `app`.
    pub fn url(&self) -> String {
        format!("postgres://app:secret@127.0.0.1:{}/app", self.port())
    }

    /// Runs SQL in `app` as the superuser. Returns a line for each row, with `|` between its values.
    pub fn psql(&self, sql: &str) -> String {
        run(self.command("psql").args(["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", "app", "-c", sql]))
    }

    /// Like [`Self::psql`], in the session that libpq opens for a URL.
    pub fn psql_at(&self, url: &str, sql: &str) -> String {
        run(self.command("psql").args(["--no-psqlrc", "--quiet", "--no-align", "--tuples-only", url, "-c", sql]))
    }

    /// Adds settings, which apply after a restart.
    pub fn configure(&self, lines: &str) {
        let file = File::options().append(true).open(self.dir.path().join("data/postgresql.conf"));
        file.and_then(|mut file| writeln!(file, "{lines}")).expect("the settings are writable");
    }

    /// Writes a file that only the server may read into its data directory.
    pub fn write_file(&self, name: &str, content: &str) -> PathBuf {
        let path = self.dir.path().join("data").join(name);
        let written = fs::write(&path, content).and_then(|()| chown(&path, self.user, self.user));
        written.and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o600))).expect("it is writable");
        path
    }

    /// Starts Debian's PgBouncer in transaction mode. Returns its URL for the database `app`, before it listens.
    pub fn start_pgbouncer(&mut self) -> String {
        self.stop_pgbouncer();
        let port = Port::reserve();
        let (own, server) = (port.number(), self.port());
        let settings = format!(
            "[databases]\napp = host=127.0.0.1 port={server} user=app password=secret\n[pgbouncer]\n\
             listen_addr = 127.0.0.1\nlisten_port = {own}\nunix_socket_dir =\n\
             auth_type = any\npool_mode = transaction\n"
        );
        let file = self.write_file("pgbouncer.ini", &settings);
        let process = self.command("/usr/sbin/pgbouncer").arg("--quiet").arg(file).spawn();
        self.pgbouncer = Some((process.expect("the package pgbouncer is installed"), port));

        let started = Instant::now();
        while std::net::TcpStream::connect(("127.0.0.1", own)).is_err() {
            assert!(started.elapsed() < START_TIMEOUT, "pgbouncer does not listen");
            std::thread::sleep(Duration::from_millis(20));
        }
        format!("postgres://app@127.0.0.1:{own}/app")
    }

    fn stop_pgbouncer(&mut self) {
        if let Some((mut process, _)) = self.pgbouncer.take() {
            process.kill().ok();
            process.wait().ok();
        }
    }

    /// Ends all sessions and the server, as an operator would.
    pub fn stop(&mut self) {
        self.stop_in_mode("fast");
    }

    /// Starts the server, after stopping it if it runs.
    pub fn restart(&mut self) {
        self.stop();
        let log_path = self.dir.path().join("log");
        let log = File::create(&log_path).expect("the directory is writable");
        let process = self.command("postgres").stdout(Stdio::null()).stderr(log).spawn();
        self.process = Some(process.expect("the server is installed"));

        let started = Instant::now();
        while !self.command("pg_isready").arg("--quiet").status().is_ok_and(|status| status.success()) {
            let is_running = self.process.as_mut().is_some_and(|process| matches!(process.try_wait(), Ok(None)));
            assert!(is_running && started.elapsed() < START_TIMEOUT, "{:?}", fs::read_to_string(&log_path));
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn stop_in_mode(&mut self, mode: &str) {
        let Some(mut process) = self.process.take() else { return };
        let stopped = self.command("pg_ctl").args(["stop", "--no-wait", "--mode", mode]).output();
        if !stopped.is_ok_and(|output| output.status.success()) {
            process.kill().ok();
        }
        process.wait().ok();
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        command.current_dir(self.dir.path()).env_clear().stdin(Stdio::null());
        command.env("PGDATA", self.dir.path().join("data")).env("PGHOST", self.dir.path());
        command.env("PGPORT", self.port().to_string()).env("PGUSER", "postgres").env("PGCLIENTENCODING", "UTF8");
        if let Some(user) = self.user {
            command.uid(user).gid(user);
        }
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.stop_pgbouncer();
        self.stop_in_mode("immediate");
    }
}

fn run(command: &mut Command) -> String {
    let output = command.output().expect("the program is installed");
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    text.trim_suffix('\n').to_owned()
}
