//! Connections of isolated programs to other hosts.
//!
//! A program connects to an address of its sandbox, where the node accepts the connection. The node then connects to
//! the real host, under the same rules as for WebAssembly functions, and copies the bytes both ways. So TLS is between
//! the program and the host, and any protocol works.
mod http_proxy; // for hosts without an address in the sandbox
mod name_server; // DNS for the names of patterns
mod relay; // copies bytes
mod server_name; // the host that a TLS handshake names

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    os::fd::OwnedFd,
    sync::Arc,
    time::Duration,
};

use onrush_egress::{ConnectError, HostConnector};
use onrush_runtime::GuestLog;
use onrush_sandbox::{EgressDestination, EgressListener};
use onrush_types::{EgressRule, FunctionSpec, LogStream};
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream, UdpSocket},
    sync::Semaphore,
    time::timeout,
};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::relay::relay;
use crate::{Config, process_command::EndpointVariable};

/// The pause after a failed accept. Without free file descriptors, only time helps, and connections that close.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The variables by which HTTP clients find their proxy. Some read only one spelling.
const PROXY_VARIABLES: [&str; 4] = ["HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy"];

/// The variables with the hosts that need no proxy.
const NO_PROXY_VARIABLES: [&str; 2] = ["NO_PROXY", "no_proxy"];

/// The connections of a version's programs to other hosts.
pub(crate) struct ProgramEgress {
    rules: Vec<EgressRule>,
    connector: HostConnector,
    config: Arc<Config>,
    permits: Arc<Semaphore>,
    log: Arc<dyn GuestLog>,
}

/// The listeners of one process.
pub(crate) struct ServedEgress {
    /// Tell the program where the HTTP proxy is.
    pub(crate) variables: Vec<EndpointVariable>,
    /// The ports of 127.0.0.1 on which the node listens.
    pub(crate) ports: Vec<u16>,
    /// Closes the listeners and their connections when it is dropped.
    pub(crate) stop_guard: DropGuard,
}

/// Why a program is not connected to a host.
struct ConnectFailure {
    /// The function may not connect to it.
    is_refusal: bool,
    reason: String,
}

impl ProgramEgress {
    pub(crate) fn new(
        spec: &FunctionSpec,
        connector: HostConnector,
        config: Arc<Config>,
        log: Arc<dyn GuestLog>,
    ) -> Arc<Self> {
        // Invalid rules were refused when the version was deployed.
        let rules = spec.egress.iter().filter_map(|entry| entry.parse().ok()).collect();
        let permits = Arc::new(Semaphore::new(config.egress_connections.min(Semaphore::MAX_PERMITS)));
        Arc::new(Self { rules, connector, config, permits, log })
    }

    /// Accepts the connections of one process. `environment` is that of the function.
    pub(crate) fn serve(
        self: &Arc<Self>,
        listeners: Vec<EgressListener>,
        environment: &BTreeMap<String, String>,
    ) -> ServedEgress {
        let stop = CancellationToken::new();
        let mut variables = Vec::new();
        let mut ports = Vec::new();
        for EgressListener { destination, socket } in listeners {
            let started = socket.ok_or(io::ErrorKind::PermissionDenied.into());
            match started.and_then(|socket| self.start_listener(socket, destination.clone(), &stop)) {
                Ok(address) if destination == EgressDestination::HttpProxy => {
                    variables = proxy_variables(address, environment, self.proxies_loopback());
                    ports.push(address.port());
                }
                Ok(address) => ports.extend((address.ip() == Ipv4Addr::LOCALHOST).then_some(address.port())),
                Err(_) => self.log_event(&format!(
                    "{destination} can be reached only through $HTTP_PROXY: this host does not let its sandboxes \
                     listen on ports below 1024"
                )),
            }
        }
        ServedEgress { variables, ports, stop_guard: stop.drop_guard() }
    }

    fn start_listener(
        self: &Arc<Self>,
        socket: OwnedFd,
        destination: EgressDestination,
        stop: &CancellationToken,
    ) -> io::Result<SocketAddr> {
        rustix::io::ioctl_fionbio(&socket, true)?;
        if destination == EgressDestination::NameServer {
            let socket = UdpSocket::from_std(socket.into())?;
            let address = socket.local_addr()?;
            tokio::spawn(stop.clone().run_until_cancelled_owned(name_server::serve(socket, Arc::clone(self))));
            return Ok(address);
        }
        let listener = TcpListener::from_std(socket.into())?;
        let address = listener.local_addr()?;
        tokio::spawn(accept_connections(Arc::clone(self), listener, destination, stop.clone()));
        Ok(address)
    }

    /// Whether 127.0.0.1 means the node's machine to clients that use the proxy: `egress` allows all hosts, and the
    /// operator allows that address. `localhost` remains the sandbox.
    pub(crate) fn proxies_loopback(&self) -> bool {
        self.config.egress_addresses.allows(Ipv4Addr::LOCALHOST.into())
            && self.rules.iter().any(|rule| rule.has_pattern() && rule.allows_connection("127.0.0.1", 1))
    }

    fn allows_web_host(&self, name: &str) -> bool {
        self.rules.iter().any(|rule| rule.allows_connection(name, 443) || rule.allows_connection(name, 80))
    }

