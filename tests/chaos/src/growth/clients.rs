//! Clients that write keys and objects and send calls through all nodes in turn, and check afterwards that nothing
//! acknowledged is lost.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, ensure};
use http::{Method, Request};
use onrush_client::{ApiClient, ClientOptions};
use onrush_tests::{cluster::TIMEOUT, wait};
use reqwest::Body;
use tokio::{
    sync::RwLock,
    task::JoinSet,
    time::{MissedTickBehavior, interval},
};
use tokio_util::sync::CancellationToken;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Key,
    Object,
    AsyncCall,
    SyncCall,
}

/// Each client's operation, and how often it is sent.
const CLIENTS: [(Operation, Duration); 4] = [
    (Operation::Key, Duration::from_millis(50)),
    (Operation::Object, Duration::from_millis(200)),
    (Operation::AsyncCall, Duration::from_millis(200)),
    (Operation::SyncCall, Duration::from_millis(20)),
];

struct ServingNode {
    name: String,
    api: ApiClient,
    gateway: ApiClient,
}

/// The nodes that clients use. Each request holds the lock, so that a node is removed only between requests.
#[derive(Clone, Default)]
pub(super) struct Clients(Arc<RwLock<Vec<ServingNode>>>);

/// What one client has sent.
pub(super) struct SentRequests {
    operation: Operation,
    /// The path of each acknowledged request's result, with the body that it must have.
    acknowledged: Vec<(String, Option<String>)>,
    failures: Vec<String>,
}

pub(super) struct RunningLoad {
    stop: CancellationToken,
    clients: JoinSet<SentRequests>,
}

impl RunningLoad {
    pub(super) async fn finish(mut self) -> anyhow::Result<Vec<SentRequests>> {
        self.stop.cancel();
        let mut sent = Vec::new();
        while let Some(requests) = self.clients.join_next().await {
            sent.push(requests?);
        }
        Ok(sent)
    }
}

impl Clients {
    /// Uses a node from now on.
    pub(super) async fn add_node(
        &self,
        name: &str,
        api: &ClientOptions,
        gateway: &ClientOptions,
    ) -> anyhow::Result<()> {
        let api = ApiClient::connect(api).await?;
        let gateway = ApiClient::connect(gateway).await?;
        self.0.write().await.push(ServingNode { name: name.to_owned(), api, gateway });
        Ok(())
    }

    /// Returns when no request is on its way to this node.
    pub(super) async fn remove_node(&self, name: &str) {
        self.0.write().await.retain(|node| node.name != name);
    }

    /// Starts the clients, once each operation has succeeded.
    pub(super) async fn start(&self) -> RunningLoad {
        let stop = CancellationToken::new();
        let mut clients = JoinSet::new();
        for (operation, pause) in CLIENTS {
            let succeeds = async || self.send(operation, 0).await.map_err(|error| format!("{error:#}"));
            wait::until("the first request", TIMEOUT, succeeds).await;
            clients.spawn(self.clone().run_client(operation, pause, stop.clone()));
        }
        RunningLoad { stop, clients }
    }

    async fn run_client(self, operation: Operation, pause: Duration, stop: CancellationToken) -> SentRequests {
        let mut sent = SentRequests { operation, acknowledged: Vec::new(), failures: Vec::new() };
        let mut ticks = interval(pause);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for number in 1.. {
            if stop.run_until_cancelled(ticks.tick()).await.is_none() {
                break;
            }
            match self.send(operation, number).await {
                Ok(result) => sent.acknowledged.push(result),
                Err(error) => sent.failures.push(format!("{error:#}")),
            }
        }
        sent
    }

    /// Returns the path of the result, and the body that it must have.
    async fn send(&self, operation: Operation, number: usize) -> anyhow::Result<(String, Option<String>)> {
        let nodes = self.0.read().await;
        let node = &nodes[number % nodes.len()];
        let sent = async {
            match operation {
                Operation::Key | Operation::Object => {
                    let kind = if operation == Operation::Key { "keys" } else { "objects" };
                    let path = format!("/v1/{kind}/growth/{number}");
                    let value = format!("value {number}");
                    request(&node.api, Method::PUT, &path, value.clone()).await.map(|_| (path, Some(value)))
                }
                Operation::AsyncCall => {
                    let accepted = request(&node.api, Method::POST, "/v1/calls?function=hello", String::new()).await?;
                    let accepted: serde_json::Value = serde_json::from_str(&accepted)?;
                    let id = accepted["id"].as_str().context("an accepted call has no id")?;
                    Ok((format!("/v1/calls/{id}/result?wait=30s"), None))
                }
                Operation::SyncCall => {
                    request(&node.gateway, Method::GET, "/function/hello", String::new()).await?;
                    Ok((String::new(), None))
                }
            }
        };
        sent.await.with_context(|| format!("through {}", node.name))
    }

    /// Prints the figures, and checks that nothing acknowledged is lost and that no synchronous call has failed.
    pub(super) async fn verify(&self, sent: &[SentRequests]) -> anyhow::Result<()> {
        let nodes = self.0.read().await;
        let api = &nodes.first().context("no node is left")?.api;
        let mut violations = Vec::new();
        for SentRequests { operation, acknowledged, failures } in sent {
            let mut lost = Vec::new();
            for (path, expected) in acknowledged.iter().filter(|_| *operation != Operation::SyncCall) {
                match request(api, Method::GET, path, String::new()).await {
                    Ok(body) if expected.as_ref().map_or_else(|| body.contains("Hello"), |value| *value == body) => {}
                    found => lost.push(format!("{path}: {found:?}")),
                }
            }

            println!(
                "  {operation:?}: acknowledged: {}, failed: {}, lost: {}",
                acknowledged.len(),
                failures.len(),
                lost.len()
            );
            failures.iter().take(3).for_each(|failure| println!("    {failure}"));
            violations.extend(lost.first().map(|first| format!("lost {first}")));
            if *operation == Operation::SyncCall {
                violations.extend(failures.first().map(|first| format!("a synchronous call failed: {first}")));
            }
            if acknowledged.len() < failures.len() * 10 + 10 {
                violations.push(format!("too few requests of the kind {operation:?} succeeded"));
            }
        }
        ensure!(violations.is_empty(), "{}", violations.join("; "));
        Ok(())
    }
}

/// Returns the body of a successful response.
async fn request(client: &ApiClient, method: Method, path: &str, body: String) -> anyhow::Result<String> {
    let request = Request::builder().method(method).uri(path).body(Body::from(body))?;
    Ok(client.send(request).await?.text().await?)
}
