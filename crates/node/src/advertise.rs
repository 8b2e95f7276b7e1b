//! Finds the addresses under which other nodes and clients reach this node.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use onrush_seams::Network;
use onrush_types::NodeAddresses;
use tokio::time::timeout;

use crate::ListenAddresses;

/// How long names may take to resolve. The resolver asks a second name server after five seconds.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);

/// The addresses that this node announces.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AdvertisedAddresses {
    pub(crate) addresses: NodeAddresses,
    /// The peer address for the catalog. It contains the host name from `--advertise` if there is one, so that it
    /// stays valid when the name's address changes.
    pub(crate) registered_peer: String,
    /// Why other nodes may not reach these addresses.
    pub(crate) problem: Option<String>,
}

/// Derives the announced addresses from `--advertise` or, without it, from the routes to other nodes.
pub(crate) struct AddressFinder {
    pub(crate) bound: ListenAddresses,
    pub(crate) advertise: Option<String>,
    /// From `--advertise-gateway`.
    pub(crate) gateway: Option<SocketAddr>,
    pub(crate) seeds: Vec<String>,
    pub(crate) network: Arc<dyn Network>,
    /// Finds the address from which this machine reaches another one.
    pub(crate) route: fn(SocketAddr) -> io::Result<IpAddr>,
}

/// Addresses of this machine, the best one first. With none, only loopback is left.
struct HostAddresses {
    ips: Vec<IpAddr>,
    problem: Option<String>,
}

impl From<Vec<IpAddr>> for HostAddresses {
    fn from(ips: Vec<IpAddr>) -> Self {
        Self { ips, problem: None }
    }
}

/// How this machine reaches the seeds and other members.
#[derive(Default)]
struct Routes {
    /// The source addresses of the routes to other machines.
    sources: Vec<IpAddr>,
    /// Set if a seed is given as an address of the loopback interface: all nodes are on this machine.
    loopback: Option<IpAddr>,
    /// A seed has this machine's own name, which Debian resolves to 127.0.1.1.
    has_own_name: bool,
    /// A seed has an address of a family on which this node does not listen.
    has_other_family: bool,
}

impl AddressFinder {
    /// `members` are the addresses of nodes beside the seeds. The address `current` is kept while it is valid, so that
    /// a machine with several addresses does not change between them.
    pub(crate) async fn find(&self, members: &[String], current: Option<IpAddr>) -> AdvertisedAddresses {
        let HostAddresses { ips, problem } = self.find_host(members).await;
        let kept = current.filter(|ip| ips.contains(ip));
        let host = kept.or(ips.first().copied()).unwrap_or(Ipv4Addr::LOCALHOST.into());
        let reachable = |listener: SocketAddr| {
            let ip = match listener.ip() {
                ip if !ip.is_unspecified() => ip,
                ip if accepts(ip, host) => host,
                // The peer listener has another family than this one.
                ip => self.find_default_source(ip).unwrap_or(host),
            };
            SocketAddr::new(ip, listener.port())
        };
        let peer = SocketAddr::new(host, self.bound.peer.port());
        let registered_peer = match &self.advertise {
            Some(host) => join_host_port(host, peer.port()),
            None => peer.to_string(),
        };
        let gateway = self.gateway.unwrap_or_else(|| reachable(self.bound.gateway));
        let addresses = NodeAddresses { gateway, api: reachable(self.bound.api), peer };
        AdvertisedAddresses { addresses, registered_peer, problem }
    }

    async fn find_host(&self, members: &[String]) -> HostAddresses {
        let listener = self.bound.peer.ip();
        match &self.advertise {
            Some(host) => match parse_ip(host) {
                Some(ip) => vec![ip].into(),
                None => self.find_by_name(host, members).await,
            },
            None if listener.is_unspecified() => self.find_by_routes(members).await,
            None => vec![listener].into(),
        }
    }

    async fn find_by_name(&self, host: &str, members: &[String]) -> HostAddresses {
        let found = self.look_up(&format!("{host}:1")).await;
        let problem = match &found {
            Err(error) => format!("--advertise {host:?} does not resolve: {error}"),
            Ok(_) => self.family_problem(&format!("--advertise {host:?} has")),
        };
        let usable = found.unwrap_or_default().into_iter().map(|address| address.ip());
        let mut ips: Vec<_> = usable.filter(|ip| accepts(self.bound.peer.ip(), *ip)).collect();
        ips.sort_by_key(IpAddr::is_ipv6);
        let is_own_name = !ips.is_empty() && ips.iter().all(IpAddr::is_loopback) && host != "localhost";
        if !ips.is_empty() && !is_own_name {
            return ips.into();
        }
        // Debian resolves a machine's own name to 127.0.1.1, where other nodes would look for this node on their own
        // machines.
        let source = self.choose_source(&self.find_routes(members).await);
        let problem = match &source {
            Some(_) if is_own_name => None,
            None if is_own_name => Some(loopback_problem(host)),
            Some(_) | None => Some(problem),
        };
        HostAddresses { ips: source.unwrap_or_default(), problem }
    }

