//! HTTP cache and request coalescing in front of an [`Invoke`](onrush_invoke::Invoke): one execution, or one stored
//! reply, for many identical calls. The same rules serve the caches that a node keeps for each function.
//!
//! Knows: which replies may be stored and for how long (RFC 9111, RFC 5861), conditional requests (RFC 9110),
//! ranges, single-flight execution, purges, and `Cache-Status` (RFC 9211). Does not know: routes, filters, how a key
//! is computed, which node owns a key, how a call runs, how nodes reach each other.
mod broadcast_body; // one body, many readers, while it is received
mod byte_range; // parts of a reply, for requests with Range
mod cache_control; // Cache-Control of requests and replies (pure)
mod cache_status; // Cache-Status (pure)
mod cacheability; // whether a reply may be shared or stored (pure)
mod cached_buffer; // counts what slow clients hold of a cache
mod cached_reply;
mod conditional; // If-None-Match, If-Modified-Since (pure)
mod config;
mod execution; // one run of a function, detached from the call that started it
mod flight; // single-flight: the first call leads, identical ones wait
mod freshness; // age, lifetime and the use of stale replies (pure)
mod function_cache; // responses to the requests of a function, and those that it stores
#[cfg(feature = "test-util")]
pub mod fuzzing; // entry points for fuzzing
mod metrics;
mod purge; // drops entries on all nodes
#[cfg(test)]
mod reference_tests; // these rules against another implementation of RFC 9111
mod reply_cache; // stored replies, by key and variant
mod shared_invoke; // the path of a call
mod shared_reply; // one reply for several calls
mod validity; // what makes a stored reply invalid before it expires
mod vary; // secondary cache keys (pure)
mod written_uris; // requests that make stored replies invalid

pub use self::{
    cached_buffer::{CacheBudget, CachedBuffer},
    config::Config,
    function_cache::{FunctionBody, FunctionCache, FunctionCaches, whole_body},
    purge::{
        CacheSubject, InvalidPurge, PeerState, PurgeCluster, PurgeMark, PurgeOutcome, PurgePeer, PurgePeers,
        PurgeSelection, PurgeWatch, PurgedSet, PurgedStore, Purges,
    },
    shared_invoke::{CacheDependencies, CachingInvoke},
};
