//! Serves one connection, from its first byte to its last.

use std::{future::poll_fn, pin::pin, sync::Arc, task::Poll, time::Duration};

use http::{Request, Response};
use http_body::Body;
use hyper::{body::Incoming, rt::Executor, service::Service};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::conn::auto,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::Instant,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::debug;

use crate::{
    Config, PeerAddress,
    activity::{ConnectionActivity, TimeoutVerdict, Timeouts},
    held::{DetachableStream, DetachedResponse, HeldCounts},
    malformed_head::RefusalLog,
    monitored_stream::MonitoredStream,
    service::MonitoredService,
};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Time that an idle peer has to answer a graceful close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the requests of HTTP/2 connections as tasks that the server can wait for.
#[derive(Clone)]
pub(crate) struct RequestExecutor(pub(crate) TaskTracker);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for RequestExecutor {
    fn execute(&self, request: F) {
        self.0.spawn(request);
    }
}

/// Serves the connections of a listener with its limits.
pub(crate) struct ConnectionServer {
    builder: auto::Builder<RequestExecutor>,
    timeouts: Timeouts,
    discard_timeout: Duration,
    min_reply_progress: usize,
    max_resets: u32,
    max_head_bytes: usize,
    refusal_log: RefusalLog,
    pub(crate) held_counts: Arc<HeldCounts>,
}

impl ConnectionServer {
    pub(crate) fn new(config: &Config, request_tasks: TaskTracker) -> Self {
        let mut builder = auto::Builder::new(RequestExecutor(request_tasks));
        let max_head_bytes = config.max_header_bytes.max(8_192);
        // `activity.rs` explains why hyper's header timeout is off.
        builder.http1().timer(TokioTimer::new()).header_read_timeout(None).max_buf_size(max_head_bytes);
        if config.max_headers != 100 {
            builder.http1().max_headers(config.max_headers);
        }
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(config.http2_max_streams)
            .max_header_list_size(config.http2_max_header_list_bytes)
            .initial_stream_window_size(config.http2_stream_window_bytes)
            .initial_connection_window_size(config.http2_connection_window_bytes)
            .max_frame_size(config.http2_max_frame_bytes.clamp(16 << 10, (16 << 20) - 1))
            .max_send_buf_size(config.http2_send_buffer_bytes)
            .max_pending_accept_reset_streams(config.http2_max_pending_resets)
            .max_local_error_reset_streams(config.http2_max_error_resets)
            .keep_alive_interval(config.http2_ping_interval)
            .keep_alive_timeout(config.http2_ping_timeout);
        let timeouts = Timeouts {
            head: config.header_read_timeout,
            idle: config.keep_alive_idle,
            write: config.write_stall_timeout,
            reply: config.reply_stall_timeout,
        };
        let min_reply_progress = u128::from(config.reply_min_rate) * config.reply_stall_timeout.as_millis() / 1_000;
        let min_reply_progress = usize::try_from(min_reply_progress).unwrap_or(usize::MAX).max(1);
        Self {
            builder,
            timeouts,
            discard_timeout: config.discard_timeout,
            min_reply_progress,
            max_resets: config.http2_max_resets,
            max_head_bytes,
            refusal_log: RefusalLog::new(),
            held_counts: Arc::default(),
        }
    }

    /// The activity of a connection that starts now.
    pub(crate) fn new_activity(&self) -> Arc<ConnectionActivity> {
        Arc::new(ConnectionActivity::new(Instant::now(), self.min_reply_progress, Arc::clone(&self.held_counts)))
    }

    fn log_failure(&self, activity: &ConnectionActivity, peer: PeerAddress, error: &BoxError) {
        match activity.head_refusal.get() {
            Some(refusal) => self.refusal_log.record(*refusal, peer, error),
            None => debug!(peer = %peer.0, %error, "connection failed"),
        }
    }

    /// Serves one connection until it ends, exceeds a timeout or limit, or is drained. Returns early with a held
    /// response that has taken over the stream.
    pub(crate) async fn serve<T, S, B>(
        &self,
        stream: T,
        service: S,
        peer: PeerAddress,
        activity: Arc<ConnectionActivity>,
        drain: CancellationToken,
    ) -> Option<DetachedResponse>
    where
        T: AsyncRead + AsyncWrite + Send + Unpin + 'static,
        S: Service<Request<Incoming>, Response = Response<B>>,
        S::Future: Send + 'static,
        S::Error: Into<BoxError>,
        B: Body + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError>,
    {
        let stream = DetachableStream::new(stream, Arc::clone(&activity), self.timeouts.write);
        let stream = TokioIo::new(MonitoredStream::new(stream, Arc::clone(&activity), self.max_head_bytes));
        let service =
            MonitoredService { inner: service, activity: Arc::clone(&activity), discard_timeout: self.discard_timeout };
        let mut connection = pin!(self.builder.serve_connection_with_upgrades(stream, service));
        let mut next_check = pin!(tokio::time::sleep(self.timeouts.shortest()));
        let mut is_draining = false;
        let mut is_closing = false;
        loop {
            tokio::select! {
                biased;
                result = connection.as_mut() => {
                    if let Err(error) = result {
                        self.log_failure(&activity, peer, &error);
                    }
                    return None;
                }
                // The connection's own poll makes it ready.
                response = poll_fn(|_| activity.held.take_response().map_or(Poll::Pending, Poll::Ready)) => {
                    return Some(response);
                }
                // Each reset wakes the connection's task, so this needs no waker of its own.
                () = poll_fn(|_| {
                    if activity.exceeds_cancellations(self.max_resets) { Poll::Ready(()) } else { Poll::Pending }
                }) => {
                    debug!(peer = %peer.0, "connection aborted: the peer resets most of its requests");
                    return None;
                }
                () = drain.cancelled(), if !is_draining => {
                    is_draining = true;
                    connection.as_mut().graceful_shutdown();
                }
                () = next_check.as_mut() => match activity.check_timeouts(Instant::now(), self.timeouts) {
                    TimeoutVerdict::CheckAgainAt(when) => next_check.as_mut().reset(when),
                    TimeoutVerdict::Abort(reason) => {
                        debug!(peer = %peer.0, reason, "connection aborted");
                        return None;
                    }
                    // The peer has not answered the graceful close in time.
                    TimeoutVerdict::CloseIdle if is_closing => return None,
                    TimeoutVerdict::CloseIdle => {
                        is_closing = true;
                        connection.as_mut().graceful_shutdown();
                        next_check.as_mut().reset(Instant::now() + CLOSE_TIMEOUT);
                    }
                },
            }
        }
    }
}
