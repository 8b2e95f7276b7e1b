//! A client of the nodes' REST API, which uses routes as registers: the value is in the route's path. A route is the
//! smallest thing that the catalog replicates.

use std::time::Duration;

use anyhow::ensure;
use onrush_linearizability::OperationOutcome;
use reqwest::StatusCode;
use serde_json::{Value, json};

/// Nodes answer a write after 10 s at the latest.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(11);
/// The target of every route.
pub(crate) const FUNCTION: &str = "counted";
/// Error codes that prove that a write had no effect.
const NO_EFFECT: [&str; 8] =
    ["bad_request", "unavailable", "overloaded", "rate_limited", "conflict", "not_found", "too_large", "behind"];

#[derive(Clone)]
pub(crate) struct ApiClient(reqwest::Client);

impl ApiClient {
    pub(crate) fn new() -> anyhow::Result<Self> {
        build_http_client(1).map(Self)
    }

    /// The underlying HTTP client.
    pub(crate) fn http(&self) -> &reqwest::Client {
        &self.0
    }

    /// Writes a value, which has to be unique.
    pub(crate) async fn write(&self, api: &str, name: &str, value: u64) -> OperationOutcome {
        let route = json!({ "path": format!("/{name}/{value}"), "function": FUNCTION });
        match self.0.put(route_url(api, name)).json(&route).send().await {
            Ok(reply) if reply.status().is_success() => OperationOutcome::Written,
            Ok(reply) => {
                let error: Value = reply.json().await.unwrap_or_default();
                let had_no_effect = error["code"].as_str().is_some_and(|code| NO_EFFECT.contains(&code));
                if had_no_effect { OperationOutcome::Refused } else { OperationOutcome::Unknown }
            }
            Err(error) if error.is_connect() => OperationOutcome::Refused,
            Err(_) => OperationOutcome::Unknown,
        }
    }

    /// A linearizable read.
    pub(crate) async fn read(&self, api: &str, name: &str) -> OperationOutcome {
        let Ok(reply) = self.0.get(format!("{}?fresh=true", route_url(api, name))).send().await else {
            return OperationOutcome::Unknown;
        };
        match reply.status() {
            StatusCode::OK => {}
            StatusCode::NOT_FOUND => return OperationOutcome::Found(None),
            _ => return OperationOutcome::Unknown,
        }
        let route: Value = reply.json().await.unwrap_or_default();
        route_value(&route).map_or(OperationOutcome::Unknown, |value| OperationOutcome::Found(Some(value)))
    }

    /// The names and values that a node has in its local catalog.
    pub(crate) async fn local_values(&self, api: &str) -> anyhow::Result<Vec<(String, u64)>> {
        let reply = self.0.get(format!("{api}/v1/routes")).send().await?.error_for_status()?;
        let routes: Vec<Value> = reply.json().await?;
        let name_and_value = |route: &Value| Some((route["name"].as_str()?.to_owned(), route_value(route)?));
        Ok(routes.iter().filter_map(name_and_value).collect())
    }

    /// Removes a node from the cluster.
    pub(crate) async fn remove_node(&self, api: &str, name: &str) -> anyhow::Result<()> {
        let reply = self.0.delete(format!("{api}/v1/nodes/{name}")).send().await?;
        let status = reply.status();
        let body = reply.text().await.unwrap_or_default();
        ensure!(status.is_success(), "{name} was not removed: {body}");
        Ok(())
    }

    /// The cluster's status as a node sees it.
    pub(crate) async fn cluster_status(&self, api: &str) -> anyhow::Result<Value> {
        let request = self.0.get(format!("{api}/v1/cluster")).timeout(Duration::from_secs(2));
        Ok(request.send().await?.error_for_status()?.json().await?)
    }
}

/// A client whose timeouts are multiplied by `patience`.
pub(crate) fn build_http_client(patience: u32) -> anyhow::Result<reqwest::Client> {
    let http = reqwest::Client::builder().timeout(REQUEST_TIMEOUT * patience);
    // The machine's proxy cannot reach the nodes.
    Ok(http.connect_timeout(Duration::from_secs(1) * patience).no_proxy().build()?)
}

fn route_url(api: &str, name: &str) -> String {
    format!("{api}/v1/namespaces/default/routes/{name}")
}

fn route_value(route: &Value) -> Option<u64> {
    route["path"].as_str()?.rsplit('/').next()?.parse().ok()
}
