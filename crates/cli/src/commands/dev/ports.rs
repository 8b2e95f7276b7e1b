//! The ports of the nodes of `onrush dev`.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket},
};

use onrush_types::Code;

use crate::error::CliError;

/// The only port above 8080 that browsers refuse to open (Fetch standard, "port blocking").
const BLOCKED_BY_BROWSERS: u16 = 10_080;

/// The port of PostgreSQL without an offset, beside the ports of the first node.
pub(super) const POSTGRES_PORT: u16 = 7072;

/// The ports of one node, on loopback.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NodePorts {
    gateway: u16,
    api: u16,
    peer: u16,
}

impl NodePorts {
    /// The ports of a node, counted from 0: `8080 + node`, `7070 + 10 * node` and `7071 + 10 * node`.
    pub(super) const fn new(node: u16, offset: u16) -> Self {
        Self { gateway: 8080 + node + offset, api: 7070 + 10 * node + offset, peer: 7071 + 10 * node + offset }
    }

    pub(super) fn gateway(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.gateway).into()
    }

    pub(super) fn api(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.api).into()
    }

    pub(super) fn peer(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.peer).into()
    }

    pub(super) const fn is_blocked_by_browsers(&self) -> bool {
        self.gateway == BLOCKED_BY_BROWSERS
    }

    /// Checks that the ports are free. The error suggests another offset than `offset`.
    pub(super) fn check_free(&self, offset: u16) -> Result<(), CliError> {
        for address in [self.gateway(), self.api(), self.peer()] {
            TcpListener::bind(address).map_err(|error| explain_bind_error(address, &error, offset))?;
        }
        UdpSocket::bind(self.peer()).map_err(|error| explain_bind_error(self.peer(), &error, offset))?;
        Ok(())
    }
}

fn explain_bind_error(address: SocketAddr, error: &io::Error, offset: u16) -> CliError {
    if error.kind() != io::ErrorKind::AddrInUse {
        return CliError::internal(format!("cannot listen on {address}: {error}"));
    }
    let port = address.port();
    let other = if offset == 10_000 { 12_000 } else { 10_000 };
    let advice = format!("If another `onrush dev` is running, stop it, or use other ports: --port-offset {other}");
    CliError::new(Code::Conflict, format!("port {port} is in use. {advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_follow_the_documented_pattern_and_are_distinct() {
        assert_eq!(NodePorts::new(0, 0), NodePorts { gateway: 8080, api: 7070, peer: 7071 });
        assert_eq!(NodePorts::new(2, 0), NodePorts { gateway: 8082, api: 7090, peer: 7091 });
        let all: Vec<u16> = (0..64)
            .map(|node| NodePorts::new(node, 0))
            .flat_map(|ports| [ports.gateway, ports.api, ports.peer])
            .collect();
        let distinct: std::collections::BTreeSet<_> = all.iter().collect();
        assert_eq!(distinct.len(), all.len());
    }

    #[test]
    fn browsers_open_the_ports_without_an_offset_and_with_the_suggested_one() {
        assert!(NodePorts::new(0, 2_000).is_blocked_by_browsers());
        assert!([0, 10_000].into_iter().all(|offset| !NodePorts::new(0, offset).is_blocked_by_browsers()));
    }

    #[test]
    fn the_suggested_offset_avoids_the_default_ports() {
        let all =
            |offset| (0..64).map(move |node| NodePorts::new(node, offset)).flat_map(|it| [it.gateway, it.api, it.peer]);
        let defaults: std::collections::BTreeSet<_> = all(0).collect();
        assert!(all(10_000).all(|port| !defaults.contains(&port)));
    }

    #[test]
    fn the_error_names_the_port_that_is_in_use() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let ports = NodePorts { gateway: port, api: port, peer: port };
        for (offset, advice) in [(0, "--port-offset 10000"), (10_000, "--port-offset 12000")] {
            let Err(CliError::Failed { message, .. }) = ports.check_free(offset) else { panic!("the port is free") };
            assert!(message.contains(&port.to_string()) && message.ends_with(advice), "{message}");
        }
    }
}
