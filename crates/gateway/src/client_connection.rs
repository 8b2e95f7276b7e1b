//! What all requests of a client's connection share. Computed once per connection.

use std::net::IpAddr;

use http::HeaderValue;
use onrush_server::{PeerAddress, TlsFlag};
use tokio::sync::Semaphore;

use crate::Config;

#[derive(Debug)]
pub(crate) struct ClientConnection {
    /// The peer's address in canonical form: IPv4, not IPv4-mapped IPv6.
    pub(crate) address: IpAddr,
    /// The same for `x-forwarded-for`.
    pub(crate) address_header: HeaderValue,
    /// The peer is a trusted proxy, so its `forwarded` and `x-forwarded-*` headers are used.
    pub(crate) is_trusted: bool,
    /// The listener accepts only TLS.
    pub(crate) is_encrypted: bool,
    /// The client's choice, on a listener that accepts TLS and plain text.
    pub(crate) tls_flag: Option<TlsFlag>,
    /// Bounds the refusals that are delayed at the same time to half of the HTTP/2 streams, so that the others are
    /// free for further requests.
    pub(crate) delayed_refusals: Semaphore,
}

impl ClientConnection {
    pub(crate) fn new(config: &Config, PeerAddress(peer): PeerAddress, is_encrypted: bool) -> Self {
        let address = peer.ip().to_canonical();
        let address_header = HeaderValue::try_from(address.to_string());
        let max_delayed_refusals = (config.server.http2_max_streams / 2).max(1) as usize;
        Self {
            address,
            address_header: address_header.unwrap_or_else(|_| HeaderValue::from_static("unknown")),
            is_trusted: config.trusts(address),
            is_encrypted,
            tls_flag: None,
            delayed_refusals: Semaphore::new(max_delayed_refusals),
        }
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.is_encrypted || self.tls_flag.as_ref().is_some_and(TlsFlag::is_set)
    }
}
