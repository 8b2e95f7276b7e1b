//! Metrics of requests. Their handles are created once, so that a request needs no lookup.

use std::sync::Arc;

use http::StatusCode;
use metrics::{Counter, Gauge, Histogram};
use onrush_filters::ConcurrencyPermit;
use onrush_stats::STATUS_CLASSES;
use tokio::time::Instant;

use crate::client_connection::RequestRecorders;

const REQUESTS: &str = "onrush_gateway_requests_total";
const DURATION: &str = "onrush_gateway_request_duration_seconds";
const IN_FLIGHT: &str = "onrush_gateway_requests_in_flight";
const REFUSED: &str = "onrush_gateway_refused_requests_total";

pub(crate) struct GatewayMetrics {
    requests_by_class: [Counter; 6],
    duration: Histogram,
    in_flight: Gauge,
}

impl GatewayMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new() -> Arc<Self> {
        metrics::describe_counter!(
            REQUESTS,
            "requests of clients, by the `class` of their status: `1xx` to `5xx`, or `cancelled` if the client \
             disconnected before the response"
        );
        metrics::describe_histogram!(
            DURATION,
            metrics::Unit::Seconds,
            "time from a request's head to the last byte of its reply"
        );
        metrics::describe_counter!(REFUSED, "requests that a filter of their route refused, by `filter`");
        metrics::describe_gauge!(IN_FLIGHT, "requests whose reply is not complete yet");
        Arc::new(Self {
            requests_by_class: STATUS_CLASSES.map(|class| metrics::counter!(REQUESTS, "class" => class)),
            duration: metrics::histogram!(DURATION),
            in_flight: metrics::gauge!(IN_FLIGHT),
        })
    }
}

/// Counts a refusal. The handle is looked up each time, because the names of the filters are not known in advance.
pub(crate) fn count_refusal(filter: &'static str) {
    metrics::counter!(REFUSED, "filter" => filter).increment(1);
}

/// One request; its metrics are recorded when it is dropped.
pub(crate) struct InFlightRequest {
    recorders: Arc<RequestRecorders>,
    started: Instant,
    class: usize,
    /// The permit of the route's `concurrency-limit`.
    pub(crate) permit: Option<ConcurrencyPermit>,
}

impl InFlightRequest {
    pub(crate) fn start(recorders: &Arc<RequestRecorders>, started: Instant) -> Self {
        recorders.metrics.in_flight.increment(1);
        Self { recorders: Arc::clone(recorders), started, class: 0, permit: None }
    }

    pub(crate) fn set_status(&mut self, status: StatusCode) {
        self.class = usize::from(status.as_u16() / 100).min(STATUS_CLASSES.len() - 1);
    }
}

impl Drop for InFlightRequest {
    fn drop(&mut self) {
        let metrics = &self.recorders.metrics;
        metrics.in_flight.decrement(1);
        metrics.duration.record(self.started.elapsed());
        metrics.requests_by_class[self.class].increment(1);
    }
}
