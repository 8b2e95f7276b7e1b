//! Limits that an operator sets for a node. What a route shares is configured by its filters.

use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Serialize};

/// Limits of caching and coalescing. A node applies them twice: to its gateway's cache, and to the cache of the keys
/// that it owns for the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Size of the stored responses, with headers and what slow clients hold. The least recently used go first.
    pub cache_bytes: ByteSize,
    /// Size of the responses that are being received, whether they will be stored or not. A response that exceeds this
    /// budget is not shared.
    pub collecting_bytes: ByteSize,
    /// Concurrent executions that other calls can wait for. Further calls run on their own.
    pub executions: usize,
    /// Maximum number of hit-for-miss entries: keys whose last response could not be shared.
    pub marks: u64,
    /// Lifetime of a hit-for-miss entry on routes without `cache`.
    #[serde(with = "humantime_serde")]
    pub pass_for: Duration,
    /// Consecutive failed executions after which a waiting call gets the last failure, instead of leading another
    /// execution.
    pub failed_leaders: u32,
    /// Concurrent background refreshes. Over this limit, a later call tries again.
    pub refreshes: usize,
    /// How long the function is not called after a stale response has covered a failure.
    #[serde(with = "humantime_serde")]
    pub retry_pause: Duration,
    /// How long a stale response with a validator is kept.
    #[serde(with = "humantime_serde")]
    pub keep_stale: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            cache_bytes: ByteSize::mib(256),
            collecting_bytes: ByteSize::mib(64),
            executions: 16_384,
            marks: 100_000,
            pass_for: Duration::from_secs(10),
            failed_leaders: 3,
            refreshes: 256,
            retry_pause: Duration::from_secs(1),
            keep_stale: Duration::from_secs(600),
        }
    }
}
