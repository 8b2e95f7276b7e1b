//! Metrics of NATS triggers. Only the node that leads the calls follows streams.

use metrics::{counter, describe_counter, describe_gauge, gauge};

const MESSAGES: &str = "onrush_nats_messages_total";
const REDELIVERIES: &str = "onrush_nats_redeliveries_total";
const CONSUMERS: &str = "onrush_nats_consumers";
const PENDING: &str = "onrush_nats_pending_messages";

pub(crate) fn describe() {
    describe_counter!(
        MESSAGES,
        "NATS messages that this node has received for triggers, by `outcome`: `accepted`, `postponed`, or `skipped` \
         for their size"
    );
    describe_counter!(REDELIVERIES, "NATS messages that the broker had delivered before");
    describe_gauge!(CONSUMERS, "NATS triggers that this node follows; 0 except on the leader of the calls");
    describe_gauge!(PENDING, "messages that wait in the broker for this node's triggers");
}

pub(crate) fn count_message(outcome: &'static str, is_redelivery: bool) {
    counter!(MESSAGES, "outcome" => outcome).increment(1);
    counter!(REDELIVERIES).increment(u64::from(is_redelivery));
}

/// One trigger's part of the gauges, until it is dropped.
pub(crate) struct ConsumerGauges {
    pending: u32,
}

impl ConsumerGauges {
    pub(crate) fn new() -> Self {
        gauge!(CONSUMERS).increment(1);
        gauge!(PENDING).increment(0);
        Self { pending: 0 }
    }

    pub(crate) fn set_pending(&mut self, pending: u64) {
        let pending = u32::try_from(pending).unwrap_or(u32::MAX);
        gauge!(PENDING).increment(f64::from(pending) - f64::from(self.pending));
        self.pending = pending;
    }
}

impl Drop for ConsumerGauges {
    fn drop(&mut self) {
        self.set_pending(0);
        gauge!(CONSUMERS).decrement(1);
    }
}
