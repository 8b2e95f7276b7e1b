//! An open loop: requests are sent when they are due, over as many connections as that takes, up to a limit. Latencies
//! count from the due time, so they include the wait for a server that has stalled (no coordinated omission).

use std::{cell::RefCell, rc::Rc, time::Duration};

use anyhow::Context as _;
use bytes::Bytes;
use http::{Method, Uri};
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng};
use tokio::{
    task::LocalSet,
    time::{Instant, sleep_until, timeout},
};

use super::http_connection::{HttpConnection, build_request};
use crate::statistics::LatencyHistogram;

/// A request without a reply fails after this long.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);

/// Requests at a steady rate. All times count from the start of the run.
#[derive(Debug, Clone)]
pub(crate) struct RequestStream {
    /// Requested in turns.
    pub(crate) urls: Vec<Uri>,
    /// Sent as a POST; empty for a GET.
    pub(crate) body: Bytes,
    /// Requests per second, with exponential gaps between them.
    pub(crate) rate: f64,
    pub(crate) begin: Duration,
    pub(crate) end: Duration,
    /// A request fails at once if this many connections are in use when it is due.
    pub(crate) max_connections: usize,
}

/// The outcome of one request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RequestSample {
    /// When it was due, from the start of the run.
    pub(crate) due: Duration,
    /// From the due time to the last byte of the reply.
    pub(crate) latency: Duration,
    /// From the due time to when it was sent. This is the generator's own share of the latency.
    pub(crate) send_delay: Duration,
    /// 0 if there was no reply.
    pub(crate) status: u16,
    /// The number in the name of the node that ran it (2 for `n2`). 0 if the reply does not name a node.
    pub(crate) node: u8,
}

impl RequestSample {
    pub(crate) const fn is_success(&self) -> bool {
        self.status >= 200 && self.status < 300
    }

    /// When the reply was complete, from the start of the run.
    pub(crate) fn completed_at(&self) -> Duration {
        self.due + self.latency
    }
}

/// Sends all streams at the same time, and returns the samples of each, sorted by due time. Each stream has its own
/// thread on the caller's core, so that none delays the handling of another's replies.
pub(crate) async fn run(streams: Vec<RequestStream>) -> anyhow::Result<Vec<Vec<RequestSample>>> {
    let start = Instant::now();
    let mut running = Vec::new();
    for (index, stream) in streams.into_iter().enumerate() {
        let (sender, samples) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().name(format!("open-loop-{index}"));
        let send = move || drop(sender.send(run_stream(stream, start, index as u64)));
        thread.spawn(send).context("cannot start a thread")?;
        running.push(samples);
    }
    let mut all_samples = Vec::new();
    for samples in running {
        all_samples.push(samples.await.context("a thread of the load generator panicked")??);
    }
    Ok(all_samples)
}

fn run_stream(stream: RequestStream, start: Instant, seed: u64) -> anyhow::Result<Vec<RequestSample>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().event_interval(13).build()?;
    Ok(LocalSet::new().block_on(&runtime, send_requests(stream, start, seed)))
}

/// The connections of a stream, and its samples so far.
#[derive(Default)]
struct StreamState {
    /// With the index of the URL that each belongs to.
    idle_connections: Vec<(usize, HttpConnection)>,
    in_flight: usize,
    samples: Vec<RequestSample>,
}

async fn send_requests(stream: RequestStream, start: Instant, seed: u64) -> Vec<RequestSample> {
    let state = Rc::new(RefCell::new(StreamState::default()));
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut due = stream.begin;
    for number in 0_usize.. {
        let gap: f64 = -(1.0 - rng.random::<f64>()).ln() / stream.rate;
        due += Duration::from_secs_f64(gap);
        if due >= stream.end {
            break;
        }
        wait_until(start + due).await;
        let url_index = number % stream.urls.len();
        let url = stream.urls[url_index].clone();
        if state.borrow().in_flight >= stream.max_connections {
            let delay = start.elapsed().saturating_sub(due);
            let sample = RequestSample { due, latency: delay, send_delay: delay, status: 0, node: 0 };
            state.borrow_mut().samples.push(sample);
            continue;
        }
        state.borrow_mut().in_flight += 1;
        let state = Rc::clone(&state);
        let body = stream.body.clone();
        tokio::task::spawn_local(async move {
            let send_delay = start.elapsed().saturating_sub(due);
            let reply = timeout(REQUEST_TIMEOUT, send_request(&state, url_index, &url, body)).await;
            let (status, node) = reply.ok().and_then(Result::ok).unwrap_or((0, 0));
            let latency = start.elapsed().saturating_sub(due);
            let mut state = state.borrow_mut();
            state.in_flight -= 1;
            state.samples.push(RequestSample { due, latency, send_delay, status, node });
        });
    }
    while state.borrow().in_flight > 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let mut samples = std::mem::take(&mut state.borrow_mut().samples);
    samples.sort_by_key(|sample| sample.due);
    samples
}

