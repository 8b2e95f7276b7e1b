//! Conversions of the limits of asynchronous calls.

use onrush_proto::v1;
use onrush_types::{FlowLimits, QueueLimits, Rate};

use crate::{ApiError, parse::field};

pub(crate) fn queue_limits(wire: Option<v1::QueueLimits>) -> Result<QueueLimits, ApiError> {
    let v1::QueueLimits { rate, concurrency, rate_per_key, concurrency_per_key } = wire.unwrap_or_default();
    let total = flow_limits("queue.rate", &rate, concurrency)?;
    Ok(QueueLimits::new(total, flow_limits("queue.rate_per_key", &rate_per_key, concurrency_per_key)?))
}

fn flow_limits(name: &'static str, rate: &str, concurrency: u32) -> Result<FlowLimits, ApiError> {
    let rate = (!rate.is_empty()).then(|| field(name, rate)).transpose()?;
    Ok(FlowLimits { rate, concurrency: Some(concurrency).filter(|calls| *calls > 0) })
}

pub(super) fn queue_limits_to_wire(limits: &QueueLimits) -> Option<v1::QueueLimits> {
    let text = |rate: Option<Rate>| rate.map(|rate| rate.to_string()).unwrap_or_default();
    (!limits.is_unlimited()).then(|| v1::QueueLimits {
        rate: text(limits.rate),
        concurrency: limits.concurrency.unwrap_or(0),
        rate_per_key: text(limits.per_key.rate),
        concurrency_per_key: limits.per_key.concurrency.unwrap_or(0),
    })
}
