//! How a call may share a reply with identical calls: one execution for concurrent calls, and a cache.

use std::time::Duration;

use http::uri::PathAndQuery;

/// Which calls share with each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum SharingScope {
    /// Those of one gateway.
    #[default]
    Gateway,
    /// Those of all gateways. The node that owns the key executes them.
    Cluster,
}

/// Identical calls have the same key: a BLAKE3 hash of everything that the reply may depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SharingKey(pub [u8; 32]);

/// Settings for sharing one execution among identical concurrent calls (single-flight).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoalesceOptions {
    /// Calls that may wait for one execution. Further ones run on their own.
    pub waiters: u32,
    /// Whether all waiting calls get a failure. Otherwise one of them leads the next execution.
    pub share_errors: bool,
    /// New calls do not wait for an execution older than this; the next one leads another.
    pub lock_age: Duration,
}

/// Settings for storing replies (RFC 9111).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CacheOptions {
    /// Whether the request's own `Cache-Control` can demand a newer reply, and so an execution.
    pub obey_request: bool,
    /// Freshness lifetime of replies that state none. Never overrides `no-store`.
    pub ttl: Option<Duration>,
    /// How long a stale reply is served while a new one is fetched (RFC 5861), unless the reply sets it.
    pub stale_while_revalidate: Option<Duration>,
    /// How long a stale reply is served instead of a failure (RFC 5861), unless the reply sets it.
    pub stale_if_error: Option<Duration>,
    /// How long calls bypass coalescing after a reply for their key was not shareable.
    pub hit_for_miss: Duration,
}

/// The content codings of the filter `compress`. Of those that a client accepts equally, the last one is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ContentCoding {
    /// Not compressed.
    Identity,
    /// RFC 1952.
    Gzip,
    /// RFC 7932.
    Brotli,
    /// RFC 8878.
    Zstd,
}

impl ContentCoding {
    /// The coding with this name in `Accept-Encoding`.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Identity, Self::Gzip, Self::Brotli, Self::Zstd];
        all.into_iter().find(|coding| coding.name().eq_ignore_ascii_case(name))
    }

    /// Its name in `Content-Encoding`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Identity => "identity",
            Self::Gzip => "gzip",
            Self::Brotli => "br",
            Self::Zstd => "zstd",
        }
    }
}

/// Compression ratio against processor time. Nodes send the numbers to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CompressionLevel {
    /// The least time.
    Fast = 0,
    /// The default of the coding's library.
    Default = 1,
    /// The smallest result.
    Best = 2,
}

/// How a route compresses replies for one client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compression {
    /// What the client prefers among the route's algorithms.
    pub coding: ContentCoding,
    /// The route's level.
    pub level: CompressionLevel,
    /// Smaller replies stay as they are.
    pub min_size: u16,
}

/// How one call may share its reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharingOptions {
    /// The same for identical calls.
    pub key: SharingKey,
    /// Which calls it shares with.
    pub scope: SharingScope,
    /// Set to share executions in progress.
    pub coalesce: Option<CoalesceOptions>,
    /// Set to store replies and answer from them.
    pub cache: Option<CacheOptions>,
    /// Maximum size of a shared reply in bytes. Larger ones are passed on unshared.
    pub largest: u64,
    /// Time limit of a shared execution, which may outlive the call that started it: the timeout of the route or
    /// function. `None`: the deadline of the call that started it.
    pub timeout: Option<Duration>,
    /// What the client asked for, if the function's request does not show it. A purge names this path.
    pub client_path: Option<PathAndQuery>,
    /// The key lacks the host, so a purge of the path on any host applies.
    pub is_for_any_host: bool,
    /// Set if a stored reply may be returned in this compressed form.
    pub compression: Option<Compression>,
}
