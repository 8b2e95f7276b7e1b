//! A deploy waits for a node that is starting, because scripts and people deploy right after they start a cluster.

use std::{error::Error as _, time::Duration};

use onrush_client::ClientError;
use onrush_proto::peers::never_connected;
use tokio::time::{Instant, sleep, timeout};

use super::ConnectionOptions;
use crate::{args::OutputFormat, error::http_status, output};

const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Docker accepts connections at a published port before the node listens, and closes them.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(2);
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A reply that may change soon.
enum StartSign {
    /// The node says what it waits for.
    Waiting(String),
    ConnectionClosed,
}

impl ConnectionOptions {
    /// Returns once the node is not starting, or after a minute. The command itself reports all errors.
    pub(crate) async fn wait_for_start(&self, format: OutputFormat) {
        // A saved context uses another node instead.
        if self.is_saved() {
            return;
        }
        let started = Instant::now();
        let mut last_reply = None;
        while started.elapsed() < START_TIMEOUT {
            match timeout(REPLY_TIMEOUT, self.find_start_sign()).await {
                Ok(Some(StartSign::Waiting(why))) => {
                    if last_reply.is_none() && format == OutputFormat::Table {
                        output::print_note(format_args!("waiting for {}: {why}", self.api));
                    }
                    last_reply = Some(Instant::now());
                }
                Ok(Some(StartSign::ConnectionClosed)) if last_reply.unwrap_or(started).elapsed() < LISTEN_TIMEOUT => {}
                Err(_) if last_reply.is_some() => {}
                Ok(_) | Err(_) => return,
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn find_start_sign(&self) -> Option<StartSign> {
        let client = self.connect_to(&self.api).await.ok()?;
        let Err(ClientError::Grpc(status)) = client.brief_status().await else { return None };
        if status.source().is_some() {
            return (!never_connected(&status)).then_some(StartSign::ConnectionClosed);
        }
        // tonic gives a proxy's 502 the same code.
        let is_starting = status.code() == tonic::Code::Unavailable && http_status(&status).is_none();
        is_starting.then(|| StartSign::Waiting(status.message().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };

    use axum::{
        Router,
        body::Body,
        response::{IntoResponse as _, Response},
    };
    use tokio::net::TcpListener;
    use tonic::Status;

    use super::*;

    /// The number of requests in a wait for a server that closes its first connection, and then gives these replies.
    async fn count_requests(reply: fn(usize) -> Response) -> usize {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let api = listener.local_addr().unwrap().to_string();
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&requests);
        let answer = move || std::future::ready(reply(counter.fetch_add(1, Ordering::Relaxed)));
        tokio::spawn(async move {
            let (closed, _) = listener.accept().await.unwrap();
            closed.readable().await.unwrap();
            drop(closed);
            axum::serve(listener, Router::new().fallback(answer)).await.unwrap();
        });
        ConnectionOptions { api, token: None, ca: None, context: None }.wait_for_start(OutputFormat::Json).await;
        requests.load(Ordering::Relaxed)
    }

    #[tokio::test]
    async fn the_wait_lasts_until_the_node_has_started() {
        let reply = |number| match number {
            0 | 1 => Status::unavailable("the node is starting").into_http::<Body>(),
            _ => Status::permission_denied("this token may only deploy").into_http::<Body>(),
        };
        assert_eq!(count_requests(reply).await, 3);
    }

    #[tokio::test]
    async fn a_proxy_without_a_node_is_not_waited_for() {
        assert_eq!(count_requests(|_| http::StatusCode::BAD_GATEWAY.into_response()).await, 1);
    }
}
