//! Connections to hosts outside the cluster, for all runtimes and for the node itself.
//!
//! Knows: which addresses functions may reach, how a name becomes a connection, and which authorities are trusted.
//! Does not know: which names a function may use (`EgressRule` of `onrush-types`), and what is sent.
mod address; // which addresses functions may reach (pure)
mod host_connector; // DNS and TCP
mod network; // networks in settings
mod public_tls; // the public certificate authorities

pub use self::{
    address::AddressRules,
    host_connector::{ConnectError, HostConnector},
    network::IpNetwork,
    public_tls::public_tls,
};
