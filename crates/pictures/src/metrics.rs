//! Metrics of pictures.

use metrics::Counter;
use onrush_types::Label;

use crate::error::PictureError;

const REQUESTS: &str = "onrush_pictures_requests_total";
const DECODES: &str = "onrush_pictures_decodes_total";
const RESULTS: &str = "onrush_pictures_results_total";
const CACHE_BYTES: &str = "onrush_pictures_cache_bytes";

/// The handles are created once, so that a request needs no lookup.
pub(crate) struct RequestMetrics {
    served: Counter,
    refused: Counter,
    failed: Counter,
}

impl RequestMetrics {
    /// Uses the recorder that is installed now.
    pub(crate) fn new() -> Self {
        metrics::describe_counter!(
            REQUESTS,
            "requests for pictures, by `outcome`: `served`, `refused` because of their source or options, or `failed`"
        );
        metrics::describe_counter!(
            DECODES,
            "pictures that were decoded, by `namespace` and `source`: `original`, its smaller `master`, or `svg`"
        );
        metrics::describe_counter!(RESULTS, "variants and cards that were computed, by `namespace`");
        metrics::describe_gauge!(CACHE_BYTES, metrics::Unit::Bytes, "size of the results and masters on this node");
        Self {
            served: metrics::counter!(REQUESTS, "outcome" => "served"),
            refused: metrics::counter!(REQUESTS, "outcome" => "refused"),
            failed: metrics::counter!(REQUESTS, "outcome" => "failed"),
        }
    }

    pub(crate) fn count<B>(&self, outcome: &Result<http::Response<B>, PictureError>) {
        let counter = match outcome {
            Ok(response) if response.status().as_u16() < 400 => &self.served,
            Ok(_) | Err(PictureError::Refused(_)) => &self.refused,
            Err(PictureError::Failed(_)) => &self.failed,
        };
        counter.increment(1);
    }
}

pub(crate) fn count_decode(namespace: &Label, source: &'static str) {
    metrics::counter!(DECODES, "namespace" => namespace.to_string(), "source" => source).increment(1);
}

pub(crate) fn count_results(namespace: &Label, results: usize) {
    metrics::counter!(RESULTS, "namespace" => namespace.to_string()).increment(results as u64);
}

pub(crate) fn set_cache_bytes(bytes: u64) {
    metrics::gauge!(CACHE_BYTES).set(bytes as f64);
}
