//! Replaces the key that the whole cluster shares. The new key is generated here and fetched by every node, then used
//! by all, and the old one is dropped once nothing needs it.
//!
//! | step | encrypts | decrypt |
//! |---|---|---|
//! | before | old | old |
//! | announced | old | old, new |
//! | activated | new | new, old |
//! | retired | new | new |
//!
//! Each step waits until all live nodes have completed the previous one. An interrupted rotation is repeated from the
//! start.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use onrush_catalog::{Catalog, CatalogStore, Command, KeyRotation, NodeControl, Proposal, SecretRecord};
use onrush_gateway::TicketContext;
use onrush_trust::{PrivateNetwork, Secret, Vault};
use onrush_types::{ClusterView, Code, CodedError, KeyId, NodeId, RequestId, Revision, SecretValue};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tracing::{info, warn};

use crate::local_control::LocalControl;

/// How long the live nodes may take for each step.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait before the nodes that were behind are asked again, unless membership changes earlier.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How many secrets are re-encrypted concurrently.
const CONCURRENT_SECRETS: usize = 16;

pub(crate) struct KeyRotator<'a> {
    pub(crate) control: &'a dyn NodeControl,
    pub(crate) local: &'a LocalControl,
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    pub(crate) trust: Arc<PrivateNetwork>,
}

impl KeyRotator<'_> {
    /// Replaces the key.
    ///
    /// # Errors
    /// The step that failed. The rotation can be repeated.
    pub(crate) async fn run(&self) -> Result<KeyRotation, CodedError> {
        let mut secrets = 0;
        if let Some(last) = self.catalog().keys.last {
            // An earlier rotation was interrupted before this step.
            secrets += self.retire(last).await?;
        }
        let shared = self.trust.shared_keys().ok_or_else(|| failed("this node has no keys yet"))?;
        let old = self.catalog().keys.current.unwrap_or_else(|| shared.current().id());
        self.keep_ticket_keys().await?;
        let new = Secret::random().map_err(|error| failed(error.to_string()))?;
        let key = new.id();
        // Before the announcement: nodes would wait for a key that is nowhere.
        self.store(new.clone()).await?;
        self.commit(Command::AnnounceKey { current: old, next: key }).await?;
        // Again, because a key that the catalog did not name yet may have been dropped meanwhile.
        self.store(new).await?;
        self.wait_for_nodes().await?;
        self.commit(Command::ActivateKey { key }).await?;
        secrets += self.retire(old).await?;
        info!(%key, secrets, "cluster's shared key rotated");
        Ok(KeyRotation { key, secrets })
    }

    /// Stores the keys of waiting rooms, which could not be derived from the new key.
    async fn keep_ticket_keys(&self) -> Result<(), CodedError> {
        let catalog = self.catalog();
        let Some(cluster) = &catalog.cluster else {
            return Ok(());
        };
        let vault = self.trust.vault();
        let tickets = TicketContext::new(vault.clone(), cluster.id.to_string(), self.local.clock.clone());
        let Some((name, keys)) = tickets.keys_to_keep(&catalog) else { return Ok(()) };
        let Ok(keys) = SecretValue::new(&keys) else {
            // The rotation matters more.
            warn!("too many routes have a waiting room to keep their keys, their clients get new tickets");
            return Ok(());
        };
        let value = vault.seal(&name, &keys, catalog.keys.current);
        let value = value.map_err(|error| CodedError { code: error.code(), why: error.to_string() })?;
        self.commit(Command::SetSecret { name, value }).await.map(drop)
    }

    /// Stores the key on this node, for the other nodes to fetch.
    async fn store(&self, key: Secret) -> Result<(), CodedError> {
        let is_stored = match &self.local.key_sync {
            Some(key_sync) => key_sync.add_keys(vec![key]).await,
            None => false,
        };
        if is_stored { Ok(()) } else { Err(failed("this node cannot store the new key; its log says why")) }
    }

    /// Re-encrypts all secrets of an old key, then drops the key. Returns how many there were.
    async fn retire(&self, key: KeyId) -> Result<usize, CodedError> {
        // Otherwise gossip of nodes that still encrypt with the old key would be refused.
        self.wait_for_nodes().await?;
        let catalog = self.catalog();
        let vault = self.trust.vault();
        let has_old_key = |secret: &&Arc<SecretRecord>| secret.value.as_ref().is_some_and(|value| value.key == key);
        let secrets: Vec<_> = catalog.secrets.values().filter(has_old_key).cloned().collect();
        let count = secrets.len();
        let reencrypted = stream::iter(secrets).map(|secret| self.reencrypt_secret(&catalog, &vault, secret));
        reencrypted.buffer_unordered(CONCURRENT_SECRETS).try_collect::<()>().await?;
        self.commit(Command::RetireKey { key }).await?;
        // The rotation is complete. A node that does not answer in time drops the key later.
        self.wait_for_nodes().await.ok();
        Ok(count)
    }

    async fn reencrypt_secret(
        &self,
        catalog: &Catalog,
        vault: &Vault,
        secret: Arc<SecretRecord>,
    ) -> Result<(), CodedError> {
        let Some(old) = &secret.value else { return Ok(()) };
        let name = secret.name.clone();
        let value = vault.open(&name, old).and_then(|value| vault.seal(&name, &value, catalog.keys.current));
        let value = value.map_err(|error| CodedError { code: error.code(), why: error.to_string() })?;
        self.commit(Command::ReencryptSecret { name, changed: secret.changed, value }).await.map(drop)
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.local.catalog.borrow().clone()
    }

    async fn commit(&self, command: Command) -> Result<Revision, CodedError> {
        let proposal = Proposal { request: RequestId::new(), at_ms: self.local.clock.now_ms(), command };
        let committed = self.local.consensus.commit(proposal, STEP_TIMEOUT).await;
        let committed = committed.map_err(|error| CodedError { code: error.code(), why: error.to_string() })?;
        Ok(committed.accepted()?.0)
    }

    /// Waits until every live node has the keys that the catalog names now.
    async fn wait_for_nodes(&self) -> Result<(), CodedError> {
        let revision = self.catalog().revision;
        let deadline = Instant::now() + STEP_TIMEOUT;
        let mut view = self.view.clone();
        let laggards = loop {
            view.mark_unchanged();
            let laggards = self.control.laggards(revision, deadline.saturating_duration_since(Instant::now())).await;
            if laggards.is_empty() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                break laggards;
            }
            // Gossip needs a moment to notice that a node has died, and a restarting node cannot answer.
            let _changed = timeout(RETRY_INTERVAL, view.changed()).await.is_ok();
        };
        let catalog = self.catalog();
        let name = |id: &NodeId| catalog.nodes.get(id).map_or_else(|| id.to_string(), |node| node.name.to_string());
        let names: Vec<_> = laggards.iter().map(name).collect();
        Err(failed(format!(
            "these nodes did not take over the cluster's keys in time: {}. All keys in use stay valid. Repair or stop \
             these nodes, then try again",
            names.join(", ")
        )))
    }
}

fn failed(why: impl Into<String>) -> CodedError {
    CodedError { code: Code::Unavailable, why: why.into() }
}
