//! Metrics of channels. Their handles are created once, so that a delivery needs no lookup.

use std::sync::Arc;

use metrics::{Counter, Gauge};

const HELD: &str = "onrush_channels_held_connections";
const HELD_MAX: &str = "onrush_channels_held_connections_max";
const HISTORY: &str = "onrush_channels_history_bytes";
const PUBLISHED: &str = "onrush_channels_published_total";
const DELIVERED: &str = "onrush_channels_delivered_total";
const RESETS: &str = "onrush_channels_resets_total";
const REFUSED: &str = "onrush_channels_refused_total";
const CLOSED: &str = "onrush_channels_closed_total";

pub(crate) struct ChannelMetrics {
    pub(crate) held: Gauge,
    pub(crate) history_bytes: Gauge,
    pub(crate) published: Counter,
    pub(crate) delivered: Counter,
    pub(crate) resets: Counter,
    pub(crate) refused: Counter,
    pub(crate) closed_slow: Counter,
    pub(crate) closed_displaced: Counter,
    pub(crate) closed_draining: Counter,
}

impl ChannelMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new(max_held: usize) -> Arc<Self> {
        metrics::describe_gauge!(HELD, "subscribers that this gateway holds");
        metrics::describe_gauge!(HELD_MAX, "subscribers that this gateway may hold");
        metrics::describe_gauge!(HISTORY, "memory of the recent events that this node keeps");
        metrics::describe_counter!(PUBLISHED, "events that were published through this node");
        metrics::describe_counter!(DELIVERED, "events that this gateway passed to a subscriber");
        metrics::describe_counter!(RESETS, "times that a subscriber was told that it may have missed events");
        metrics::describe_counter!(REFUSED, "subscribers that were refused because the gateway holds its maximum");
        metrics::describe_counter!(
            CLOSED,
            "subscribers that the gateway closed, by `reason`: `slow` (fell behind the channel's history), \
             `displaced` (for a namespace or client with fewer connections) or `draining`"
        );
        metrics::gauge!(HELD_MAX).set(max_held as f64);
        Arc::new(Self {
            held: metrics::gauge!(HELD),
            history_bytes: metrics::gauge!(HISTORY),
            published: metrics::counter!(PUBLISHED),
            delivered: metrics::counter!(DELIVERED),
            resets: metrics::counter!(RESETS),
            refused: metrics::counter!(REFUSED),
            closed_slow: metrics::counter!(CLOSED, "reason" => "slow"),
            closed_displaced: metrics::counter!(CLOSED, "reason" => "displaced"),
            closed_draining: metrics::counter!(CLOSED, "reason" => "draining"),
        })
    }
}
