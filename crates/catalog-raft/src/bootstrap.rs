//! How a node gets its identity: from its disk, from a cluster that admits it, or by forming a cluster.

use std::sync::Arc;

use onrush_proto::internal::join_client::JoinClient;
use onrush_seams::{Network, SystemClock, WallClock as _};
use onrush_system::LogLimit;
use onrush_trust::PrivateNetwork;
use onrush_types::{ClusterId, NodeId, RequestId};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use tracing::{info, warn};

use crate::{
    BootstrapError, ClusterFormation, Config, DataDir, JoinContext, NodeIdentity, NodeRegistration,
    seeds::{JoinDecision, SeedAnswer, decide},
};

mod admission; // requests for admission to a cluster
mod seed_requests; // what the seeds answer

/// What a node needs to join or form a cluster.
#[derive(Clone)]
pub struct BootstrapOptions {
    /// How the node should be registered.
    pub registration: NodeRegistration,
    /// The list of seeds, `host:port`, as configured; the same on every node.
    pub seeds: Vec<String>,
    /// The wanted number of voters, if this node forms the cluster.
    pub voters: u8,
    /// The keys of a private cluster; `None` with `--insecure`.
    pub trust: Option<Arc<PrivateNetwork>>,
}

/// Returns the node's identity: at once if it is on disk, otherwise after it has joined or formed a cluster, which may
/// have to wait for the seeds. The `Join` service with the same `context` must already be served.
///
/// # Errors
/// [`BootstrapError`]; each says what to do.
pub async fn find_identity(
    config: &Config,
    dir: &DataDir,
    context: &JoinContext,
    network: &Arc<dyn Network>,
    options: BootstrapOptions,
) -> Result<NodeIdentity, BootstrapError> {
    let clients = seed_requests::connect(config, network, &options)?;
    let bootstrap = Bootstrap { config, dir, context, network, clients, options };
    let identity = match dir.identity()? {
        Some(identity) => bootstrap.check_identity(identity).await?,
        None => {
            dir.check_never_started()?;
            bootstrap.join_or_form().await?
        }
    };
    context.set_identity(&identity);
    Ok(identity)
}

struct Bootstrap<'a> {
    config: &'a Config,
    dir: &'a DataDir,
    context: &'a JoinContext,
    network: &'a Arc<dyn Network>,
    /// One for each seed.
    clients: Vec<JoinClient<Channel>>,
    options: BootstrapOptions,
}

impl Bootstrap<'_> {
    /// Checks the identity on disk against the seeds. They only help a member to find others, so a seed that now
    /// belongs to another cluster is ignored, unless that has replaced this one: both would accept writes.
    async fn check_identity(&self, identity: NodeIdentity) -> Result<NodeIdentity, BootstrapError> {
        let name = &self.options.registration.name;
        if identity.name != *name {
            warn!(registered = %identity.name, configured = %name, "node keeps the name that it was registered with");
        }
        for (seed, answer) in self.options.seeds.iter().zip(self.ask_seeds().await) {
            match answer {
                SeedAnswer::Member { cluster: other, replaces: Some(own), .. } if own == identity.cluster => {
                    return Err(BootstrapError::Replaced { own, other, seed: seed.clone() });
                }
                SeedAnswer::Member { cluster: other, .. } if other != identity.cluster => {
                    warn!(seed, own = %identity.cluster, %other, "seed belongs to another cluster and is ignored");
                }
                SeedAnswer::Member { node, .. } if node == identity.node => {
                    return Err(BootstrapError::DuplicateNode { node, seed: seed.clone() });
                }
                SeedAnswer::Member { .. }
                | SeedAnswer::ThisProcess
                | SeedAnswer::Unclustered { .. }
                | SeedAnswer::Unreachable { .. } => {}
            }
        }
        Ok(identity)
    }

    /// Asks the seeds until their answers allow a decision.
    async fn join_or_form(&self) -> Result<NodeIdentity, BootstrapError> {
        let reminders = LogLimit::new(1, self.config.seed_reminder);
        loop {
            let missing = match decide(&self.options.seeds, &self.ask_seeds().await)? {
                JoinDecision::Join { cluster, seeds } => match self.join(cluster, &seeds).await? {
                    Ok(identity) => return Ok(identity),
                    Err(missing) => missing,
                },
                JoinDecision::Form if self.options.registration.roles.ephemeral => {
                    return Err(BootstrapError::EphemeralFounder);
                }
                JoinDecision::Form if self.dir.pending_join()?.is_none() => {
                    self.check_not_expected().await?;
                    return self.form_cluster();
                }
                JoinDecision::Form => vec!["the cluster that this node has asked to join".to_owned()],
                JoinDecision::Wait(missing) => missing,
            };
            self.context.set_wait_reason(&missing);
            if reminders.admit().is_some() {
                info!(missing = missing.join("; "), "waiting for the cluster");
            }
            sleep(self.config.seed_interval).await;
        }
    }

    /// Waits for requests from members of a cluster that has lost this node. They send several in a second.
    async fn check_not_expected(&self) -> Result<(), BootstrapError> {
        let mut by_request = self.context.expected_node();
        let mut by_certificate = self.options.trust.as_ref().map(|trust| trust.expected_node());
        let by_certificate = async {
            match &mut by_certificate {
                Some(expected) => expected.wait_for(Option::is_some).await.ok().and_then(|node| *node),
                None => std::future::pending().await,
            }
        };
        let expected = timeout(self.config.founding_wait, async {
            tokio::select! {
                expected = by_request.wait_for(Option::is_some) => expected.ok().and_then(|node| *node),
                expected = by_certificate => expected,
            }
        });
        match expected.await {
            Ok(Some(node)) => Err(BootstrapError::DataDirLost(node)),
            Ok(None) | Err(_) => Ok(()),
        }
    }

    /// Makes this node the first one of a new cluster. The next steps, Raft and the first command, can be interrupted
    /// and repeated.
    fn form_cluster(&self) -> Result<NodeIdentity, BootstrapError> {
        let registration = &self.options.registration;
        let formation = Some(ClusterFormation { request: RequestId::new(), voters: self.options.voters });
        let name = registration.name.clone();
        let identity = NodeIdentity { cluster: ClusterId::new(), node: NodeId(1), name, formation, replaces: None };
        if let Some(trust) = &self.options.trust {
            trust.form_cluster(identity.cluster, identity.node, &registration.peer, SystemClock.now_ms())?;
        }
        self.dir.write_identity(&identity)?;
        info!(cluster = %identity.cluster, "forming a cluster");
        Ok(identity)
    }
}
