//! The API over HTTP and JSON. Translates documents; the operations contain the rules.

mod aliases;
mod apps;
pub(crate) mod async_calls;
mod backup;
mod cache;
pub(crate) mod calls;
pub(crate) mod channels;
mod cluster;
mod commands;
mod databases;
pub(crate) mod endpoint;
mod functions;
pub(crate) mod input;
mod node;
pub(crate) mod openapi;
mod output;
mod paging;
mod routes;
mod secrets;
mod stats;
mod stores;
mod tokens;
mod triggers;
pub(crate) mod workflows;

use std::sync::Arc;

use axum::Router;

use self::endpoint::Endpoint;
use crate::Api;

/// Endpoints with a common topic: a tag in the OpenAPI document, and a section in the reference.
pub(crate) struct EndpointGroup {
    pub(crate) tag: &'static str,
    pub(crate) description: &'static str,
    pub(crate) endpoints: Vec<Endpoint>,
}

/// All endpoints, in the order of the reference.
pub(crate) fn endpoint_groups() -> Vec<EndpointGroup> {
    let group = |tag, description, endpoints| EndpointGroup { tag, description, endpoints };
    vec![
        group("functions", "Functions, their code and their logs", functions::endpoints()),
        group("aliases", "Releases and aliases", aliases::endpoints()),
        group("apps", "Applications, and the hosts and streams of namespaces", apps::endpoints()),
        group("calls", "Synchronous calls", calls::endpoints()),
        group("commands", "One-off commands in the sandbox of a program", commands::endpoints()),
        group("async-calls", "Asynchronous calls, queues and dead letters", async_calls::endpoints()),
        group("routes", "Routes and filters", routes::endpoints()),
        group("cache", "Cached responses", cache::endpoints()),
        group("secrets", "Secrets", secrets::endpoints()),
        group("stores", "Keys and objects", stores::endpoints()),
        group("databases", "PostgreSQL databases and their migrations", databases::endpoints()),
        group("channels", "Events for the subscribers of channels", channels::endpoints()),
        group("triggers", "Schedules and other triggers", triggers::endpoints()),
        group("workflows", "Workflows and their runs", workflows::endpoints()),
        group("cluster", "The cluster and its nodes", cluster::endpoints()),
        group("tokens", "Tokens", tokens::endpoints()),
        group("backup", "Backups", backup::endpoints()),
        group("stats", "Live numbers", stats::endpoints()),
        group("node", "Health and metrics of a node", node::endpoints()),
    ]
}

pub(crate) fn endpoints() -> impl Iterator<Item = Endpoint> {
    endpoint_groups().into_iter().flat_map(|group| group.endpoints)
}

/// All endpoints under their paths.
pub(crate) fn router() -> Router<Arc<Api>> {
    endpoints().fold(Router::new(), |router, endpoint| router.route(&endpoint.path, endpoint.handler))
}

#[cfg(test)]
mod tests;
