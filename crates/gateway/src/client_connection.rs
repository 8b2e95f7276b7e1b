//! What all requests of a client's connection share. Computed once per connection.

use std::{net::IpAddr, sync::Arc};

use http::HeaderValue;
use onrush_server::{PeerAddress, TlsFlag};
use onrush_types::Label;
use tokio::sync::Semaphore;

use crate::{Config, call_log::CallLogger, metrics::GatewayMetrics};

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
    pub(crate) recorders: Arc<RequestRecorders>,
    /// One copy per connection, because each call by name clones it several times.
    pub(crate) default_namespace: Label,
}

/// The gateway's logs and metrics, behind a reference count of one connection. Requests clone this one, because all
/// cores would write the counts of the gateway.
pub(crate) struct RequestRecorders {
    pub(crate) logger: Arc<CallLogger>,
    pub(crate) metrics: Arc<GatewayMetrics>,
}

impl ClientConnection {
    pub(crate) fn new(
        config: &Config,
        PeerAddress(peer): PeerAddress,
        is_encrypted: bool,
        recorders: RequestRecorders,
    ) -> Self {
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
            recorders: Arc::new(recorders),
            default_namespace: Label::default_namespace(),
        }
    }

    /// A plain-text connection that belongs to no gateway.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn without_gateway(config: &Config, peer: PeerAddress) -> Self {
        let recorders = RequestRecorders { logger: Arc::new(CallLogger::new(config)), metrics: GatewayMetrics::new() };
        Self::new(config, peer, false, recorders)
    }

    pub(crate) fn uses_tls(&self) -> bool {
        self.is_encrypted || self.tls_flag.as_ref().is_some_and(TlsFlag::is_set)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::metrics::InFlightRequest;

    #[test]
    fn a_request_counts_a_reference_to_its_connection_only() {
        let client = ClientConnection::without_gateway(&Config::default(), PeerAddress("192.0.2.7:1".parse().unwrap()));
        let request = InFlightRequest::start(&client.recorders, Instant::now());
        assert_eq!(Arc::strong_count(&client.recorders), 2);
        assert_eq!(Arc::strong_count(&client.recorders.metrics), 1);
        drop(request);
        assert_eq!(Arc::strong_count(&client.recorders), 1);
    }
}
