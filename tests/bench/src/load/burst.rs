//! Sends many requests at the same moment, over connections that are already open.

use std::time::Duration;

use anyhow::Context as _;
use http::Uri;
use tokio::{task::JoinSet, time::Instant};

use super::http_connection::{HttpConnection, HttpReply};

/// How many connections are opened at once.
const CONNECT_BATCH: usize = 256;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The outcome of one request.
pub(crate) struct BurstReply {
    pub(crate) reply: anyhow::Result<HttpReply>,
    pub(crate) latency: Duration,
}

/// Opens a connection for each URL, then sends all requests.
pub(crate) async fn send_all(urls: &[Uri]) -> anyhow::Result<Vec<BurstReply>> {
    exchange_all(urls, |mut connection, url| async move { connection.get(&url).await }).await
}

/// Opens a connection for each URL, then runs `exchange` on all of them. It may send several requests, and returns the
/// last reply.
pub(crate) async fn exchange_all<F>(
    urls: &[Uri],
    exchange: impl Fn(HttpConnection, Uri) -> F,
) -> anyhow::Result<Vec<BurstReply>>
where
    F: Future<Output = anyhow::Result<HttpReply>> + Send + 'static,
{
    let mut connections = Vec::with_capacity(urls.len());
    for batch in urls.chunks(CONNECT_BATCH) {
        let mut opening = JoinSet::new();
        for url in batch.iter().cloned() {
            opening.spawn(async move { HttpConnection::open(&url).await.map(|connection| (connection, url)) });
        }
        while let Some(opened) = opening.join_next().await {
            connections.push(opened?.context("cannot open all connections")?);
        }
    }
    let start = Instant::now();
    let mut requests = JoinSet::new();
    for (connection, url) in connections {
        let reply = exchange(connection, url);
        requests.spawn(async move {
            let reply = tokio::time::timeout(REQUEST_TIMEOUT, reply).await;
            let reply = reply.map_err(anyhow::Error::from).and_then(|reply| reply);
            BurstReply { reply, latency: start.elapsed() }
        });
    }
    let mut replies = Vec::with_capacity(urls.len());
    while let Some(reply) = requests.join_next().await {
        replies.push(reply?);
    }
    Ok(replies)
}
