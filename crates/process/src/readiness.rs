//! Waits until a program's HTTP server can take calls: its port is open, speaks HTTP, and its readiness path responds.
//!
//! Without `ready`, a request is sent only to choose a port and in a trial start. Other starts of the same version need
//! only the open port.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use http::{Request, StatusCode, header::HOST};
use onrush_invoke::Body;
use onrush_sandbox::{ProgramHandle, StartClock};
use onrush_types::Backoff;
use parking_lot::Mutex;
use rustix::process::Pid;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    http_port::HttpPort,
    http_probe::probe_http,
    instance::ProcessTemplate,
    server_ports::{PortState, ServerPorts, open_ports, watchdog_upstream},
};

/// The backoff between attempts to connect. Each start is longer by half of it.
const CONNECT_BACKOFF: Backoff = Backoff { initial: Duration::from_millis(1), max: Duration::from_millis(5) };

/// The backoff between requests for the readiness path, which servers log.
const PROBE_BACKOFF: Backoff = Backoff { initial: Duration::from_millis(5), max: Duration::from_millis(100) };

/// The delay before a port that did not speak HTTP is asked again.
const REPROBE_DELAY: Duration = Duration::from_millis(500);

/// How long a package has to open `$PORT` before its other ports are searched.
const SEARCH_DELAY: Duration = Duration::from_millis(250);

/// How long the readiness path may keep failing in a trial start, unless the function has a `start-timeout`.
const MAX_FAILING_TIME: Duration = Duration::from_secs(10);

/// Maximum number of ports that are probed.
const MAX_PORTS: usize = 64;

pub(crate) const FAILING_PAGE_HINT: &str = "make that request succeed, or change or delete `ready`";

const LONGER_WAIT_HINT: &str = "With `start-timeout`, the deploy waits longer";

/// The readiness check of one process.
pub(crate) struct ReadinessCheck<'a> {
    pub(crate) template: &'a ProcessTemplate,
    pub(crate) server: &'a HttpPort,
    pub(crate) program: &'a Arc<ProgramHandle>,
    pub(crate) clock: &'a StartClock,
    /// The start fails unless the server answers a request.
    pub(crate) is_trial: bool,
    /// Ports of the sandbox on which the node listens.
    pub(crate) node_ports: &'a [u16],
    /// What the server has not done yet, for the error if its time is over.
    pub(crate) missing: Mutex<String>,
    /// Its last response to `ready` had a status from 400 to 500, so more time is unlikely to help.
    pub(crate) has_failing_page: AtomicBool,
}

