//! Metrics of this node's clock.

use metrics::{counter, describe_counter, describe_gauge, gauge};

const DEVIATION: &str = "onrush_clock_deviation_seconds";
const CONFIRMED: &str = "onrush_clock_confirmed";
const STEPS: &str = "onrush_clock_steps_total";

pub(crate) fn describe() {
    describe_gauge!(DEVIATION, "how far this machine's clock is ahead of the cluster's time; negative if behind");
    describe_gauge!(CONFIRMED, "1 if a majority of the members' clocks has confirmed this node's time, otherwise 0");
    describe_counter!(STEPS, "steps of the cluster's time, after most clocks were set");
    counter!(STEPS).increment(0);
}

#[allow(clippy::cast_precision_loss, reason = "a gauge need not be exact beyond 2^52")]
pub(crate) fn record_state(deviation_ms: i64, is_confirmed: bool) {
    gauge!(DEVIATION).set(deviation_ms as f64 / 1_000.0);
    gauge!(CONFIRMED).set(f64::from(u8::from(is_confirmed)));
}

pub(crate) fn record_step() {
    counter!(STEPS).increment(1);
}
