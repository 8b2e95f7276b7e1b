//! Exchanges compiled code between nodes that share keys, so that a version is compiled on one node only. The
//! engine `v8` takes the same way, also without keys, because each node knows its hash.

use std::{fs::File, io::Read as _, path::Path, sync::Arc};

use async_trait::async_trait;
use onrush_catalog::Catalog;
use onrush_proto::compiled_code::{CompiledCode, CompiledCodePeers, ProvenCode};
use onrush_runtime::{CodePeers, Runtime};
use onrush_seams::{Entropy as _, OsEntropy};
use onrush_trust::CodeSeal;
use onrush_types::{ClusterView, Digest, EncryptedValue, KeyId, NodeId};
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tracing::{debug, info, warn};

/// How many nodes are asked before a node compiles by itself.
const MAX_ATTEMPTS: usize = 16;

/// Provides the code that this node has compiled.
pub(crate) struct LocalCode {
    pub(crate) runtimes: Vec<Arc<dyn Runtime>>,
    pub(crate) seal: Option<CodeSeal>,
}

#[async_trait]
impl CompiledCode for LocalCode {
    async fn open(&self, name: &str) -> Option<ProvenCode> {
        for runtime in &self.runtimes {
            if let Some(code) = runtime.compiled(name).await {
                let proof = match &self.seal {
                    Some(seal) => seal.seal(name, code.digest)?,
                    None => EncryptedValue { key: KeyId(0), bytes: Arc::default() },
                };
                return Some(ProvenCode { file: code.file, proof });
            }
        }
        None
    }
}

/// Fetches code that other nodes have compiled.
pub(crate) struct PeerCode {
    pub(crate) me: NodeId,
    pub(crate) view: watch::Receiver<Arc<ClusterView>>,
    pub(crate) catalog: watch::Receiver<Arc<Catalog>>,
    pub(crate) peers: CompiledCodePeers,
    pub(crate) seal: Option<CodeSeal>,
}

impl PeerCode {
    /// The nodes to ask, the lasting ones first: in a burst, most others are as new as this one.
    fn rank_sources(&self) -> Vec<NodeId> {
        let view = self.view.borrow().clone();
        let catalog = self.catalog.borrow().clone();
        // A node that checks a deploy has its code too.
        let workers =
            catalog.nodes.values().filter(|node| (node.roles.worker || node.roles.control) && node.id != self.me);
        // Right after a start, gossip reports no other node as alive.
        let mut others: Vec<_> = workers.filter(|node| node.roles.control || view.is_alive(node.id)).collect();
        // A random start spreads the load.
        let first = usize::try_from(OsEntropy.next_u64() % (others.len().max(1) as u64)).unwrap_or_default();
        others.rotate_left(first);
        others.sort_by_key(|node| (!view.is_alive(node.id), node.roles.ephemeral));
        others.into_iter().map(|node| node.id).collect()
    }
}

#[async_trait]
impl CodePeers for PeerCode {
    async fn fetch(&self, name: &str, target: &Path) -> bool {
        for node in self.rank_sources().into_iter().take(MAX_ATTEMPTS) {
            let proof = match self.peers.fetch(node, name, target).await {
                Ok(Some(proof)) => proof,
                Ok(None) => continue,
                Err(error) => {
                    debug!(%node, name, %error, "compiled code cannot be fetched");
                    continue;
                }
            };
            let Some(seal) = &self.seal else { return true };
            let file = target.to_owned();
            let digest = tokio::task::spawn_blocking(move || hash_file(&file)).await;
            if let Ok(Ok(digest)) = digest
                && seal.verify(&proof, name, digest)
            {
                info!(%node, name, "compiled code taken from another node");
                return true;
            }
            warn!(%node, name, "compiled code refused: it is not authenticated by a key of this cluster");
        }
        false
    }
}

fn hash_file(file: &Path) -> std::io::Result<Digest> {
    let mut file = File::open(file)?;
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; 64 << 10];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(Digest(hasher.finalize().into())),
            count => hasher.update(&buffer[..count]),
        }
    }
}
