//! A saved context knows the nodes of its cluster, and connects to another one if its own address does not answer.

use futures::future::select_ok;
use onrush_proto::v1::StatusReply;
use onrush_types::Code;
use parking_lot::Mutex;

use super::{ApiClient, ConnectionOptions};
use crate::{
    contexts::{Contexts, SavedContext},
    error::CliError,
    output,
};

/// More than a cluster has voters, and few enough to try them concurrently.
const MAX_NODES: usize = 16;

/// The nodes of a saved context.
#[derive(Debug)]
pub(super) struct ContextNodes {
    pub(super) name: String,
    cluster: Option<String>,
    nodes: Vec<String>,
    /// The address that answered last. A command may connect many times, and must not wait for a dead node each time.
    preferred: Mutex<String>,
}

/// The API addresses to save, voters first.
pub(crate) fn list_node_addresses(status: &StatusReply) -> Vec<String> {
    let mut nodes: Vec<_> = status.nodes.iter().filter(|node| !node.api.is_empty()).collect();
    nodes.sort_by_key(|node| (!node.voter, node.id));
    nodes.into_iter().take(MAX_NODES).map(|node| node.api.clone()).collect()
}

impl ContextNodes {
    pub(super) fn new(name: &str, saved: &SavedContext) -> Self {
        Self {
            name: name.to_owned(),
            cluster: saved.cluster.clone(),
            nodes: saved.nodes.clone(),
            preferred: Mutex::new(saved.api.clone()),
        }
    }

    /// Connects to a node that has just answered. Only a status request is ever repeated on another node.
    pub(super) async fn connect(&self, options: &ConnectionOptions) -> Result<ApiClient, CliError> {
        let preferred = self.preferred.lock().clone();
        let error = match self.probe(options, &preferred).await {
            Ok(client) => return Ok(client),
            Err(error @ (CliError::Usage(_) | CliError::Failed { code: Code::Unauthenticated, .. })) => {
                return Err(error);
            }
            Err(error) => error,
        };

        let others: Vec<_> = self.nodes.iter().chain([&options.api]).filter(|api| **api != preferred).collect();
        if others.is_empty() {
            return Err(error);
        }
        let probes = others
            .into_iter()
            .map(|api| Box::pin(async move { self.probe(options, api).await.map(|client| (api, client)) }));
        let Ok(((api, client), _slower)) = select_ok(probes).await else { return Err(error) };
        output::print_note(format_args!("note: {preferred} does not respond; using {api}"));
        self.preferred.lock().clone_from(api);
        Ok(client)
    }

    async fn probe(&self, options: &ConnectionOptions, api: &str) -> Result<ApiClient, CliError> {
        let client = options.connect_to(api).await?;
        let status = match client.brief_status().await.map_err(CliError::from) {
            Ok(status) => status,
            // The node has accepted the token, so it belongs to the cluster.
            Err(CliError::Failed { code: Code::Forbidden, .. }) => return Ok(client),
            Err(error) => return Err(error),
        };
        // A node's address, such as one on loopback, may lead to another cluster from here.
        if api != options.api && self.cluster.as_ref() != Some(&status.cluster) {
            return Err(CliError::Unreachable(format!("{api} belongs to another cluster")));
        }
        // The command works without the file, which may be read-only.
        let _unsaved = self.save_nodes(&options.api, &status).is_err();
        Ok(client)
    }

    fn save_nodes(&self, api: &str, status: &StatusReply) -> Result<(), CliError> {
        let nodes = list_node_addresses(status);
        if nodes.is_empty() || (nodes == self.nodes && self.cluster.as_ref() == Some(&status.cluster)) {
            return Ok(());
        }
        let mut contexts = Contexts::read()?;
        let Some(saved) = contexts.saved.get_mut(&self.name).filter(|saved| saved.api == api) else { return Ok(()) };
        saved.cluster = Some(status.cluster.clone());
        saved.nodes = nodes;
        contexts.write()
    }
}
