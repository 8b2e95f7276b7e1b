//! Purges: dropping entries from all caches of a namespace, on all nodes. A node may drop more than it is asked to,
//! but never less. The reasons are in `docs/internals/design/gateway.md`.
#[cfg(feature = "test-util")]
pub(crate) mod fuzzing; // entry points for fuzzing
mod history; // recent purges, and how entries are compared with them
mod journal; // what this node has applied (pure)
mod replication; // between nodes
mod selection; // what a purge drops (pure)
mod stores; // caches on disk
mod subject; // what a purge is compared with (pure)
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::future::{join, join_all};
use onrush_invoke::CallStart;
use onrush_seams::{Entropy as _, OsEntropy, SystemClock, WallClock as _};
use onrush_types::{FunctionName, Label, NodeId};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::{
    sync::{Mutex as AsyncMutex, Notify},
    time::timeout,
};
use utoipa::ToSchema;

pub(crate) use self::subject::EntryName;
use self::{
    history::{PurgeContent, PurgeId},
    journal::Journal,
    selection::Selector,
    stores::{SavedPosition, SavedState},
};
pub use self::{
    history::{PurgeMark, PurgeWatch},
    replication::{PeerState, PurgeCluster, PurgePeer, PurgePeers},
    selection::{InvalidPurge, PurgeSelection},
    stores::{PurgedSet, PurgedStore},
    subject::CacheSubject,
};
use crate::metrics::PurgeMetrics;

/// How long each round of a purge waits for a node.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// The purges of one node.
pub struct Purges {
    /// `None` outside of a cluster.
    cluster: Option<PurgeCluster>,
    journal: Mutex<Journal>,
    /// The journal's position, for readers without its lock.
    position: AtomicU64,
    /// The newest purge of this node that another one has confirmed in a namespace.
    pushed: Mutex<HashMap<(NodeId, Label), PushedId>>,
    stores: Mutex<Vec<Arc<dyn PurgedStore>>>,
    /// The position up to which the stores are purged.
    stored: AsyncMutex<u64>,
    saved: Arc<AsyncMutex<SavedPosition>>,
    changed: Notify,
    has_caught_up: AtomicBool,
    metrics: PurgeMetrics,
}

/// Locked while a message is under way.
type PushedId = Arc<AsyncMutex<PurgeId>>;

/// Which nodes have dropped the entries.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct PurgeOutcome {
    /// The nodes that have dropped the entries.
    pub confirmed: Vec<String>,
    /// The nodes that may still serve them. They drop them when they are in contact again.
    pub unconfirmed: Vec<String>,
}

impl Purges {
    /// For a process outside of a cluster.
    pub fn new() -> Arc<Self> {
        Self::with_journal(None, Journal::default())
    }

    /// For a node, which must also [`run`](Self::run) them.
    pub async fn open(cluster: PurgeCluster) -> Arc<Self> {
        let SavedState { contact_ms, versions } = SavedState::load(cluster.file.clone()).await;
        Self::with_journal(Some(cluster), Journal::restore(versions, contact_ms))
    }

    fn with_journal(cluster: Option<PurgeCluster>, journal: Journal) -> Arc<Self> {
        Arc::new(Self {
            has_caught_up: cluster.is_none().into(),
            cluster,
            journal: Mutex::new(journal),
            position: AtomicU64::new(0),
            pushed: Mutex::default(),
            stores: Mutex::default(),
            stored: AsyncMutex::new(0),
            saved: Arc::default(),
            changed: Notify::new(),
            metrics: PurgeMetrics::new(),
        })
    }

    /// Adds a cache on disk. Call it before [`Self::run`], and before other nodes can send purges.
    pub fn add_store(&self, store: Arc<dyn PurgedStore>) {
        self.stores.lock().push(store);
    }

