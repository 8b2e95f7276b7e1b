//! The port of a program that is an HTTP server, and requests to it.

use std::{
    fs, io,
    net::{Ipv4Addr, Ipv6Addr, UdpSocket},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU16, Ordering},
    },
};

use http::{
    HeaderName, HeaderValue, Request, Response, StatusCode, Uri,
    header::{CONTENT_LENGTH, HOST},
    uri::Scheme,
};
use onrush_invoke::Body;
use onrush_sandbox::ProgramHandle;
use onrush_seams::{Entropy as _, OsEntropy};
use tokio::net::TcpSocket;
use tokio_util::either::Either;

use crate::{
    hidden_paths::is_hidden,
    http_client::{HttpClient, ResponseBody, SendError, ServerKind},
};

/// The header with the call's id, for the server's own logs.
pub(crate) const INVOCATION_ID: HeaderName = HeaderName::from_static("x-onrush-invocation");

/// Below the ports that the system uses for outgoing connections by default.
const PORTS: Range<u16> = 20_000..32_000;

/// Lower ports belong to well-known services.
const FIRST_PORT: u16 = 10_000;

/// With fewer ports, nodes and programs would often choose the same one.
const MIN_PORTS: usize = 1_000;

/// A port that no other program gets.
pub(crate) struct ReservedPort {
    pub(crate) number: u16,
    /// A port is reserved by binding it for UDP, which leaves it free for TCP. So two programs that start at the same
    /// time never get the same port, even if they belong to different nodes of this host.
    _reservation: UdpSocket,
}

impl ReservedPort {
    /// Finds a free port.
    pub(crate) fn find() -> Result<Self, String> {
        let outgoing = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
        let ports = program_ports(&outgoing);
        let free = (0..1_000).find_map(|_| {
            let count = u64::from(ports.end - ports.start);
            let number = ports.start + u16::try_from(OsEntropy.next_u64() % count).unwrap_or_default();
            let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, number)).ok()?;
            is_free(number).then_some(Self { number, _reservation: reservation })
        });
        free.ok_or_else(|| format!("no free port between {} and {}", ports.start, ports.end))
    }
}

/// The ports that programs can get, given the first and the last one for outgoing connections. The system could use one
/// of those before the program listens, so others are preferred.
fn program_ports(outgoing: &str) -> Range<u16> {
    let mut bounds = outgoing.split_whitespace().filter_map(|port| port.parse::<u16>().ok());
    let (Some(first), Some(last)) = (bounds.next(), bounds.next()) else { return PORTS };
    if first >= PORTS.end || last < PORTS.start {
        return PORTS;
    }
    let below = FIRST_PORT..first;
    let above = last.saturating_add(1)..u16::MAX;
    let larger = if below.len() > above.len() { below } else { above };
    if larger.len() < MIN_PORTS { PORTS } else { larger }
}

