//! The hosts of `egress` inside a sandbox: each name stands for a loopback address, on which the node accepts the
//! program's connections. Pure.

use std::{
    fmt,
    net::{Ipv4Addr, SocketAddrV4},
};

use onrush_types::EgressRule;

/// Lower ports need a capability.
const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;

/// The address of all names that only a pattern allows.
pub const PATTERN_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 100, 255, 1);

/// Marks the argument of the init process that asks for a UDP socket.
pub(crate) const UDP_PREFIX: &str = "udp:";

/// Where the node relays the connections that it accepts on an address of a sandbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EgressDestination {
    /// To the host that each request to the HTTP proxy names.
    HttpProxy,
    /// To port 80 of the host in each request's header `Host`.
    HttpByName,
    /// To port 443 of the host that the TLS handshake names.
    TlsByName,
    /// Nowhere: the node answers DNS queries, over UDP.
    NameServer,
    /// Always to the same host.
    Host {
        /// A name or an IPv4 address.
        name: String,
        /// The port, which is the same inside the sandbox.
        port: u16,
    },
}

impl fmt::Display for EgressDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HttpProxy => f.write_str("the HTTP proxy"),
            Self::HttpByName => f.write_str("port 80 of hosts that match a pattern"),
            Self::TlsByName => f.write_str("port 443 of hosts that match a pattern"),
            Self::NameServer => f.write_str("DNS"),
            Self::Host { name, port } => write!(f, "{name}:{port}"),
        }
    }
}

/// An address on which the node accepts connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EgressAddress {
    pub(crate) address: SocketAddrV4,
    pub(crate) destination: EgressDestination,
}

impl EgressAddress {
    /// How the init process is told to listen on it.
    pub(crate) fn to_argument(&self) -> String {
        let prefix = if self.destination == EgressDestination::NameServer { UDP_PREFIX } else { "" };
        format!("{prefix}{}", self.address)
    }
}

/// All addresses of a sandbox that stand for other hosts.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct EgressAddresses {
    names: Vec<(String, Ipv4Addr)>,
    pub(crate) all: Vec<EgressAddress>,
}

