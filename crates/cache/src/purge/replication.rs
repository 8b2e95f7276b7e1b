//! How purges reach other nodes. The node that issues one pushes it to all others, and each node regularly pulls what
//! it has missed from a random one (anti-entropy). Neither needs a quorum.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use onrush_progress::Progress;
use onrush_seams::{Entropy as _, OsEntropy, WallClock};
use onrush_types::{Label, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};

use super::{
    CONFIRM_TIMEOUT, Purges,
    history::PurgeId,
    journal::{DAY_MS, OFFERED_MS, PurgeUpdate, VersionVector},
};

const PULL_INTERVAL: Duration = Duration::from_secs(1);
/// The most messages of one pull, which a flood would otherwise never let end.
const MAX_PULLS: usize = 16;
/// The least time between two writes of the file.
const SAVE_PAUSE: Duration = Duration::from_millis(200);
/// After this time without contact, other nodes may have forgotten purges that this one has missed.
const MAX_ABSENCE_MS: u64 = OFFERED_MS - DAY_MS;

/// What a node's [`Purges`] need of its cluster.
pub struct PurgeCluster {
    /// This node.
    pub me: NodeId,
    /// Its name.
    pub name: Label,
    /// The other nodes.
    pub peers: Arc<dyn PurgePeers>,
    /// For the age of purges. A wrong time makes the node drop more.
    pub clock: Arc<dyn WallClock>,
    /// Where the node records which purges it has had.
    pub file: PathBuf,
}

/// The other nodes of a cluster.
#[async_trait]
pub trait PurgePeers: Send + Sync {
    /// All other members, dead or alive.
    fn list(&self) -> Vec<PurgePeer>;

    /// Passes a message to [`Purges::answer_peer`] of a node, and returns the result. The caller limits the time.
    ///
    /// # Errors
    /// Why there is no response.
    async fn send(&self, to: NodeId, message: Bytes) -> Result<Bytes, String>;
}

/// Another member of the cluster.
#[derive(Debug, Clone)]
pub struct PurgePeer {
    /// Its id.
    pub id: NodeId,
    /// Its name.
    pub name: Label,
    /// Whether a purge waits for it.
    pub state: PeerState,
}

/// Whether a node can confirm a purge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerState {
    /// The failure detector considers it alive.
    Alive,
    /// It is down or cut off.
    Unreachable,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum PeerRequest {
    /// Answered once the purges are applied.
    Push(Vec<PurgeUpdate>),
    /// The digest of the sender's vector. Answered with `is_complete` if it is the receiver's too.
    Compare(u64),
    /// Asks for the purges that this vector lacks.
    Pull(VersionVector),
}

#[derive(Serialize, Deserialize)]
struct PeerResponse {
    updates: Vec<PurgeUpdate>,
    /// The sender of the request lacks no further purges.
    is_complete: bool,
}

impl Purges {
    /// Answers a message of another node.
    ///
    /// # Errors
    /// The message is invalid, or a cache on disk has failed.
    pub async fn answer_peer(&self, message: &[u8]) -> Result<Bytes, String> {
        let request = serde_json::from_slice(message).map_err(|error| format!("invalid message: {error}"))?;
        let now_ms = self.now_ms();
        let (updates, is_complete) = match request {
            PeerRequest::Push(updates) => {
                self.apply(updates);
                self.purge_stores().await.map_err(|error| error.to_string())?;
                (Vec::new(), true)
            }
            PeerRequest::Compare(digest) => (Vec::new(), self.journal.lock().digest(now_ms) == digest),
            PeerRequest::Pull(known) => self.journal.lock().find_missed(&known, now_ms),
        };
        serde_json::to_vec(&PeerResponse { updates, is_complete }).map(Bytes::from).map_err(|error| error.to_string())
    }

    /// Catches up with other nodes, and keeps the caches on disk and the file up to date. Never returns.
    pub async fn run(&self, progress: &Progress) {
        let Some(cluster) = &self.cluster else { return std::future::pending().await };
        tokio::join!(self.keep_pulling(cluster), self.keep_saving(progress));
    }

    /// Sends this node's purges up to `id`. Those that are issued while a message is under way share the next one.
    pub(super) async fn push(&self, cluster: &PurgeCluster, to: NodeId, namespace: &Label, id: PurgeId) -> bool {
        let slot = Arc::clone(self.pushed.lock().entry((to, namespace.clone())).or_default());
        let mut pushed = slot.lock().await;
        if pushed.origin != id.origin {
            *pushed = PurgeId { origin: id.origin, sequence: 0 };
        }
        if pushed.sequence < id.sequence {
            let updates = self.journal.lock().updates_after(namespace, *pushed, self.now_ms());
            let newest = updates.last().map_or(0, |update| update.sequence);
            match ask(cluster, to, &PeerRequest::Push(updates)).await {
                Ok(_) => pushed.sequence = newest,
                Err(error) => debug!(node = %to, %error, "purge not delivered"),
            }
        }
        pushed.sequence >= id.sequence
    }

