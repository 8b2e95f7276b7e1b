//! Limits of a listener and of each of its connections.

use std::{num::NonZeroUsize, time::Duration};

use serde::{Deserialize, Serialize};

/// Limits of a listener and of each of its connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Maximum number of connections, further limited by the number of files that the process may open. When it is
    /// reached, a new connection replaces an idle one. If none is idle, it waits in the kernel's queue, where it
    /// costs the process no memory.
    pub max_connections: NonZeroUsize,
    /// Maximum number of connections per client address (IPv6: per /64); further ones are closed at once. If it is
    /// not set, three quarters of `max-connections`, so that one client cannot take them all. Behind a load balancer,
    /// set it to `max-connections`.
    pub max_connections_per_ip: Option<NonZeroUsize>,
    /// Maximum number of connections that wait in the kernel to be accepted. The kernel's `net.core.somaxconn` limits
    /// it too.
    pub backlog: u32,
    /// Time without traffic after which the kernel sends keep-alive probes. After three probes without an answer, 10
    /// seconds apart, it ends the connection.
    #[serde(with = "humantime_serde")]
    pub tcp_keepalive: Duration,
    /// Time after which the kernel ends a connection whose peer does not acknowledge data or keeps its window closed.
    /// After this time, the first unanswered keep-alive probe ends a silent connection, so it must not be below
    /// `tcp-keepalive` and the time of three probes.
    #[serde(with = "humantime_serde")]
    pub tcp_user_timeout: Duration,
    /// Bytes of replies that the kernel buffers per connection and has not sent yet.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub tcp_unsent_bytes: u32,
    /// Timeout of a request's head, from its first byte; for the first request from the start of the connection.
    #[serde(with = "humantime_serde")]
    pub header_read_timeout: Duration,
    /// Time after which a connection without a request is closed. Keep it above the idle timeout of a load balancer
    /// in front.
    #[serde(with = "humantime_serde")]
    pub keep_alive_idle: Duration,
    /// Time for which the rest of a request's body is read and discarded after an early response, so that a client that
    /// is still sending gets that response instead of a reset. Zero: the request is reset immediately.
    #[serde(with = "humantime_serde")]
    pub discard_timeout: Duration,
    /// Time after which a connection is ended whose peer reads no byte of a reply.
    #[serde(with = "humantime_serde")]
    pub write_stall_timeout: Duration,
    /// Time after which a connection is ended whose peer reads a reply at less than `reply-min-rate`. Detection takes
    /// one to two times as long. Zero: no limit.
    #[serde(with = "humantime_serde")]
    pub reply_stall_timeout: Duration,
    /// Bytes per second that a peer must read of each reply while a chunk of it is unsent. Zero: any progress is
    /// enough.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub reply_min_rate: u32,
    /// Maximum number of headers of a request (HTTP/1.1). Values other than 100 cost an allocation per request.
    pub max_headers: usize,
    /// Maximum size of a request's head, and size of the read buffer, in bytes (HTTP/1.1). At least 8192.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub max_header_bytes: usize,
    /// Maximum size of a request's header list in bytes (HTTP/2).
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_max_header_list_bytes: u32,
    /// Maximum number of concurrent requests per connection (HTTP/2).
    pub http2_max_streams: u32,
    /// Receive window per request in bytes (HTTP/2).
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_stream_window_bytes: u32,
    /// Receive window per connection in bytes (HTTP/2).
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_connection_window_bytes: u32,
    /// Maximum size of a received frame in bytes (HTTP/2), from 16 KiB to 16 MiB. A frame is in memory until it is
    /// complete.
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_max_frame_bytes: u32,
    /// Bytes of a reply that are buffered per request (HTTP/2).
    #[serde(deserialize_with = "onrush_types::deserialize_size")]
    pub http2_send_buffer_bytes: usize,
    /// Maximum number of requests that a peer resets before the server has accepted them. More are an attack (rapid
    /// reset) and end the connection (HTTP/2).
    pub http2_max_pending_resets: usize,
    /// Maximum number of requests that the server resets because of a peer's protocol errors. More are an attack and
    /// end the connection (HTTP/2).
    pub http2_max_error_resets: usize,
    /// Maximum number of requests that a peer resets within `header-read-timeout`, if they are at least half of its
    /// requests. More are an attack and end the connection (HTTP/2). Zero: no limit.
    pub http2_max_resets: u32,
    /// Time without traffic after which a ping is sent (HTTP/2).
    #[serde(with = "humantime_serde")]
    pub http2_ping_interval: Duration,
    /// Time after which a connection is ended whose peer does not answer a ping (HTTP/2).
    #[serde(with = "humantime_serde")]
    pub http2_ping_timeout: Duration,
    /// Time after which a drain ends requests that are still in flight.
    #[serde(with = "humantime_serde")]
    pub drain_grace: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_connections: NonZeroUsize::MIN.saturating_add(16_383),
            max_connections_per_ip: None,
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
