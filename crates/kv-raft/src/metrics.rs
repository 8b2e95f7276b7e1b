//! Metrics of stores.

use onrush_kv::{KeySpace, StoreError};

const REQUESTS: &str = "onrush_store_requests_total";
const BYTES: &str = "onrush_store_bytes";
const KEYS: &str = "onrush_store_keys";
const CHECKSUM: &str = "onrush_store_checksum";
const VOTERS: &str = "onrush_store_voters";

pub(crate) fn describe() {
    metrics::describe_counter!(
        REQUESTS,
        "requests from this node, by `group` (`keys`, `objects` or `calls`), `kind` (`read` or `write`) and `result` \
         (`ok` or an error code)"
    );
    metrics::describe_gauge!(BYTES, "size of the keys and values in this node's replica, by `group`");
    metrics::describe_gauge!(KEYS, "keys in this node's replica, by `group`");
    metrics::describe_gauge!(
        CHECKSUM,
        "hash of all entries in this node's replica, by `group`; equal on all replicas while nothing is written"
    );
    metrics::describe_gauge!(
        VOTERS,
        "voters of the Raft `group`, as this node's replica knows them; 0 on a former replica"
    );
}

pub(crate) fn record_request(group: &'static str, kind: &'static str, error: Option<&StoreError>) {
    let result = error.map_or("ok", |error| error.code().name());
    metrics::counter!(REQUESTS, "group" => group, "kind" => kind, "result" => result).increment(1);
}

#[expect(clippy::cast_precision_loss, reason = "figures for people")]
pub(crate) fn record_usage(group: &'static str, state: &KeySpace, voters: usize) {
    metrics::gauge!(BYTES, "group" => group).set(state.stored_bytes(None) as f64);
    metrics::gauge!(KEYS, "group" => group).set(state.key_count() as f64);
    metrics::gauge!(CHECKSUM, "group" => group).set((state.checksum() >> 16) as f64);
    metrics::gauge!(VOTERS, "group" => group).set(voters as f64);
}

/// A former replica reports no usage.
pub(crate) fn clear_usage(group: &'static str) {
    record_usage(group, &KeySpace::default(), 0);
}
