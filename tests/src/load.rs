//! A closed-loop load: a constant number of clients, each with one call at a time.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::{task::JoinSet, time::Instant};
use tokio_util::sync::CancellationToken;

/// Of the body of a successful call.
const KEPT_CHARACTERS: usize = 40;

/// A finished call.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Call {
    /// The HTTP status; `None` if there was no reply.
    pub status: Option<u16>,
    /// The node that ran it.
    pub node: String,
    /// The body of an error reply, the start of any other body, or the client's error.
    pub body: String,
    /// When it was sent, since the start of the load.
    pub sent: Duration,
    /// When it ended, since the start of the load.
    pub ended: Duration,
}

/// A running load.
pub struct Load {
    calls: Arc<Mutex<Vec<Call>>>,
    stop: CancellationToken,
    clients: JoinSet<()>,
    started: Instant,
}

impl Load {
    /// Starts this many clients, spread over `urls`.
    pub fn start(http: &reqwest::Client, urls: &[String], client_count: usize) -> Self {
        let calls = Arc::<Mutex<Vec<Call>>>::default();
        let stop = CancellationToken::new();
        let started = Instant::now();
        let mut clients = JoinSet::new();
        for url in urls.iter().cycle().take(client_count) {
            let http = http.clone();
            let url = url.clone();
            let client_calls = Arc::clone(&calls);
            let stop = stop.clone();
            clients.spawn(async move {
                while !stop.is_cancelled() {
                    let call = send_call(&http, &url, started).await;
                    client_calls.lock().expect("no panic under the lock").push(call);
                }
            });
        }
        Self { calls, stop, clients, started }
    }

    /// The time since its start.
    pub fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// The number of finished calls.
    ///
    /// # Panics
    /// Never.
    pub fn ended(&self) -> usize {
        self.calls.lock().expect("no panic under the lock").len()
    }

    /// The number of finished calls that ran on this node.
    ///
    /// # Panics
    /// Never.
    pub fn ran_on(&self, node: &str) -> usize {
        self.calls.lock().expect("no panic under the lock").iter().filter(|call| call.node == node).count()
    }

    /// Stops the load and returns all calls.
    ///
    /// # Panics
    /// If a client panicked.
    pub async fn finish(mut self) -> Vec<Call> {
        self.stop.cancel();
        while let Some(client) = self.clients.join_next().await {
            client.expect("a client does not panic");
        }
        std::mem::take(&mut *self.calls.lock().expect("no panic under the lock"))
    }
}

/// Sends one call. Errors are recorded in the result.
pub(crate) async fn send_call(http: &reqwest::Client, url: &str, started: Instant) -> Call {
    let sent = started.elapsed();
    let (status, node, body) = match fetch(http, url).await {
        Ok((status, node, body)) if (200..300).contains(&status) => {
            (Some(status), node, body.chars().take(KEPT_CHARACTERS).collect())
        }
        Ok((status, node, body)) => (Some(status), node, body),
        Err(error) => (None, String::new(), format!("{error:?}")),
    };
    Call { status, node, body, sent, ended: started.elapsed() }
}

/// Returns the status, the node that ran the call and the body.
async fn fetch(http: &reqwest::Client, url: &str) -> Result<(u16, String, String), reqwest::Error> {
    let reply = http.get(url).send().await?;
    let node = reply.headers().get("x-onrush-node").and_then(|name| name.to_str().ok()).unwrap_or_default().to_owned();
    Ok((reply.status().as_u16(), node, reply.text().await?))
}

/// The number of calls by status.
pub fn summary(calls: &[Call]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for call in calls {
        let status = call.status.map_or_else(|| "no reply".to_owned(), |status| status.to_string());
        *counts.entry(status).or_default() += 1;
    }
    counts
}
