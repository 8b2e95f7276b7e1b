//! A catalog on one node without consensus, for unit tests.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use onrush_types::{ClusterId, ClusterVersion, RequestId, Roles};
use tokio::sync::watch;

use crate::{Catalog, CatalogStore, Command, CommitError, Committed, Proposal};

/// Applies each proposal at once, under a lock.
pub struct FakeStore {
    catalog: watch::Sender<Arc<Catalog>>,
    has_quorum: std::sync::atomic::AtomicBool,
    unapplied: watch::Sender<Vec<Proposal>>,
}

impl FakeStore {
    /// A formed cluster of one node, at the oldest supported version.
    pub fn new() -> Arc<Self> {
        let mut catalog = Catalog::default();
        let formed = label("node-1").map(|name| Command::FormCluster {
            cluster: ClusterId::new(),
            voters: 1,
            name,
            peer: "127.0.0.1:7071".to_owned(),
            roles: Roles::default(),
        });
        if let Some(command) = formed {
            catalog.apply(&Proposal { request: RequestId::new(), at_ms: 0, command });
        }
        if let Some(cluster) = &mut catalog.cluster {
            cluster.level = Some(ClusterVersion::OLDEST);
        }
        Arc::new(Self {
            catalog: watch::Sender::new(Arc::new(catalog)),
            has_quorum: true.into(),
            unapplied: watch::Sender::default(),
        })
    }

    /// Changes the cluster version, which is the oldest one at first.
    pub fn set_level(&self, level: ClusterVersion) {
        self.catalog.send_modify(|catalog| {
            if let Some(cluster) = &mut Arc::make_mut(catalog).cluster {
                cluster.level = Some(level);
            }
        });
    }

    /// Simulates the loss of the quorum, or its return.
    pub fn set_down(&self, down: bool) {
        self.has_quorum.store(!down, std::sync::atomic::Ordering::SeqCst);
    }

    /// Simulates a change that the majority has committed, and that this node gets only with its next fresh read.
    pub fn commit_elsewhere(&self, proposal: Proposal) {
        self.unapplied.send_modify(|unapplied| unapplied.push(proposal));
    }

    fn check_quorum(&self) -> Result<(), CommitError> {
        let has_quorum = self.has_quorum.load(std::sync::atomic::Ordering::SeqCst);
        if has_quorum { Ok(()) } else { Err(CommitError::Unavailable("no quorum".to_owned())) }
    }
}

fn label(text: &str) -> Option<onrush_types::Label> {
    text.parse().ok()
}

#[async_trait]
impl CatalogStore for FakeStore {
    async fn commit(&self, proposal: Proposal, _timeout: Duration) -> Result<Committed, CommitError> {
        self.check_quorum()?;
        let mut committed = None;
        self.catalog.send_modify(|catalog| committed = Some(Arc::make_mut(catalog).apply(&proposal)));
        committed.ok_or_else(|| CommitError::Internal("nothing was applied".to_owned()))
    }

    async fn fresh(&self, _timeout: Duration) -> Result<Arc<Catalog>, CommitError> {
        self.check_quorum()?;
        for proposal in self.unapplied.send_replace(Vec::new()) {
            self.catalog.send_modify(|catalog| drop(Arc::make_mut(catalog).apply(&proposal)));
        }
        Ok(self.catalog.borrow().clone())
    }

    fn watch(&self) -> watch::Receiver<Arc<Catalog>> {
        self.catalog.subscribe()
    }
}