/// Whether any server can listen on a port, over IPv4 and IPv6. Closed connections keep a port for a minute from
/// servers that do not set `SO_REUSEADDR`. A `TcpListener` sets it, and would not notice them.
fn is_free(port: u16) -> bool {
    let has_ipv4 = TcpSocket::new_v4().and_then(|socket| socket.bind((Ipv4Addr::UNSPECIFIED, port).into())).is_ok();
    // Other errors mean that the host has no IPv6.
    let ipv6 = TcpSocket::new_v6().and_then(|socket| socket.bind((Ipv6Addr::UNSPECIFIED, port).into()));
    has_ipv4 && !ipv6.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

/// A client for the server on a program's port.
pub(crate) struct HttpPort {
    number: AtomicU16,
    client: HttpClient,
    refuses_hidden_paths: AtomicBool,
    _reserved: Option<ReservedPort>,
}

impl HttpPort {
    /// The client for a program that was told to listen on `port`. A sandbox has its own network, and reserves none.
    pub(crate) fn new(
        port: u16,
        reserved: Option<ReservedPort>,
        program: Arc<ProgramHandle>,
        kind: ServerKind,
    ) -> Self {
        Self {
            number: AtomicU16::new(port),
            client: HttpClient::new(program, kind),
            refuses_hidden_paths: AtomicBool::new(false),
            _reserved: reserved,
        }
    }

    pub(crate) fn number(&self) -> u16 {
        self.number.load(Ordering::Relaxed)
    }

    /// Sets the port that the server has chosen, before the first request.
    pub(crate) fn set_number(&self, port: u16) {
        self.number.store(port, Ordering::Relaxed);
    }

    /// For a server that would send its hidden files, before the first call.
    pub(crate) fn refuse_hidden_paths(&self) {
        self.refuses_hidden_paths.store(true, Ordering::Relaxed);
    }

    /// Sends a request from a gateway. The server sees the host that the client named.
    pub(crate) fn send(
        &self,
        mut request: Request<Body>,
    ) -> impl Future<Output = Result<Response<ResponseBody>, SendError>> {
        if self.refuses_hidden_paths.load(Ordering::Relaxed) && is_hidden(request.uri().path()) {
            let mut response = Response::new(ResponseBody::default());
            *response.status_mut() = StatusCode::NOT_FOUND;
            return Either::Left(std::future::ready(Ok(response)));
        }
        let uri = std::mem::take(request.uri_mut());
        request.headers_mut().entry(HOST).or_insert_with(|| {
            let host = uri.authority().and_then(|host| HeaderValue::from_str(host.as_str()).ok());
            host.unwrap_or(HeaderValue::from_static("localhost"))
        });
        // Otherwise the engine would pass the missing body on in chunks.
        if self.client.kind == ServerKind::Engine
            && request.body().whole_len() == Some(0)
            && !request.method().is_safe()
        {
            request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        *request.uri_mut() = match self.client.kind {
            // For the scheme.
            ServerKind::Engine if uri.scheme() == Some(&Scheme::HTTPS) => uri,
            ServerKind::Engine | ServerKind::Unknown => {
                uri.into_parts().path_and_query.map(Uri::from).unwrap_or_default()
            }
        };
        Either::Right(self.client.send(self.number(), request))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeSet,
        io::Read as _,
        net::{TcpListener, TcpStream},
    };

    use super::*;

    #[test]
    fn each_program_gets_its_own_port() {
        let ports: Vec<_> = (0..100).map(|_| ReservedPort::find().unwrap()).collect();
        let numbers: BTreeSet<_> = ports.iter().map(|port| port.number).collect();
        assert_eq!(numbers.len(), ports.len());
    }

    #[test]
    fn programs_get_no_ports_for_outgoing_connections_if_there_are_others() {
        for (outgoing, ports) in [
            ("32768\t60999\n", PORTS),
            ("", PORTS),
            ("20000 32000", 32_001..65_535),
            ("15000 65000", 10_000..15_000),
            ("1024 65535", PORTS),
        ] {
            assert_eq!(program_ports(outgoing), ports, "{outgoing}");
        }
    }

    #[test]
    fn a_port_is_not_free_if_a_program_listens_on_it_over_ipv6() {
        let Ok(listener) = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)) else {
            return onrush_tests::skip::unsupported("this host has no IPv6 on loopback");
        };
        assert!(!is_free(listener.local_addr().unwrap().port()));
    }

    #[test]
    fn a_port_is_not_free_while_it_has_closed_connections() {
        let ipv4 = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).ok();
        for listener in [ipv4].into_iter().chain(ipv6) {
            let address = listener.local_addr().unwrap();
            let mut client = TcpStream::connect(address).unwrap();
            // The side that closes first keeps its port.
            drop(listener.accept().unwrap());
            client.read_to_end(&mut Vec::new()).unwrap();
            drop((client, listener));

            assert!(!is_free(address.port()), "{address}");
        }
    }
}
