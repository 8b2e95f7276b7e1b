//! Receives the result of each run of a schedule, and measures the time between them.

use std::ops::Range;

use onrush_tests::cluster::TIMEOUT;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::{Instant, timeout},
};
use tokio_util::task::AbortOnDropHandle;

pub(super) struct TickReceiver {
    url: String,
    arrivals: watch::Sender<Vec<Instant>>,
    _listener: AbortOnDropHandle<()>,
}

impl TickReceiver {
    pub(super) async fn start() -> std::io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}/", listener.local_addr()?);
        let arrivals = watch::Sender::new(Vec::new());
        let recorder = arrivals.clone();
        let task = tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                tokio::spawn(receive(connection, recorder.clone()));
            }
        });
        Ok(Self { url, arrivals, _listener: AbortOnDropHandle::new(task) })
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Waits for one more run, for a while.
    pub(super) async fn wait_for_next(&self) {
        let _has_arrived = timeout(TIMEOUT, self.arrivals.subscribe().changed()).await.is_ok();
    }

    /// The longest time without a run, between the first one and now. `None` if there was no run.
    pub(super) fn longest_gap(&self) -> Option<Range<Instant>> {
        let mut times = self.arrivals.borrow().clone();
        times.push(Instant::now());
        times.array_windows().map(|&[start, end]| start..end).max_by_key(|gap| gap.end - gap.start)
    }
}

/// Takes one result, which is a JSON document.
async fn receive(mut connection: TcpStream, arrivals: watch::Sender<Vec<Instant>>) -> std::io::Result<()> {
    let mut request = Vec::new();
    while connection.read_buf(&mut request).await? > 0 {
        let body = request.windows(4).position(|end| end == b"\r\n\r\n").map(|end| &request[end + 4..]);
        if body.is_some_and(|body| serde_json::from_slice::<serde_json::Value>(body).is_ok()) {
            arrivals.send_modify(|arrivals| arrivals.push(Instant::now()));
            return connection.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").await;
        }
    }
    Ok(())
}
