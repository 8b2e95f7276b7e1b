//! Sends spans to a collector, with the retries that OTLP/gRPC prescribes.

use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, trace_service_client::TraceServiceClient,
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};

use super::CollectorUrl;

/// How long the collector may take to accept a request.
pub(super) const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// The backoff before each retry. Together they outlast a restart of the collector.
const BACKOFFS: [Duration; 5] = [
    Duration::from_millis(200),
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(4),
    Duration::from_secs(8),
];

pub(super) struct Collector(TraceServiceClient<Channel>);

impl Collector {
    /// Connects with the first request.
    pub(super) fn new(url: &CollectorUrl) -> Self {
        let endpoint = Endpoint::from(url.uri().clone()).connect_timeout(SEND_TIMEOUT);
        Self(TraceServiceClient::new(endpoint.connect_lazy()))
    }

    /// Returns what the collector has rejected, which must not be sent again. `stop` ends the backoff and the retries.
    pub(super) async fn export(
        &self,
        request: &ExportTraceServiceRequest,
        stop: &CancellationToken,
    ) -> Result<ExportTracePartialSuccess, Status> {
        for backoff in BACKOFFS {
            match self.export_once(request.clone()).await {
                Err(status) if is_retryable(&status) && !stop.is_cancelled() => {
                    stop.run_until_cancelled(sleep(backoff)).await;
                }
                result => return result,
            }
        }
        self.export_once(request.clone()).await
    }

    async fn export_once(&self, request: ExportTraceServiceRequest) -> Result<ExportTracePartialSuccess, Status> {
        let response = timeout(SEND_TIMEOUT, self.0.clone().export(request)).await;
        let response =
            response.map_err(|_| Status::deadline_exceeded(format!("no response within {SEND_TIMEOUT:?}")))?;
        Ok(response?.into_inner().partial_success.unwrap_or_default())
    }
}

fn is_retryable(status: &Status) -> bool {
    // A collector that expects to recover from exhaustion attaches `RetryInfo`.
    let may_recover = status.code() == Code::ResourceExhausted && !status.details().is_empty();
    may_recover
        || matches!(
            status.code(),
            Code::Cancelled
                | Code::DeadlineExceeded
                | Code::Aborted
                | Code::OutOfRange
                | Code::Unavailable
                | Code::DataLoss
        )
}