    fn apply(&self, updates: Vec<PurgeUpdate>) {
        // A node that has just started has cached nothing that others could have copied.
        let me = self.cluster.as_ref().map(|cluster| cluster.me).filter(|_| self.has_caught_up());
        let now_ms = self.now_ms();
        for update in updates {
            if self.change_journal(|journal| journal.apply(update, me, OsEntropy.next_u64(), now_ms)) {
                self.metrics.gaps.increment(1);
            }
        }
    }

    async fn keep_pulling(&self, cluster: &PurgeCluster) {
        loop {
            let peers = cluster.peers.list();
            self.forget_old(&peers);
            let pulled = match choose_peer(&peers) {
                Some(peer) => self.pull(cluster, peer).await,
                None => Ok(()),
            };
            match pulled {
                Ok(()) => {
                    self.journal.lock().contact_ms = self.now_ms();
                    self.changed.notify_one();
                    if !self.has_caught_up() && self.purge_stores().await.is_ok() {
                        self.has_caught_up.store(true, Ordering::Release);
                    }
                }
                Err(error) => debug!(%error, "purges of another node not compared"),
            }
            sleep(PULL_INTERVAL).await;
        }
    }

    async fn pull(&self, cluster: &PurgeCluster, from: NodeId) -> Result<(), String> {
        let digest = self.journal.lock().digest(self.now_ms());
        if ask(cluster, from, &PeerRequest::Compare(digest)).await?.is_complete {
            return Ok(());
        }
        for _ in 0..MAX_PULLS {
            let known = self.journal.lock().versions();
            let response = ask(cluster, from, &PeerRequest::Pull(known)).await?;
            self.apply(response.updates);
            if response.is_complete {
                return Ok(());
            }
        }
        Err("more purges are left".to_owned())
    }

    /// Also drops all entries if this node cannot know what it has missed, as after the loss of its file.
    fn forget_old(&self, peers: &[PurgePeer]) {
        let now_ms = self.now_ms();
        let stored = self.stored.try_lock().map_or(0, |stored| *stored);
        self.change_journal(|journal| {
            if now_ms.abs_diff(journal.contact_ms) > MAX_ABSENCE_MS {
                journal.clear_all();
                journal.contact_ms = now_ms;
            }
            journal.forget_old(stored, now_ms);
            let is_member = |node: NodeId| peers.iter().any(|peer| peer.id == node);
            self.pushed.lock().retain(|(node, namespace), _| is_member(*node) && journal.has_namespace(namespace));
        });
    }

    async fn keep_saving(&self, progress: &Progress) {
        let mut has_failed = false;
        loop {
            self.changed.notified().await;
            progress.start();
            if let Err(error) = self.purge_stores().await {
                progress.fail(error);
            }
            progress.finish();

            let saved = self.save().await;
            if let (Err(error), false) = (&saved, has_failed) {
                warn!(%error, "purges not recorded on disk, retrying");
            }
            has_failed = saved.is_err();
            sleep(SAVE_PAUSE).await;
        }
    }
}

/// A random node, and a living one if possible. `None` if there is no other node.
fn choose_peer(peers: &[PurgePeer]) -> Option<NodeId> {
    [PeerState::Alive, PeerState::Unreachable].into_iter().find_map(|state| {
        let candidates: Vec<_> = peers.iter().filter(|peer| peer.state == state).collect();
        let index = OsEntropy.next_u64().checked_rem(candidates.len() as u64)?;
        Some(candidates[index as usize].id)
    })
}

async fn ask(cluster: &PurgeCluster, to: NodeId, request: &PeerRequest) -> Result<PeerResponse, String> {
    let message = serde_json::to_vec(request).map_err(|error| error.to_string())?;
    let sent = timeout(CONFIRM_TIMEOUT, cluster.peers.send(to, message.into())).await;
    let response = sent.map_err(|_| format!("no response within {CONFIRM_TIMEOUT:?}"))??;
    serde_json::from_slice(&response).map_err(|error| format!("invalid response: {error}"))
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn assert_reads_back<T: Serialize + DeserializeOwned>(message: &Value) {
        assert_eq!(json!(serde_json::from_value::<T>(message.clone()).unwrap()), *message);
    }

    /// The comparison of the protos does not see these messages, which are JSON inside a field of bytes.
    #[test]
    fn the_messages_are_those_of_release_0_3_0() {
        let url = json!({ "host": "example.com", "path": "/a", "query": ["b=c"] });
        let entry = json!({ "function": "web", "name": { "cache": "pages", "url": "/a" }, "url": url });
        let selectors = json!([
            { "url": url }, { "prefix": url }, { "tag": "news" }, { "function": "web" }, { "entry": entry }, "everything",
        ]);
        let updates = json!([
            { "namespace": "shop", "origin": 7, "sequence": 2, "age_ms": 5, "selectors": selectors, "repeated_by": [3] },
        ]);
        let versions = json!({ "shop": { "7": { "sequence": 2, "time_ms": 1_000 } } });

        for request in [json!({ "push": updates }), json!({ "compare": 14 }), json!({ "pull": versions })] {
            assert_reads_back::<PeerRequest>(&request);
        }
        assert_reads_back::<PeerResponse>(&json!({ "updates": updates, "is_complete": true }));
    }
}