impl EgressAddresses {
    /// Chooses an address for each host in the function's `egress`. Patterns share one, for the usual
    /// ports of the web; other ports need the HTTP proxy.
    ///
    /// # Errors
    /// An entry that is of no use to an isolated program.
    pub(crate) fn new(egress: &[String]) -> Result<Self, String> {
        let mut addresses = Self::default();
        if !egress.is_empty() {
            // Any free port.
            let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0);
            addresses.all.push(EgressAddress { address, destination: EgressDestination::HttpProxy });
        }
        for entry in egress {
            // Invalid entries were refused when the version was deployed.
            let Ok(rule) = entry.parse::<EgressRule>() else { continue };
            if let Some((host, ports)) = rule.exact_host()
                && let Some(address) = addresses.choose(host)
            {
                ports.iter().for_each(|port| addresses.add(SocketAddrV4::new(address, *port), host));
            } else if !rule.is_http() {
                return Err(format!(
                    "egress: {entry:?}: an isolated program reaches only HTTP servers by a pattern or an address; \
                     write the name of the host, and its port if it is not the usual one"
                ));
            } else if rule.has_pattern() {
                addresses.add_pattern_listeners();
            }
        }
        Ok(addresses)
    }

    /// The loopback address that stands for a host. None for other addresses, because programs do not look them up.
    fn choose(&mut self, host: &str) -> Option<Ipv4Addr> {
        if host == "localhost" {
            return Some(Ipv4Addr::LOCALHOST);
        }
        if let Ok(address) = host.parse::<Ipv4Addr>() {
            return address.is_loopback().then_some(address);
        }
        if host.starts_with('[') {
            return None;
        }
        if let Some((_, address)) = self.names.iter().find(|(name, _)| name == host) {
            return Some(*address);
        }
        let [high, low] = u16::try_from(self.names.len() + 1).ok()?.to_be_bytes();
        let address = Ipv4Addr::new(127, 100, high, low);
        self.names.push((host.to_owned(), address));
        Some(address)
    }

    fn add(&mut self, address: SocketAddrV4, host: &str) {
        let destination = EgressDestination::Host { name: host.to_owned(), port: address.port() };
        self.add_listener(address, destination);
    }

    fn add_pattern_listeners(&mut self) {
        self.add_listener(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 53), EgressDestination::NameServer);
        self.add_listener(SocketAddrV4::new(PATTERN_ADDRESS, 80), EgressDestination::HttpByName);
        self.add_listener(SocketAddrV4::new(PATTERN_ADDRESS, 443), EgressDestination::TlsByName);
    }

    /// A server cannot listen on all addresses if the node listens on its port at one of them. Port 80 is left free
    /// even if the image does not declare it; plain HTTP then needs the proxy.
    pub(crate) fn leave_ports_to_image(&mut self, ports: &[u16]) {
        self.all.retain(|egress| egress.address.port() != 80 && !ports.contains(&egress.address.port()));
    }

    /// The same for the `port` of a server without an image.
    pub(crate) fn leave_port_to_package(&mut self, port: u16) {
        self.all.retain(|egress| egress.address.port() != port);
    }

    fn add_listener(&mut self, address: SocketAddrV4, destination: EgressDestination) {
        let added = EgressAddress { address, destination };
        if !self.all.contains(&added) {
            self.all.push(added);
        }
    }

    /// The lines of `/etc/hosts`.
    pub(crate) fn hosts_file(&self) -> String {
        self.names.iter().map(|(name, address)| format!("{address} {name}\n")).collect()
    }

    /// Whether the sandbox needs the capability to listen on low ports.
    pub(crate) fn has_low_port(&self) -> bool {
        self.all.iter().any(|egress| (1..FIRST_UNPRIVILEGED_PORT).contains(&egress.address.port()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(egress: &[&str]) -> Result<EgressAddresses, String> {
        EgressAddresses::new(&egress.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn each_name_has_an_address_and_each_of_its_ports_a_listener() {
        let egress = ["https://a.example", "smtp://b.example", "tcp://a.example:9", "https://a.example"];
        let addresses = addresses(&egress).unwrap();
        assert_eq!(addresses.hosts_file(), "127.100.0.1 a.example\n127.100.0.2 b.example\n");
        let listeners: Vec<_> =
            addresses.all.iter().map(|egress| format!("{} {}", egress.address, egress.destination)).collect();
        assert_eq!(
            listeners,
            [
                "127.0.0.1:0 the HTTP proxy",
                "127.100.0.1:443 a.example:443",
                "127.100.0.2:25 b.example:25",
                "127.100.0.2:587 b.example:587",
                "127.100.0.1:9 a.example:9",
            ]
        );
        assert!(addresses.has_low_port());
    }

    #[test]
    fn services_of_the_node_keep_their_loopback_address() {
        let addresses = addresses(&["postgres://localhost", "tcp://127.0.0.2:6000"]).unwrap();
        let listeners: Vec<_> = addresses.all[1..].iter().map(|egress| egress.address.to_string()).collect();
        assert_eq!(listeners, ["127.0.0.1:5432", "127.0.0.2:6000"]);
        assert!(addresses.hosts_file().is_empty() && !addresses.has_low_port());
    }

    #[test]
    fn patterns_and_addresses_are_for_the_web_only() {
        let http = addresses(&["https://*.example", "http://a.example:*", "http://10.0.0.7", "http://[fd00::7]"]);
        let ports: Vec<_> = http.unwrap().all.iter().map(|egress| egress.address.port()).collect();
        assert_eq!(ports, [0, 53, 80, 443]);
        for entry in ["tcp://*:9", "postgres://*.example", "tcp://a.example:*", "postgres://10.0.0.7", "nats://[::1]"] {
            let why = addresses(&[entry]).unwrap_err();
            assert!(why.starts_with("egress: ") && why.contains(entry), "{why}");
        }
        assert_eq!(addresses(&[]).unwrap(), EgressAddresses::default(), "without egress there is no proxy");
    }
}
