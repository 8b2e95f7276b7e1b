//! Connections to hosts outside the cluster, for all runtimes and for the node itself.
//!
//! Knows: which addresses functions may reach, how a name becomes a connection, and which authorities are trusted.
//! Does not know: which names a function may use (`EgressRule` of `onrush-types`), and what is sent.
mod address; // which addresses functions may reach (pure)
mod crypto_provider; // the cryptography of all TLS connections
mod host_connector; // DNS and TCP
mod http_client; // the client for a node's own requests
mod network; // networks in settings
mod proxy_url; // proxies in settings
mod public_tls; // the public certificate authorities

pub use self::{
    address::AddressRules,
    crypto_provider::crypto_provider,
    host_connector::{ConnectError, HostConnector},
    http_client::{HttpClient, Transport, host_and_port, is_loopback, root_cause},
    network::IpNetwork,
    proxy_url::ProxyUrl,
    public_tls::public_tls,
};
