//! Keeps the keys that all nodes of a private cluster share in line with the catalog, which has only their ids. A node
//! fetches missing keys from other nodes, which authenticate it by its certificate, and drops keys without an id
//! there.
//!
//! So a node that was away during a key rotation catches up by itself, and a removed node never gets the new keys.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{ActiveKeys, Catalog};
use onrush_progress::Progress;
use onrush_proto::control::ControlClient;
use onrush_trust::{PrivateNetwork, Secret, TrustError};
use onrush_types::NodeId;
use tokio::{sync::watch, task::spawn_blocking, time::sleep};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

/// The pause after no node had the missing keys.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// A warning is logged each time this many attempts have failed.
const ATTEMPTS_PER_WARNING: u32 = 40;

pub(crate) struct KeySync {
    trust: Arc<PrivateNetwork>,
    me: NodeId,
    catalog: watch::Receiver<Arc<Catalog>>,
    peers: ControlClient,
    /// The key ids from the catalog whose keys this node has and uses.
    synced: watch::Sender<ActiveKeys>,
    pub(crate) progress: Progress,
}

impl KeySync {
    pub(crate) fn new(
        trust: Arc<PrivateNetwork>,
        me: NodeId,
        catalog: watch::Receiver<Arc<Catalog>>,
        peers: ControlClient,
    ) -> Arc<Self> {
        Arc::new(Self { trust, me, catalog, peers, synced: watch::Sender::default(), progress: Progress::default() })
    }

    /// The keys themselves, for a member that fetches them.
    pub(crate) fn export_keys(&self) -> Vec<[u8; 32]> {
        let shared = self.trust.shared_keys();
        shared.iter().flat_map(|shared| shared.all()).map(|key| *key.expose()).collect()
    }

    /// Waits until this node has and uses the keys that its catalog names.
    pub(crate) async fn wait_until_synced(&self) {
        let mut synced = self.synced.subscribe();
        // `self` keeps the sender, so this cannot fail.
        synced.wait_for(|synced| *synced == self.catalog.borrow().keys).await.ok();
    }

    /// Follows the catalog until `stop` is cancelled.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) -> anyhow::Result<()> {
        let mut changes = self.catalog.clone();
        let mut attempts = 0;
        loop {
            let catalog = changes.borrow_and_update().clone();
            self.progress.start();
            let pause = if self.apply_catalog().await {
                self.progress.finish();
                attempts = 0;
                Duration::MAX
            } else {
                attempts += 1;
                if attempts % ATTEMPTS_PER_WARNING == 0 {
                    warn!(attempts, "no node has the cluster's new keys: gossip and secrets do not work on this node");
                }
                tokio::select! {
                    () = stop.cancelled() => return Ok(()),
                    fetched = self.fetch_keys(&catalog) => if fetched { Duration::ZERO } else { RETRY_INTERVAL },
                }
            };
            tokio::select! {
                () = stop.cancelled() => return Ok(()),
                changed = changes.changed() => changed?,
                () = sleep(pause) => {}
            }
        }
    }

    /// Uses the keys that the catalog names and drops all others. False if one of them is missing.
    async fn apply_catalog(&self) -> bool {
        if *self.synced.borrow() == self.catalog.borrow().keys {
            return true;
        }
        let trust = Arc::clone(&self.trust);
        let catalog = self.catalog.clone();
        let applied = spawn_blocking(move || {
            let mut applied = None;
            trust.update_shared_keys(|shared| {
                // Read under the lock: an older list could drop a key that was added here a moment ago.
                let named = catalog.borrow().keys.clone();
                let selected = shared.select(named.all())?;
                applied = Some(named);
                Some(selected)
            })?;
            Ok::<_, TrustError>(applied)
        });
        match applied.await {
            Ok(Ok(Some(named))) => {
                info!(current = named.current.map(display), "cluster's shared keys in use");
                self.synced.send_replace(named);
                true
            }
            Ok(Err(error)) => {
                warn!(%error, "cluster's shared keys cannot be stored, trying again");
                false
            }
            Ok(Ok(None)) | Err(_) => false,
        }
    }

    /// Asks the other nodes in turn for the missing keys. True if one of them had a new key and it was stored.
    async fn fetch_keys(&self, catalog: &Catalog) -> bool {
        // Each node begins with its successor, so that they do not all ask the same one.
        let (before, after): (Vec<_>, Vec<_>) = catalog.nodes.keys().copied().partition(|node| *node < self.me);
        for node in after.into_iter().chain(before).filter(|node| *node != self.me) {
            let Ok(keys) = self.peers.keys(node).await else { continue };
            let is_named = |key: &Secret| catalog.keys.all().any(|id| id == key.id());
            let keys: Vec<_> = keys.into_iter().map(Secret::from).filter(is_named).collect();
            let known = self.trust.shared_keys();
            let is_new = |key: &Secret| known.as_ref().is_none_or(|known| known.get(key.id()).is_none());
            if keys.iter().any(is_new) {
                return self.add_keys(keys).await;
            }
        }
        false
    }

    /// Stores keys in addition to the present ones. False if that failed.
    pub(crate) async fn add_keys(&self, keys: Vec<Secret>) -> bool {
        let trust = Arc::clone(&self.trust);
        let stored = spawn_blocking(move || {
            trust.update_shared_keys(|shared| {
                Some(keys.into_iter().fold(shared.clone(), |shared, key| shared.with(key)))
            })
        });
        match stored.await {
            Ok(Ok(())) => true,
            Ok(Err(error)) => {
                warn!(%error, "a key of the cluster cannot be stored");
                false
            }
            Err(_) => false,
        }
    }
}
