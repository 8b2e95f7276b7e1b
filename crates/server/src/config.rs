//! Limits of a listener and of each of its connections.

use std::{num::NonZeroUsize, time::Duration};

use serde::{Deserialize, Serialize};

use crate::max_connections_for;

/// Limits of a listener and of each of its connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum number of connections; fewer if the process has too few
    /// [open files](docs/operate/production.md#disk-and-open-files). At the limit, the longest idle connection of the
    /// address with the most connections is closed. If none is idle, new connections wait in the kernel's queue.
    ///
    /// There they cost the process no memory.
    pub max_connections: NonZeroUsize,
    /// Maximum number of connections per client address (IPv6: per /64); further ones are closed immediately. Behind a
    /// load balancer, set it to `max-connections`. Default: three quarters of `max-connections`.
    ///
    /// The default keeps one client from taking all connections.
    pub max_connections_per_ip: Option<NonZeroUsize>,
    /// Maximum number of subscribers of [channels](docs/guides/channels.md#limits), in addition to `max-connections`;
    /// at most about two thirds of the process's open files.
    pub max_held_connections: usize,
    /// Maximum number of connections that wait in the kernel to be accepted; `net.core.somaxconn` limits them too.
    /// Further ones get no answer, so the client retries.
    pub backlog: u32,
    /// Time without traffic before the kernel sends 3 probes, 10 s apart. If none is answered, it closes the
    /// connection.
    #[serde(with = "humantime_serde")]
    pub tcp_keepalive: Duration,
    /// How long data may stay unacknowledged, or the receiver's window closed, before the kernel closes the connection.
    /// Keep it at least `tcp-keepalive` plus 30 s, or a single lost probe closes a silent connection.
    #[serde(with = "humantime_serde")]
    pub tcp_user_timeout: Duration,
    /// Bytes of responses that the kernel buffers per connection, beyond those in flight.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub tcp_unsent_bytes: u32,
    /// Time for the head of a request, from its first byte; for the first request, from the connect. Then the
    /// connection is aborted.
    #[serde(with = "humantime_serde")]
    pub header_read_timeout: Duration,
    /// Time without a request after which a connection is closed (HTTP/2: after a GOAWAY). Keep it above the idle
    /// timeout of a load balancer in front.
    #[serde(with = "humantime_serde")]
    pub keep_alive_idle: Duration,
    /// How long the rest of a request body is discarded after an early response, such as 413, so that a client that is
    /// still sending gets the response instead of a reset. A pause of 1 s ends it. `0s`, as on the peer port: the
    /// request is reset immediately.
    #[serde(with = "humantime_serde")]
    pub discard_timeout: Duration,
    /// How long the client may read nothing of a response before the connection is aborted.
    #[serde(with = "humantime_serde")]
    pub write_stall_timeout: Duration,
    /// How long a chunk of a response may move slower than `reply-min-rate` before the connection is aborted. Detection
    /// takes one to two times as long. Also applies to HTTP/2 streams with a closed window. `0s`: no limit.
    #[serde(with = "humantime_serde")]
    pub reply_stall_timeout: Duration,
    /// Bytes per second that the client must read of each response while a chunk of it is unsent. 0: any progress is
    /// enough.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub reply_min_rate: u32,
    /// Maximum number of headers of a request (HTTP/1.1); more get 431.
    ///
    /// Values other than 100 cost an allocation per request.
    pub max_headers: usize,
    /// Maximum size of the head of a request, and size of the read buffer (HTTP/1.1); at least 8KiB. A larger head gets
    /// 431. A path above 64 KiB gets 414, if this setting allows one.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub max_header_bytes: usize,
    /// Maximum size of the header list of a request. A larger one gets 431; if it is far larger or endless
    /// (CONTINUATION), a connection error.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_max_header_list_bytes: u32,
    /// Maximum number of concurrent requests per connection; further ones get REFUSED_STREAM.
    pub http2_max_streams: u32,
    /// Receive window per request.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_stream_window_bytes: u32,
    /// Receive window per connection.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_connection_window_bytes: u32,
    /// Maximum size of a received frame, from 16KiB to 16MiB. A frame is in memory until it is complete.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_max_frame_bytes: u32,
    /// Bytes of a response that are buffered per request.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_send_buffer_bytes: usize,
    /// Maximum number of requests that the client resets before the server has accepted them (rapid reset,
    /// CVE-2023-44487). More get GOAWAY with ENHANCE_YOUR_CALM.
    pub http2_max_pending_resets: usize,
    /// Maximum number of requests that the server resets because of the client's protocol errors. More get GOAWAY with
    /// ENHANCE_YOUR_CALM.
    pub http2_max_error_resets: usize,
    /// Maximum number of running requests that the client resets within `header-read-timeout`, if they are at least
    /// half of its requests. With more, the connection is aborted. 0: no limit.
    pub http2_max_resets: u32,
    /// Time without traffic before a ping is sent.
    #[serde(with = "humantime_serde")]
    pub http2_ping_interval: Duration,
    /// Time for the answer to a ping before the connection is aborted.
    #[serde(with = "humantime_serde")]
    pub http2_ping_timeout: Duration,
    /// Time for running requests when the node stops, before their connections are aborted. `[tune.node] drain-grace`
    /// limits it for the whole node, so raise both.
    #[serde(with = "humantime_serde")]
    pub drain_grace: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_connections: NonZeroUsize::MIN.saturating_add(16_383),
            max_connections_per_ip: None,
            max_held_connections: 65_536,
            backlog: 4_096,
            tcp_keepalive: Duration::from_secs(60),
            tcp_user_timeout: Duration::from_secs(90),
            tcp_unsent_bytes: 256 << 10,
            header_read_timeout: Duration::from_secs(10),
            keep_alive_idle: Duration::from_secs(75),
            discard_timeout: Duration::from_secs(5),
            write_stall_timeout: Duration::from_secs(30),
            reply_stall_timeout: Duration::from_secs(60),
            reply_min_rate: 240,
            max_headers: 100,
            max_header_bytes: 32 << 10,
            http2_max_header_list_bytes: 16 << 10,
            http2_max_streams: 128,
            http2_stream_window_bytes: 1 << 20,
            http2_connection_window_bytes: 4 << 20,
            http2_max_frame_bytes: 16 << 10,
            http2_send_buffer_bytes: 256 << 10,
            http2_max_pending_resets: 20,
            http2_max_error_resets: 1_024,
            http2_max_resets: 500,
            http2_ping_interval: Duration::from_secs(20),
            http2_ping_timeout: Duration::from_secs(10),
            drain_grace: Duration::from_secs(30),
        }
    }
}

