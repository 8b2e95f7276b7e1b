//! Limits of outgoing requests that an operator can set.

use std::{path::PathBuf, time::Duration};

use onrush_egress::{AddressRules, IpNetwork};
use serde::{Deserialize, Serialize};

/// Limits of the outgoing requests of all functions. The hosts that a function may call are in its own `egress`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct EgressConfig {
    /// Non-public networks that components, [programs](docs/guides/programs.md#other-hosts) and callbacks may reach,
    /// such as `["10.1.0.0/16"]`. Every client that may deploy can then reach everything in them that this node can
    /// reach.
    pub allow_networks: Vec<IpNetwork>,
    /// Networks that they may not reach, even within `allow-networks`: `destination-IP-prohibited`.
    pub deny_networks: Vec<IpNetwork>,
    /// A PEM file with certificate authorities that are trusted in addition to the public ones.
    pub authorities: Option<PathBuf>,
    /// Maximum number of requests per call; further ones fail with `HTTP-request-denied`.
    pub requests: u32,
    /// Maximum number of concurrent requests of a version on a node; further ones fail with `connection-limit-reached`.
    pub at_once: usize,
    /// Timeout for the DNS lookup, the TCP connection and the TLS handshake together: `connection-timeout`.
    #[serde(with = "humantime_serde")]
    pub connect_time: Duration,
    /// Timeout for the head of a response (`HTTP-response-timeout`), and for each part of its body
    /// (`connection-read-timeout`).
    #[serde(rename = "silence", with = "humantime_serde")]
    pub read_timeout: Duration,
    /// How long an idle connection is kept for the next request of the same version; at most a minute. `0s`: a
    /// connection per request.
    ///
    /// The default is below the keep-alive timeouts of common servers.
    #[serde(with = "humantime_serde")]
    pub idle_time: Duration,
    /// Maximum number of idle connections of all functions on this node.
    pub idle_connections: usize,
    /// Maximum size of the head of a response, at least 8KiB: `HTTP-response-header-section-size`.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub head_bytes: usize,
    /// Maximum size of the body of a response: `HTTP-response-body-size`.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub body_bytes: u64,
}

impl Default for EgressConfig {
    fn default() -> Self {
        Self {
            allow_networks: Vec::new(),
            deny_networks: Vec::new(),
            authorities: None,
            requests: 64,
            at_once: 256,
            connect_time: Duration::from_secs(10),
            read_timeout: Duration::from_secs(60),
            idle_time: Duration::from_secs(1),
            idle_connections: 512,
            head_bytes: 64 << 10,
            body_bytes: 64 << 20,
        }
    }
}

impl EgressConfig {
    /// Which addresses functions may reach. Applies to the functions of all runtimes.
    pub fn address_rules(&self) -> AddressRules {
        AddressRules { allow_networks: self.allow_networks.clone(), deny_networks: self.deny_networks.clone() }
    }
}
