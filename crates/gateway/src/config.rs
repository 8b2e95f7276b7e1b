//! Settings of the gateway: `[tune.gateway]`.

use std::{fmt, net::IpAddr, str::FromStr, time::Duration};

use bytesize::ByteSize;
use ipnet::IpNet;
use onrush_filters::OriginPolicy;
use serde::{Deserialize, Serialize};

/// Settings of the gateway.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Limits of the listener and of its connections.
    pub server: onrush_server::Config,
    /// Networks (`10.0.0.0/8`) or addresses of [proxies](docs/operate/proxy.md) whose `Forwarded` and `X-Forwarded-*`
    /// headers are trusted.
    pub trusted_proxies: Vec<Cidr>,
    /// Whether [calls by name](docs/guides/routes.md#calls-by-name), which pass no filters, are refused for functions
    /// that have a route.
    pub routes_only: bool,
    /// Whether the host `NAME[.NAMESPACE].localhost` calls that function by its name, unless a route names the host.
    /// `onrush dev` sets it.
    pub function_hosts: bool,
    /// Origins whose pages can use [signed URLs](docs/guides/objects.md#signed-urls), such as
    /// `https://www.example.com`, written as in the filter [`cors`](docs/reference/filters.md#cors).
    pub object_origins: OriginPolicy,
    /// Maximum size of a request body; a larger one gets 413. A route can set a lower limit.
    #[serde(deserialize_with = "onrush_types::deserialize_optional_size")]
    pub body_limit: Option<u64>,
    /// Request bodies up to this size are buffered before the call, so that it can be retried on another node. Larger
    /// ones and those of unknown length are streamed. Complete responses up to this size are sent in one piece.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub whole_body_bytes: u64,
    /// Memory for all request bodies that are being buffered; further ones are streamed.
    ///
    /// It limits what many slow clients can hold.
    pub reading_bytes: ByteSize,
    /// Time without a byte of a request body after which the client gets 400.
    #[serde(with = "humantime_serde")]
    pub body_idle_timeout: Duration,
    /// Minimum rate of a streamed request body in bytes per second, measured while the function waits for the client; a
    /// slower client gets 400. 0: no minimum.
    ///
    /// It is checked each time that the gateway has waited for the client for `body-idle-timeout` in total.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub body_min_rate: u32,
    /// How long an overload refusal (503) is cached for identical calls, while more than four in five calls of the
    /// version are refused. More than a quarter of `[tune.worker] overload-wait` may leave cores idle. `0s`: never.
    #[serde(with = "humantime_serde")]
    pub refusal_memory: Duration,
    /// Refusals (503 for overload, 429) per second and core that are sent immediately. Above this rate,
    /// [clients that retry immediately](docs/operate/overload.md#clients-that-retry-immediately) get their next refusal
    /// later. 0: no limit.
    ///
    /// A refusal is delayed if its client was refused within the last second.
    pub refusals_per_core: u32,
    /// Percentage of the processor time that refusals may take. The gateway measures their cost, and lowers the rate of
    /// `refusals-per-core` to fit. 0: only that rate applies.
    pub refusal_share: u32,
    /// Delay of a refusal above that rate, at most half of the call's remaining time. `0s`: none.
    #[serde(with = "humantime_serde")]
    pub refusal_delay: Duration,
    /// Replaces a shorter `refusal-delay` once the gateway has seen that its clients retry as soon as they are refused.
    #[serde(with = "humantime_serde")]
    pub retry_loop_delay: Duration,
    /// Maximum number of refusals that are being delayed, each with its connection; on an HTTP/2 connection, half of
    /// `http2-max-streams`. Further ones are sent immediately.
    pub held_refusals: usize,
    /// Time without progress after which the response of a streaming function ends early, whether the function or the
    /// client is slow. Before its head, the client gets 504.
    #[serde(with = "humantime_serde")]
    pub stream_idle_timeout: Duration,
    /// Log lines per second and level (`warn` and `info`) for calls that the platform refuses, loses or times out, or
    /// whose client disconnects. Further ones are only counted.
    pub failure_log_rate: u32,
    /// Format of the [access log](docs/reference/commands.md#logs-of-a-node): `"off"`, `"text"` or `"json"`.
    ///
    /// A call is logged on standard error after the last byte of its response.
    pub access_log: AccessLogFormat,
    /// Maximum number of access log lines that wait to be written; further ones are dropped and counted.
    pub access_log_queue: usize,
}

/// The format of the access log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessLogFormat {
    /// No access log.
    #[default]
    Off,
    /// Columns for people: see [`CallRecord::to_text`](crate::CallRecord::to_text).
    Text,
    /// A JSON object per line.
    Json,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            server: onrush_server::Config::default(),
            trusted_proxies: Vec::new(),
            routes_only: false,
            function_hosts: false,
            object_origins: OriginPolicy::default(),
            body_limit: None,
            whole_body_bytes: 256 << 10,
            reading_bytes: ByteSize::mib(64),
            body_idle_timeout: Duration::from_secs(30),
            body_min_rate: 240,
            refusal_memory: Duration::from_millis(5),
            refusals_per_core: 3_000,
            refusal_share: 2,
            refusal_delay: Duration::from_secs(1),
            retry_loop_delay: Duration::from_secs(5),
            held_refusals: 8_192,
            stream_idle_timeout: Duration::from_secs(60),
            failure_log_rate: 20,
            access_log: AccessLogFormat::Off,
            access_log_queue: 4_096,
        }
    }
}

impl Config {
    pub(crate) fn trusts(&self, ip: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|proxies| proxies.contains(ip))
    }
}

/// A network such as `10.0.0.0/8` or `fd00::/8`, or a single address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Cidr(IpNet);

impl Cidr {
    /// Whether the network contains an address. An IPv4-mapped IPv6 address counts as IPv4.
    pub fn contains(&self, ip: IpAddr) -> bool {
        self.0.contains(&ip.to_canonical())
    }
}

impl FromStr for Cidr {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let network = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        network.map(Self).map_err(|_| {
            format!("invalid network {text:?}: expected one such as 10.0.0.0/8 or fd00::/8, or an address")
        })
    }
}

impl TryFrom<String> for Cidr {
    type Error = String;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<Cidr> for String {
    fn from(cidr: Cidr) -> Self {
        cidr.to_string()
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxies_are_trusted_by_network() {
        let config = Config { trusted_proxies: vec!["10.1.0.0/16".parse().unwrap()], ..Config::default() };
        assert!(config.trusts("10.1.2.3".parse().unwrap()));
        assert!(config.trusts("::ffff:10.1.2.3".parse().unwrap()));
        assert!(!config.trusts("10.2.0.1".parse().unwrap()));
    }
}
