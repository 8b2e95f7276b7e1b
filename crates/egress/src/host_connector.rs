//! Connects functions to hosts. A name is resolved once, and the connection uses an address that was checked, so that a
//! second DNS answer cannot lead to a forbidden one.

use std::{
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket},
    sync::Arc,
};

use onrush_system::OpenFiles;
use tokio::{
    net::{TcpSocket, TcpStream},
    sync::Semaphore,
    task::spawn_blocking,
};
use tracing::debug;

use crate::AddressRules;

/// Addresses of one host that are tried.
const MAX_ADDRESSES: usize = 4;

/// Concurrent DNS lookups of one connector. Each blocks a thread until the system's resolver answers, and loading code
/// and reading the Raft log need such threads too.
const MAX_LOOKUPS: usize = 64;

/// Connects functions to the hosts that they may reach. Clones share the limit of concurrent lookups.
#[derive(Clone)]
pub struct HostConnector {
    rules: Arc<AddressRules>,
    resolver: DnsResolver,
}

/// Why a function is not connected to a host.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The name could not be resolved.
    #[error("its host was not found: {0}")]
    NotFound(io::Error),
    /// The name has no address.
    #[error("its host has no address")]
    NoAddress,
    /// Functions may not reach the host's last address.
    #[error("{address} is {reason}")]
    Forbidden {
        /// The address.
        address: IpAddr,
        /// What the address is.
        reason: &'static str,
    },
    /// The host's last address did not accept the connection, or the node has no open file to spare.
    #[error("{address}: {error}")]
    Refused {
        /// The address and the port.
        address: SocketAddr,
        /// The error of the operating system.
        error: io::Error,
    },
}

impl HostConnector {
    /// A connector with these rules.
    pub fn new(rules: AddressRules) -> Self {
        Self { rules: Arc::new(rules), resolver: DnsResolver::default() }
    }

    /// Connects to the first address of a host that functions may reach and that accepts the connection. `host` is a
    /// name or an address, which has no brackets.
    ///
    /// # Errors
    /// [`ConnectError`], for the last address.
    pub async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, ConnectError> {
        connect_to_any(self.resolver.resolve(host, port).await, &self.rules).await
    }

    /// Checks a host without connecting to it. A name that cannot be resolved is accepted: it may resolve later.
    ///
    /// # Errors
    /// [`ConnectError::Forbidden`] if functions may reach none of its addresses.
    pub async fn check(&self, host: &str, port: u16) -> Result<(), ConnectError> {
        let addresses = self.resolver.resolve(host, port).await.unwrap_or_default();
        let mut outcome = Ok(());
        for address in addresses.into_iter().take(MAX_ADDRESSES).map(|address| address.ip()) {
            match forbidden_or_own(address, &self.rules) {
                None => return Ok(()),
                Some(reason) => outcome = Err(ConnectError::Forbidden { address, reason }),
            }
        }
        outcome
    }
}

/// The system's resolver, with a limit of concurrent lookups.
#[derive(Clone)]
struct DnsResolver(Arc<Semaphore>);

impl Default for DnsResolver {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_LOOKUPS)))
    }
}

impl DnsResolver {
    async fn resolve(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        // An address needs no lookup, and so no thread.
        if let Ok(ip) = host.parse::<IpAddr>() {
            return Ok(vec![SocketAddr::new(ip, port)]);
        }
        let host = host.to_owned();
        self.run_lookup(move || (host.as_str(), port).to_socket_addrs().map(Iterator::collect)).await?
    }

    async fn run_lookup<T: Send + 'static>(&self, lookup: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let permit = Arc::clone(&self.0).acquire_owned().await.map_err(io::Error::other)?;
        let result = spawn_blocking(move || {
            // Held until the lookup ends, even if its caller has given up: the thread cannot be stopped.
            let _permit = permit;
            lookup()
        });
        result.await.map_err(io::Error::other)
    }
}