impl ReadinessCheck<'_> {
    /// Fails if more waiting is pointless.
    pub(crate) async fn wait(&self) -> Result<(), String> {
        let spec = &self.template.spec;
        let ports = self.template.ports();
        let has_responded = match ports.zip(self.program.pid()) {
            Some((ports, pid)) if ports.known.get().is_none() => self.choose_port(ports, pid).await,
            Some(_) | None => {
                let known = ports.and_then(|ports| ports.known.get());
                let port = known.copied().unwrap_or(self.server.number());
                self.server.set_number(port);
                let name = if known.is_some() { "port" } else { "$PORT" };
                *self.missing.lock() = format!("it did not listen on {name} ({port}) at 127.0.0.1 or ::1");
                self.wait_until_open(port).await;
                false
            }
        };

        let variable = |name: &str| spec.environment.get(name).map(String::as_str);
        if let Some(upstream) = ports.map_or_else(|| watchdog_upstream(variable), |ports| ports.upstream) {
            *self.missing.lock() = format!("the server behind its watchdog did not listen on port {upstream}");
            self.wait_until_open(upstream).await;
        }
        match &spec.process.ready {
            Some(path) => self.wait_for_success(path).await?,
            None if self.is_trial && !has_responded => self.wait_for_response().await,
            None => {}
        }
        Ok(())
    }

    /// Returns whether the port was chosen because of a response.
    async fn choose_port(&self, ports: &ServerPorts, pid: Pid) -> bool {
        let expected = ports.expected;
        *self.missing.lock() = format!("it did not listen on $PORT ({expected}) or another port at 127.0.0.1 or ::1");
        if self.template.spec.is_image() {
            self.server.set_number(self.search_port(ports, pid).await);
            return true;
        }

        // The `$PORT` of a package is the node's own choice, so no other protocol has it.
        let search = async {
            sleep(SEARCH_DELAY).await;
            self.search_port(ports, pid).await
        };
        tokio::select! {
            () = self.wait_until_open(expected) => false,
            port = search => {
                self.server.set_number(port);
                true
            }
        }
    }

    async fn search_port(&self, ports: &ServerPorts, pid: Pid) -> u16 {
        // Four fifths, so that another port is taken before the start fails.
        let late_after = self.template.start_timeout() / 5 * 4;
        let spec = &self.template.spec;
        let port_timeout = if spec.process.start_timeout.is_some() {
            late_after
        } else if spec.is_image() || spec.process.container {
            self.template.config.init_timeout_or_default() / 5 * 4
        } else {
            self.template.config.init_timeout_or_default()
        };

        let mut probes = PortProbes::default();
        let mut first_response = None;
        let mut delay = CONNECT_BACKOFF.initial;
        loop {
            let mut open = tokio::task::spawn_blocking(move || open_ports(pid)).await.unwrap_or_default();
            open.retain(|port| !self.node_ports.contains(port) && Some(*port) != ports.upstream);
            let states = probes.update(&open, self);
            let now = self.clock.cost().own_time();

            if let Some((port, wait)) = ports.choose(&states, port_timeout) {
                if now >= late_after || now >= *first_response.get_or_insert(now) + wait {
                    return port;
                }
            } else if let Some(port) = ports.likeliest(open.into_iter()) {
                // A version that was deployed without the requirement keeps running.
                if now >= late_after && !self.is_trial {
                    return port;
                }
                *self.missing.lock() = match &spec.process.ready {
                    Some(path) => format!("it listens on port {port}, but GET {path} (`ready`) did not succeed there"),
                    None => describe_missing_response(port),
                };
            }
            // Longer than between connections, because the kernel walks the table of all sockets.
            sleep((delay * 2).max(now / 50).min(PROBE_BACKOFF.max)).await;
            delay = CONNECT_BACKOFF.next_delay(delay);
        }
    }

    async fn wait_for_response(&self) {
        let port = self.server.number();
        *self.missing.lock() = describe_missing_response(port);
        while self.probe(port).await.is_none() {
            sleep(REPROBE_DELAY).await;
        }
    }

    fn probe(&self, port: u16) -> impl Future<Output = Option<StatusCode>> + use<> {
        let ready_path = self.template.spec.process.ready.clone();
        probe_http(Arc::clone(self.program), port, ready_path, Arc::clone(&self.template.options_tolerance))
    }

    async fn wait_until_open(&self, port: u16) {
        let mut delay = CONNECT_BACKOFF.initial;
        while self.program.connect(port).await.is_err() {
            sleep(delay).await;
            delay = CONNECT_BACKOFF.next_delay(delay);
        }
    }

    /// As in Kubernetes, a status below 400 is a success.
    async fn wait_for_success(&self, path: &str) -> Result<(), String> {
        *self.missing.lock() = format!("it did not respond to GET {path} (`ready`)");
        let may_give_up = self.is_trial && self.template.spec.process.start_timeout.is_none();
        let mut failing_since = None;
        let mut delay = PROBE_BACKOFF.initial;
        while let Ok(request) = Request::get(path).header(HOST, "localhost").body(Body::empty()) {
            match self.server.send(request).await.map(|response| response.status()) {
                Ok(status) if status < StatusCode::BAD_REQUEST => break,
                Ok(status) => {
                    // Frameworks answer with 400 if they do not know the host.
                    let host = if status == StatusCode::BAD_REQUEST { " for the host localhost" } else { "" };
                    *self.missing.lock() = format!("GET {path} (`ready`) got {status}{host}, and did not succeed");
                    let is_failing = status <= StatusCode::INTERNAL_SERVER_ERROR;
                    self.has_failing_page.store(is_failing, Ordering::Relaxed);
                    // Application servers answer with 404 until they have loaded the application.
                    let is_final = is_failing && status != StatusCode::NOT_FOUND;
                    failing_since = is_final.then(|| failing_since.unwrap_or_else(Instant::now));
                }
                Err(_) => failing_since = None,
            }
            if may_give_up && failing_since.is_some_and(|since| since.elapsed() >= MAX_FAILING_TIME) {
                let missing = self.missing.lock().clone();
                return Err(format!("{missing} within {MAX_FAILING_TIME:?}; {FAILING_PAGE_HINT}. {LONGER_WAIT_HINT}"));
            }
            sleep(delay).await;
            delay = PROBE_BACKOFF.next_delay(delay);
        }
        Ok(())
    }
}

fn describe_missing_response(port: u16) -> String {
    format!("it listens on port {port}, but did not answer HTTP there (OPTIONS *, then GET /; `ready` names a path)")
}

/// The probes of all ports that a program has opened. Dropping it cancels them.
#[derive(Default)]
struct PortProbes {
    running: JoinSet<(u16, Option<StatusCode>)>,
    states: BTreeMap<u16, PortState>,
}

impl PortProbes {
    /// Collects results, probes new ports, and returns the states of the open ones.
    fn update(&mut self, open: &[u16], check: &ReadinessCheck<'_>) -> Vec<(u16, PortState)> {
        while let Some(Ok((port, status))) = self.running.try_join_next() {
            // Only the expected port is taken before its readiness path succeeds.
            let needs_success = check.template.spec.process.ready.is_some() && port != check.server.number();
            let state = match status {
                None => PortState::NotHttp,
                Some(status) if needs_success && status >= StatusCode::BAD_REQUEST => PortState::Silent,
                Some(_) => PortState::Http,
            };
            self.states.insert(port, state);
            if state != PortState::Http {
                self.start(port, REPROBE_DELAY, check);
            }
        }
        for port in open {
            if !self.states.contains_key(port) && self.states.len() < MAX_PORTS {
                self.states.insert(*port, PortState::Silent);
                self.start(*port, Duration::ZERO, check);
            }
        }
        self.states.iter().filter(|(port, _)| open.contains(port)).map(|(port, state)| (*port, *state)).collect()
    }

    fn start(&mut self, port: u16, delay: Duration, check: &ReadinessCheck<'_>) {
        let probe = check.probe(port);
        self.running.spawn(async move {
            sleep(delay).await;
            (port, probe.await)
        });
    }
}