    fn log_event(&self, text: &str) {
        self.log.line(None, LogStream::Platform, text);
    }

    async fn serve_connection(self: Arc<Self>, mut program: TcpStream, destination: &EgressDestination) {
        match destination {
            EgressDestination::HttpProxy | EgressDestination::HttpByName => http_proxy::serve(program, self).await,
            EgressDestination::TlsByName => {
                if let Some((name, received)) = server_name::read_server_name(&mut program).await
                    && let Ok(mut host) = self.connect(&name, 443).await
                    && host.write_all(&received).await.is_ok()
                {
                    relay(program, host, self.config.egress_idle_timeout).await;
                }
            }
            EgressDestination::NameServer => {}
            EgressDestination::Host { name, port } => {
                // Without a host, the program sees that its connection is closed.
                if let Ok(host) = self.connect(name, *port).await {
                    relay(program, host, self.config.egress_idle_timeout).await;
                }
            }
        }
    }

    /// Connects to a host. An IPv6 address is in brackets. If that fails, the function's log says why.
    async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, ConnectFailure> {
        let connected = self.try_connect(host, port).await;
        connected.inspect_err(|failure| {
            self.log_event(&format!("cannot connect to {host}:{port}: {}", failure.reason));
        })
    }

    async fn try_connect(&self, host: &str, port: u16) -> Result<TcpStream, ConnectFailure> {
        if !self.rules.iter().any(|rule| rule.allows_connection(host, port)) {
            let reason = "the function's 'egress' does not list it".to_owned();
            return Err(ConnectFailure { is_refusal: true, reason });
        }
        let address = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let limit = self.config.egress_connect_timeout;
        let failure = match timeout(limit, self.connector.connect(address, port)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error @ ConnectError::Forbidden { .. })) => ConnectFailure {
                is_refusal: true,
                reason: format!(
                    "'egress' lists it, but {error}. An operator can allow networks ([tune.wasm.egress] \
                     allow-networks)"
                ),
            },
            Ok(Err(error)) => ConnectFailure { is_refusal: false, reason: error.to_string() },
            Err(_) => ConnectFailure { is_refusal: false, reason: format!("no connection within {limit:?}") },
        };
        Err(failure)
    }
}

/// Serves one listener until `stop`, which also ends its connections.
async fn accept_connections(
    egress: Arc<ProgramEgress>,
    listener: TcpListener,
    destination: EgressDestination,
    stop: CancellationToken,
) {
    let destination = Arc::new(destination);
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        let Ok((connection, _)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let Ok(permit) = Arc::clone(&egress.permits).try_acquire_owned() else {
            let limit = egress.config.egress_connections;
            egress.log_event(&format!(
                "cannot connect to {destination}: the function already has {limit} connections to other hosts on this \
                 node ([tune.process] egress-connections)"
            ));
            continue;
        };
        // Otherwise small parts of a reply wait for each other. Fails if the program has closed the connection.
        connection.set_nodelay(true).ok();
        let egress = Arc::clone(&egress);
        let destination = Arc::clone(&destination);
        let connection = async move {
            egress.serve_connection(connection, &destination).await;
            drop(permit);
        };
        tokio::spawn(stop.clone().run_until_cancelled_owned(connection));
    }
}

/// The variables for a proxy at this address. None if the function sets its own.
fn proxy_variables(
    proxy: SocketAddr,
    environment: &BTreeMap<String, String>,
    proxies_loopback: bool,
) -> Vec<EndpointVariable> {
    if PROXY_VARIABLES.iter().chain(&NO_PROXY_VARIABLES).any(|name| environment.contains_key(*name)) {
        return Vec::new();
    }
    let proxied = PROXY_VARIABLES.map(|name| EndpointVariable { name, value: format!("http://{proxy}") });
    // The Runtime API, the function's stores, and the services on loopback that `egress` lists.
    let own = if proxies_loopback { "localhost" } else { "localhost,127.0.0.1,::1" };
    let direct = NO_PROXY_VARIABLES.map(|name| EndpointVariable { name, value: own.to_owned() });
    proxied.into_iter().chain(direct).collect()
}

/// The proxy that these variables name.
pub(crate) fn find_proxy(variables: &[EndpointVariable]) -> Option<SocketAddr> {
    let variable = variables.iter().find(|variable| PROXY_VARIABLES.contains(&variable.name))?;
    variable.value.strip_prefix("http://")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_can_set_its_own_proxy() {
        let proxy = "127.0.0.1:4000".parse().unwrap();
        let variables = proxy_variables(proxy, &BTreeMap::new(), false);
        let value =
            |name: &str| variables.iter().find(|variable| variable.name == name).map(|variable| &*variable.value);
        assert_eq!(value("https_proxy"), Some("http://127.0.0.1:4000"));
        assert_eq!(value("NO_PROXY"), Some("localhost,127.0.0.1,::1"));
        assert_eq!(find_proxy(&variables), Some(proxy));
        let own = BTreeMap::from([("http_proxy".to_owned(), "http://proxy.example:3128".to_owned())]);
        assert!(proxy_variables(proxy, &own, false).is_empty());
    }
}