async fn connect_to_any(
    resolved: io::Result<Vec<SocketAddr>>,
    rules: &AddressRules,
) -> Result<TcpStream, ConnectError> {
    let mut last_error = ConnectError::NoAddress;
    for address in resolved.map_err(ConnectError::NotFound)?.into_iter().take(MAX_ADDRESSES) {
        if let Some(reason) = forbidden_or_own(address.ip(), rules) {
            last_error = ConnectError::Forbidden { address: address.ip(), reason };
            continue;
        }
        match connect_within_budget(address).await {
            Ok(stream) => {
                // A request is written in a few pieces; without this each would wait for the previous one's ACK.
                stream.set_nodelay(true).unwrap_or_else(|error| debug!(%error, "cannot set TCP_NODELAY"));
                return Ok(stream);
            }
            Err(error) => last_error = ConnectError::Refused { address, error },
        }
    }
    Err(last_error)
}

async fn connect_within_budget(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if !OpenFiles::below(&socket).allows_egress() {
        return Err(io::Error::other(
            "this node has used three quarters of its open files; an operator can raise the limit (LimitNOFILE=)",
        ));
    }
    socket.connect(address).await
}

fn forbidden_or_own(ip: IpAddr, rules: &AddressRules) -> Option<&'static str> {
    let is_allowed = rules.allow_networks.iter().any(|network| network.contains(ip.to_canonical()));
    // Services that listen only on this machine trust all connections from it, also those to its public address.
    rules.forbidden_reason(ip).or_else(|| (!is_allowed && is_own_address(ip)).then_some("this machine itself"))
}

/// Only addresses of this machine can be bound.
fn is_own_address(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_lookup_holds_its_permit_until_the_resolver_answers() {
        let resolver = DnsResolver::default();
        let (answer, silent) = mpsc::channel::<()>();
        let lookup = timeout(Duration::ZERO, resolver.run_lookup(move || silent.recv())).await;
        assert!(lookup.is_err(), "the caller has given up");
        assert_eq!(resolver.0.available_permits(), MAX_LOOKUPS - 1);
        drop(answer);
        let all = resolver.0.acquire_many(u32::try_from(MAX_LOOKUPS).unwrap());
        assert!(timeout(Duration::from_secs(20), all).await.is_ok(), "the permit is released with the answer");
    }

    #[tokio::test]
    async fn a_forbidden_address_is_skipped_without_a_connection() {
        let allowed = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let forbidden = std::net::TcpListener::bind("127.0.0.2:0").unwrap();
        forbidden.set_nonblocking(true).unwrap();
        let resolved = || Ok(vec![forbidden.local_addr().unwrap(), allowed.local_addr().unwrap()]);
        let rules = AddressRules { allow_networks: vec!["127.0.0.1".parse().unwrap()], ..AddressRules::default() };
        let stream = connect_to_any(resolved(), &rules).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), allowed.local_addr().unwrap());
        let error = connect_to_any(resolved(), &AddressRules::default()).await.unwrap_err();
        assert_eq!(error.to_string(), "127.0.0.1 is this machine itself");
        assert_eq!(forbidden.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock, "no connection arrived");
    }

    #[tokio::test]
    async fn a_host_is_checked_without_a_connection() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        let error = HostConnector::new(AddressRules::default()).check("127.0.0.1", port).await.unwrap_err();
        assert_eq!(error.to_string(), "127.0.0.1 is this machine itself");
        let rules = AddressRules { allow_networks: vec!["127.0.0.1".parse().unwrap()], ..AddressRules::default() };
        assert!(HostConnector::new(rules).check("127.0.0.1", port).await.is_ok());
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock, "no connection arrived");
    }

    #[test]
    fn the_machines_own_addresses_are_recognized() {
        assert!(is_own_address("127.0.0.1".parse().unwrap()));
        assert!(!is_own_address("192.0.2.1".parse().unwrap()));
    }
}
