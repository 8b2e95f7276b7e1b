//! The end of a start: waits until the process is ready, and explains why it is not.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use onrush_sandbox::StartClock;
use parking_lot::Mutex;
use tokio::{task::JoinHandle, time::Instant};

use super::{PROCESS_ENDED, ProcessInstance};
use crate::{
    hidden_paths::is_php_server,
    readiness::{FAILING_PAGE_HINT, ReadinessCheck},
    scratch::lost_data,
    server_ports::open_ports,
    start_warnings,
};

const HTTP_HINT: &str = "an HTTP server is deployed with `--http`, or with `http = true` in the manifest";

const SLOW_START_HINT: &str = "if it only needs more time, raise `start-timeout` of the function";

const ROOT_HINT: &str = "the image runs as user 1000 instead of root; if it needs root, as su, runuser, chroot and \
                         supervisord do, set `user = \"root\"`";

const INIT_HINT: &str = "if it must be process 1, as s6-overlay must, set `init = false`";

impl ProcessInstance {
    /// `output` has the tasks that copy the program's output to the log.
    pub(super) async fn finish_start(
        mut self,
        clock: &StartClock,
        node_ports: &[u16],
        is_trial: bool,
        output: [JoinHandle<()>; 2],
    ) -> Result<Self, String> {
        let template = Arc::clone(&self.template);
        if let Err(why) = self.wait_until_ready(clock, node_ports, is_trial).await {
            // The last lines name the cause, and may still be in the pipes. Killing the processes closes those, unless
            // one has left the group.
            drop(self);
            let [stdout, stderr] = output;
            let copied = async { tokio::join!(stdout, stderr) };
            tokio::time::timeout(template.config.stop_grace, copied).await.ok();
            return Err(why);
        }

        self.start_cost = clock.sample(self.read_tree().thread_times(), Instant::now());
        if is_trial || template.needs_file_check.load(Ordering::Relaxed) {
            self.check_written_files().await?;
        }
        self.make_image_read_only().await?;
        if let Some(server) = self.http_port.as_ref().filter(|_| template.files.script.is_none())
            && self.read_tree().command_lines().any(|line| is_php_server(&line))
        {
            server.refuse_hidden_paths();
        }
        self.remember_port();
        if is_trial {
            start_warnings::list(&template).iter().for_each(|warning| template.log_event(warning));
        }
        Ok(self)
    }

    async fn check_written_files(&self) -> Result<(), String> {
        let template = Arc::clone(&self.template);
        let program = Arc::clone(&self.program);
        let checked = tokio::task::spawn_blocking(move || lost_data::check_started(&template, &program));
        checked.await.map_err(|error| format!("its files cannot be checked: {error}"))??;
        self.template.needs_file_check.store(false, Ordering::Relaxed);
        Ok(())
    }

    async fn make_image_read_only(&self) -> Result<(), String> {
        let remounted = tokio::time::timeout(self.template.start_timeout(), self.program.make_image_read_only()).await;
        let Err(error) = remounted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) else { return Ok(()) };
        let files = self.read_tree().files_open_for_writing();
        if error.kind() == io::ErrorKind::ResourceBusy && !files.is_empty() {
            return Err(lost_data::describe_open_files(&self.template.spec, &files));
        }
        Err(format!("its image cannot be made read-only: {error}; scratch = [\".\"] leaves it writable"))
    }

    async fn wait_until_ready(&self, clock: &StartClock, node_ports: &[u16], is_trial: bool) -> Result<(), String> {
        let check = self.http_port.as_ref().map(|server| ReadinessCheck {
            template: &self.template,
            server,
            program: &self.program,
            clock,
            is_trial,
            node_ports,
            missing: Mutex::default(),
            has_failing_page: AtomicBool::new(false),
        });
        let ready = async {
            match &check {
                None => self.session.wait_until_started().await,
                Some(check) => tokio::select! {
                    outcome = check.wait() => outcome.map(|()| self.session.set_ready())?,
                    () = self.session.wait_until_started() => {}
                },
            }
            Ok::<(), String>(())
        };
        let limit = self.template.start_timeout();
        if let Some(outcome) = clock.bound(limit, || self.read_tree(), ready).await {
            outcome?;
            let Some(why) = self.session.end_reason() else { return Ok(()) };
            self.template.options_tolerance.record_exit();
            return Err(self.explain_exit(&why));
        }

        if self.template.files.script.is_some() {
            return Err(format!("its top level did not finish within {limit:?}; {SLOW_START_HINT}"));
        }
        let missing = match (&check, self.session.extensions.silent().as_slice()) {
            (Some(check), _) => check.missing.lock().clone(),
            (None, []) => {
                return Err(format!(
                    "it did not ask for a call (GET .../runtime/invocation/next) within {limit:?}; {HTTP_HINT}; \
                     {SLOW_START_HINT}"
                ));
            }
            (None, silent) => format!("its extensions {silent:?} did not ask for an event"),
        };
        if check.is_some_and(|check| check.has_failing_page.load(Ordering::Relaxed)) {
            return Err(format!("{missing} within {limit:?}; {FAILING_PAGE_HINT}"));
        }
        let hint = self.describe_other_port(node_ports).await;
        Err(format!("{missing} within {limit:?}; {}", hint.as_deref().unwrap_or(SLOW_START_HINT)))
    }

    /// A hint if a server has another port than the function's `port`.
    async fn describe_other_port(&self, node_ports: &[u16]) -> Option<String> {
        let (stated, pid) = self.template.spec.process.port.zip(self.program.pid())?;
        let open = tokio::task::spawn_blocking(move || open_ports(pid)).await.unwrap_or_default();
        let other = open.iter().find(|port| !node_ports.contains(port)).filter(|_| !open.contains(&stated));
        other.map(|port| format!("it listens on port {port}: check `port`"))
    }

    /// Saves later starts the search for the port, and says so if the port was a guess.
    fn remember_port(&self) {
        let Some((server, ports)) = self.http_port.as_ref().zip(self.template.ports()) else { return };
        let port = server.number();
        if ports.known.set(port).is_err() || port == 80 || ports.declared.contains(&port) {
            return;
        }
        let can_set_port = self.template.spec.is_image() || self.template.spec.process.container;
        let condition = if can_set_port { "" } else { " and `container = true`" };
        self.template.log_event(&format!(
            "calls go to port {port}, because the server did not answer on $PORT; if that is wrong, or to start \
             faster, listen on $PORT or set `port`{condition}"
        ));
    }

    /// Adds a hint for the usual causes. Servers that were deployed without `--http` have no `$PORT` and exit
    /// immediately, often without an error message.
    fn explain_exit(&self, why: &str) -> String {
        if self.template.files.script.is_some() {
            return why.to_owned();
        }
        let spec = &self.template.spec;
        let has_exited = why.strip_prefix(PROCESS_ENDED).is_some_and(|status| status.starts_with("exit status"));
        if self.http_port.is_none() && spec.process.handler.is_none() && has_exited {
            return format!("{why} before it asked for a call; {HTTP_HINT}");
        }
        if self.http_port.is_some() && why.ends_with("exit status: 0") {
            return format!("{why}; a server must stay in the foreground");
        }
        let replaces_root = self.template.files.image.as_ref().is_some_and(|image| image.account.replaces_root);
        let mut parts = vec![why];
        if has_exited && spec.is_image() {
            parts.extend((spec.process.init && spec.process.http).then_some(INIT_HINT));
            parts.extend(replaces_root.then_some(ROOT_HINT));
        }
        parts.join("; ")
    }
}