    async fn find_by_routes(&self, members: &[String]) -> HostAddresses {
        let routes = self.find_routes(members).await;
        let source = self.choose_source(&routes);
        let problem = if !routes.sources.is_empty() || routes.loopback.is_some() || self.seeds.is_empty() {
            None
        } else if routes.has_own_name {
            source.is_none().then(|| loopback_problem(&self.seeds.join(", ")))
        } else if routes.has_other_family {
            Some(self.family_problem("the seeds have"))
        } else {
            let seeds = self.seeds.join(", ");
            Some(format!("this machine has no route to a seed yet, or none of their names resolves: {seeds}"))
        };
        HostAddresses { ips: source.unwrap_or_default(), problem }
    }

    /// The addresses of this machine that fit these routes best. Without better ones, that of the default route.
    fn choose_source(&self, routes: &Routes) -> Option<Vec<IpAddr>> {
        let listener = self.bound.peer.ip();
        if !listener.is_unspecified() {
            return Some(vec![listener]);
        }
        if !routes.sources.is_empty() {
            return Some(routes.sources.clone());
        }
        let source = routes.loopback.or_else(|| self.find_default_source(listener))?;
        Some(vec![source])
    }

    /// Members are only considered if no seed is on another machine, as for the first node of a cluster.
    async fn find_routes(&self, members: &[String]) -> Routes {
        let mut routes = Routes::default();
        self.add_routes(&self.seeds, &mut routes).await;
        if routes.sources.is_empty() {
            self.add_routes(members, &mut routes).await;
        }
        routes
    }

    async fn add_routes(&self, targets: &[String], routes: &mut Routes) {
        let found = join_all(targets.iter().map(|target| self.look_up(target))).await;
        for (target, addresses) in targets.iter().zip(found) {
            for address in addresses.unwrap_or_default() {
                if !accepts(self.bound.peer.ip(), address.ip()) {
                    routes.has_other_family = true;
                    continue;
                }
                match (self.route)(address) {
                    Ok(ip) if ip.is_loopback() && is_loopback_intended(target) => routes.loopback = Some(ip),
                    Ok(ip) if ip.is_loopback() => routes.has_own_name = true,
                    Ok(ip) if !ip.is_unspecified() && !routes.sources.contains(&ip) => routes.sources.push(ip),
                    Ok(_) | Err(_) => {}
                }
            }
        }
    }

    async fn look_up(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        let found = timeout(LOOKUP_TIMEOUT, self.network.resolve(name)).await;
        found.unwrap_or_else(|_| Err(io::Error::new(io::ErrorKind::TimedOut, "the name server does not answer")))
    }

    /// The source address of the default route. Its targets are documentation addresses (RFC 5737, RFC 3849); no
    /// packet is sent to them.
    fn find_default_source(&self, listener: IpAddr) -> Option<IpAddr> {
        let targets: [SocketAddr; 2] = [([192, 0, 2, 1], 9).into(), ([0x2001, 0xdb8, 0, 0, 0, 0, 0, 1], 9).into()];
        let targets = targets.into_iter().filter(|target| accepts(listener, target.ip()));
        let mut sources = targets.filter_map(|target| (self.route)(target).ok());
        sources.find(|ip| !ip.is_loopback() && !ip.is_unspecified())
    }

    /// `subject` ends with "has" or "have".
    fn family_problem(&self, subject: &str) -> String {
        let SocketAddr::V4(peer) = self.bound.peer else {
            return format!("{subject} only IPv4 addresses, but this node listens on an IPv6 address");
        };
        let port = peer.port();
        format!("{subject} only IPv6 addresses, but this node listens on IPv4: start it with --peer [::]:{port}")
    }
}

fn loopback_problem(host: &str) -> String {
    format!("{host} resolves to loopback, and this machine has no other address yet: use --advertise")
}

/// Whether a listener accepts connections to this address. One on `[::]` also accepts IPv4.
fn accepts(listener: IpAddr, ip: IpAddr) -> bool {
    listener.is_ipv4() == ip.is_ipv4() || (listener.is_ipv6() && listener.is_unspecified())
}

/// Whether a seed on the loopback interface was meant: it is not a name that just resolves there.
fn is_loopback_intended(seed: &str) -> bool {
    let host = seed.rsplit_once(':').map_or(seed, |(host, _)| host);
    host == "localhost" || parse_ip(host).is_some()
}

/// The address from which this machine reaches another one. The kernel chooses a route; no packet is sent.
pub(crate) fn find_source_address(target: SocketAddr) -> io::Result<IpAddr> {
    let unspecified: SocketAddr = if target.is_ipv4() { ([0; 4], 0).into() } else { ([0; 16], 0).into() };
    let socket = UdpSocket::bind(unspecified)?;
    socket.connect(target)?;
    Ok(socket.local_addr()?.ip())
}

/// Parses an IP address, with or without brackets.
fn parse_ip(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

fn join_host_port(host: &str, port: u16) -> String {
    parse_ip(host).map_or_else(|| format!("{host}:{port}"), |ip| SocketAddr::new(ip, port).to_string())
}

#[cfg(test)]
pub(crate) mod tests;