/// Waits with a precision of microseconds. Tokio's timer has one of milliseconds, so the last two are a busy loop.
async fn wait_until(due: Instant) {
    const BUSY_WAIT: Duration = Duration::from_millis(2);
    loop {
        let now = Instant::now();
        if now >= due {
            return;
        }
        if due - now > BUSY_WAIT {
            sleep_until(due - BUSY_WAIT).await;
        } else {
            tokio::task::yield_now().await;
        }
    }
}

/// Returns the status, and the number of the node.
async fn send_request(
    state: &RefCell<StreamState>,
    url_index: usize,
    url: &Uri,
    body: Bytes,
) -> anyhow::Result<(u16, u8)> {
    let idle = {
        let mut state = state.borrow_mut();
        let is_usable = |(index, connection): &(usize, HttpConnection)| *index == url_index && connection.is_open();
        let position = state.idle_connections.iter().rposition(is_usable);
        position.map(|position| state.idle_connections.swap_remove(position).1)
    };
    let mut connection = match idle {
        Some(connection) => connection,
        None => HttpConnection::open(url).await?,
    };
    let method = if body.is_empty() { Method::GET } else { Method::POST };
    let reply = connection.send(build_request(method, url, body)?).await?;
    let node = reply.header("x-onrush-node").and_then(|name| name.trim_start_matches('n').parse().ok()).unwrap_or(0);
    state.borrow_mut().idle_connections.push((url_index, connection));
    Ok((reply.status.as_u16(), node))
}

/// The latencies of successful requests.
pub(crate) fn success_latencies<'a>(samples: impl IntoIterator<Item = &'a RequestSample>) -> LatencyHistogram {
    LatencyHistogram::new(samples.into_iter().filter(|sample| sample.is_success()).map(|sample| sample.latency))
}

/// The latencies of all requests. A failed one counts as if it had taken until the timeout.
pub(crate) fn latencies_with_failures<'a>(samples: impl IntoIterator<Item = &'a RequestSample>) -> LatencyHistogram {
    let latency = |sample: &RequestSample| if sample.is_success() { sample.latency } else { REQUEST_TIMEOUT };
    LatencyHistogram::new(samples.into_iter().map(latency))
}

/// How late requests were sent, which is what the generator adds to every latency.
pub(crate) fn send_delays(samples: &[RequestSample]) -> LatencyHistogram {
    LatencyHistogram::new(samples.iter().map(|sample| sample.send_delay))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requests_are_sent_when_they_are_due_even_if_the_server_never_replies() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url: Uri = format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap();
        let stream = RequestStream {
            urls: vec![url],
            body: Bytes::new(),
            rate: 2_000.0,
            begin: Duration::ZERO,
            end: Duration::from_millis(200),
            max_connections: 0,
        };
        let samples = run(vec![stream]).await.unwrap().remove(0);
        assert!((250..=550).contains(&samples.len()), "{} requests were sent", samples.len());
        assert!(samples.iter().all(|sample| sample.status == 0 && !sample.is_success()));
        assert!(success_latencies(&samples).percentile_ms(50.0).is_nan());
        assert!(latencies_with_failures(&samples).percentile_ms(50.0) > 30_000.0);
    }

    #[tokio::test]
    async fn a_latency_counts_from_the_due_time() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url: Uri = format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap();
        tokio::spawn(crate::plain_server::serve(listener, 8));
        let stream = RequestStream {
            urls: vec![url],
            body: Bytes::new(),
            rate: 100.0,
            begin: Duration::ZERO,
            end: Duration::from_millis(300),
            max_connections: usize::MAX,
        };
        let overdue = Duration::from_secs(10);
        let start = Instant::now() - stream.end - overdue;

        let samples = LocalSet::new().run_until(send_requests(stream, start, 0)).await;

        assert!(!samples.is_empty());
        for sample in samples {
            assert!(sample.is_success(), "{sample:?}");
            assert!(sample.latency >= sample.send_delay && sample.send_delay >= overdue, "{sample:?}");
        }
    }
}