impl Config {
    /// For traffic between nodes: many concurrent requests over few connections, and large windows. Clients that read
    /// slowly or cancel requests do not end the connection, because it carries the calls of other clients too.
    pub fn for_peers() -> Self {
        Self {
            max_connections: NonZeroUsize::MIN.saturating_add(4_095),
            tcp_unsent_bytes: 1 << 20,
            discard_timeout: Duration::ZERO,
            reply_stall_timeout: Duration::ZERO,
            http2_max_resets: 0,
            http2_max_streams: 10_000,
            http2_stream_window_bytes: 256 << 10,
            http2_connection_window_bytes: 1 << 30,
            http2_max_frame_bytes: 256 << 10,
            http2_max_pending_resets: 1_000,
            // Includes the uploads of refused calls that were still on their way.
            http2_max_error_resets: usize::MAX,
            http2_ping_interval: Duration::from_secs(10),
            http2_ping_timeout: Duration::from_secs(5),
            ..Self::default()
        }
    }

    /// For the API: fewer connections, so that open files are left for the gateway.
    pub fn for_api() -> Self {
        Self { max_connections: NonZeroUsize::MIN.saturating_add(2_047), ..Self::default() }
    }

    /// Maximum number of [held](crate::HeldResponse) responses, for a process with this limit of open files.
    pub fn held_limit(&self, open_files: usize) -> usize {
        let available = max_connections_for(open_files);
        self.max_held_connections.min(available - available / 8)
    }

    /// Maximum number of connections per client address, where `max_connections` are available in all.
    pub(crate) fn per_ip_limit(&self, max_connections: usize) -> usize {
        self.max_connections_per_ip.map_or(max_connections - max_connections / 4, NonZeroUsize::get)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_read_back_and_a_misspelt_one_is_refused() {
        let text = toml::to_string(&Config::default()).unwrap();
        assert_eq!(toml::from_str::<Config>(&text).unwrap(), Config::default());
        let partial: Config = toml::from_str("max-connections-per-ip = 3\nheader-read-timeout = \"2s\"").unwrap();
        assert_eq!(partial.header_read_timeout, Duration::from_secs(2));
        assert!(toml::from_str::<Config>("max-conections = 3").is_err());
    }
}
