//! The signal for autoscalers as a gauge. Only control nodes export it, since each collection asks all nodes.

use std::{sync::Arc, time::Duration};

use metrics::{describe_gauge, gauge};
use onrush_stats::{ReportSource, wanted_workers};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const WANTED_WORKERS: &str = "onrush_cluster_wanted_workers";

const INTERVAL: Duration = Duration::from_secs(5);

/// Updates the gauge until `stop` is cancelled.
pub(crate) async fn export_wanted_workers(
    source: Arc<dyn ReportSource>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    describe_gauge!(
        WANTED_WORKERS,
        "ephemeral workers that the demand needs beside the lasting ones; only on control nodes"
    );
    let export = async {
        loop {
            let reports = source.collect().await;
            gauge!(WANTED_WORKERS).set(wanted_workers(&reports, &source.serving_workers()));
            sleep(INTERVAL).await;
        }
    };
    stop.run_until_cancelled(export).await;
    Ok(())
}
