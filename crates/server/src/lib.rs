//! The HTTP server loop of the gateway, the API and the peer port: HTTP/1.1 and HTTP/2 on one port.
//!
//! Knows: connections with their limits, timeouts, eviction, drain and forced end.
//! Does not know: which service answers the requests.
//!
//! The reasons for an own loop are in `docs/internals/design/connections.md`.
mod accept_batch; // how many connections are accepted in a row
mod activity; // what a connection is doing, and its timeouts
mod any_listener; // one type for all listeners
mod bind; // addresses -> listeners
mod config;
mod connection; // one connection from its first byte to its last
mod eviction; // which idle connections are closed when all slots are taken (pure)
mod held; // responses that stay open, such as subscriptions
mod malformed_head; // the response to a request that cannot be parsed
mod metrics;
mod monitored_stream; // reports reads and writes to `activity`
mod open_file_limit; // the connections that a limit of open files allows
mod per_ip_limit; // connections per client address
mod reply_progress; // detects replies that the peer does not read
mod request_body; // fails if its client cancels; discards what a service leaves unread
mod sendfile; // sends hot buffers without a copy
mod serve; // accept, drain, force
mod service; // reports requests to `activity`; adapts tower services
mod tls_flag; // whether a connection has chosen TLS

pub use self::{
    any_listener::{AnyConnection, AnyListener, Serving},
    bind::{Accept, BindError},
    config::Config,
    held::HeldResponse,
    open_file_limit::{max_connections_for, open_files_for},
    request_body::{IncomingBody, IncompleteBody},
    sendfile::SendfileCache,
    serve::{BoundServer, Server, ServerSummary},
    service::{PeerAddress, Unauthenticated, adapt_tower},
    tls_flag::TlsFlag,
};