    /// Whether the caches on disk have had the purges that were missed before this process started.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Acquire)
    }

    /// The present moment in the purges of a namespace.
    pub fn mark(&self, namespace: &Label) -> PurgeMark {
        self.journal.lock().mark(namespace)
    }

    /// Drops the selected entries of a namespace on all nodes.
    ///
    /// # Errors
    /// The selection is invalid; nothing was dropped.
    pub async fn purge(&self, namespace: &Label, selection: PurgeSelection) -> Result<PurgeOutcome, InvalidPurge> {
        self.purge_for_call(namespace, selection, None).await
    }

    pub(crate) async fn purge_for_call(
        &self,
        namespace: &Label,
        selection: PurgeSelection,
        call: Option<CallStart>,
    ) -> Result<PurgeOutcome, InvalidPurge> {
        Ok(self.purge_everywhere(namespace, selection.into_selectors()?, call).await)
    }

    /// Drops one response that a function has stored.
    pub(crate) async fn purge_entry(&self, function: &FunctionName, name: &EntryName, call: Option<CallStart>) {
        self.purge_everywhere(&function.namespace, vec![Selector::for_entry(&function.name, name)], call).await;
    }

    /// Increases with each purge that this node applies.
    pub(crate) fn position(&self) -> u64 {
        self.position.load(Ordering::Acquire)
    }

    /// Takes two rounds, because caches fill each other: a gateway that has had the first round may store a response
    /// from the `caches` of a worker that has not. A node that is late issues a further round itself.
    async fn purge_everywhere(
        &self,
        namespace: &Label,
        selectors: Vec<Selector>,
        call: Option<CallStart>,
    ) -> PurgeOutcome {
        let call = match call {
            Some(CallStart::Exact(started)) => Some(started),
            Some(CallStart::Earliest(_)) | None => None,
        };
        let content = PurgeContent { call, ..PurgeContent::new(selectors) };
        let peers = self.cluster.as_ref().map(|cluster| cluster.peers.list()).unwrap_or_default();
        let alive = peers.iter().filter(|peer| peer.state == PeerState::Alive).map(|peer| peer.id).collect();

        let mut round = self.run_round(namespace, content.clone(), alive).await;
        if !peers.is_empty() {
            let repeated_by = peers.iter().map(|peer| peer.id).filter(|id| !round.confirmed.contains(id)).collect();
            round = self.run_round(namespace, PurgeContent { repeated_by, ..content }, round.confirmed).await;
        }

        let own = self.cluster.iter().map(|cluster| (&cluster.name, round.is_applied));
        let mut outcome = PurgeOutcome::default();
        for (name, has_confirmed) in
            own.chain(peers.iter().map(|peer| (&peer.name, round.confirmed.contains(&peer.id))))
        {
            if has_confirmed { &mut outcome.confirmed } else { &mut outcome.unconfirmed }.push(name.to_string());
        }
        outcome.confirmed.sort_unstable();
        outcome.unconfirmed.sort_unstable();

        if outcome.unconfirmed.is_empty() {
            self.metrics.confirmed.increment(1);
        } else {
            self.metrics.unconfirmed.increment(1);
            // The missing nodes must learn of the purge even if all others crash now. `run` retries and logs a failure.
            timeout(CONFIRM_TIMEOUT, self.save()).await.ok();
        }
        outcome
    }

    async fn run_round(&self, namespace: &Label, content: PurgeContent, nodes: Vec<NodeId>) -> RoundOutcome {
        let id = self.change_journal(|journal| journal.issue(namespace, content, OsEntropy.next_u64(), self.now_ms()));
        let pushes = nodes.into_iter().map(|node| async move {
            let pushed = timeout(CONFIRM_TIMEOUT, self.push(self.cluster.as_ref()?, node, namespace, id)).await;
            pushed.unwrap_or(false).then_some(node)
        });
        let (stored, pushed) = join(timeout(CONFIRM_TIMEOUT, self.purge_stores()), join_all(pushes)).await;
        RoundOutcome { is_applied: matches!(stored, Ok(Ok(()))), confirmed: pushed.into_iter().flatten().collect() }
    }

    fn change_journal<T>(&self, change: impl FnOnce(&mut Journal) -> T) -> T {
        let mut journal = self.journal.lock();
        let result = change(&mut journal);
        if self.position.swap(journal.position, Ordering::AcqRel) != journal.position {
            self.changed.notify_one();
        }
        self.metrics.bytes.set(journal.bytes() as f64);
        result
    }

    fn now_ms(&self) -> u64 {
        self.cluster.as_ref().map_or_else(|| SystemClock.now_ms(), |cluster| cluster.clock.now_ms())
    }
}

struct RoundOutcome {
    /// Whether this node's caches on disk have had the purge.
    is_applied: bool,
    confirmed: Vec<NodeId>,
}
