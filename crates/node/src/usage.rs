//! Stores the usage that this node has counted, and sums up that of the cluster.

use std::{sync::Arc, time::Duration};

use onrush_catalog::{Catalog, CatalogStore as _};
use onrush_catalog_raft::Consensus;
use onrush_kv::{Consistency, KeyValueStore, StoreError};
use onrush_kv_raft::{GroupHost, ReplicatedStore, StoreGroup};
use onrush_seams::{Entropy as _, OsEntropy, WallClock};
use onrush_stats::{UsageBatch, UsageQuery, UsageSums};
use onrush_system::LogLimit;
use onrush_types::{Code, Feature};
use onrush_usage::{UsageOutbox, sum_usage};
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::warn;

use crate::{context::NodeContext, data_paths::data_paths, node_base::NodeBase, store_guard::VoterDisks};

/// A node that is killed loses at most this time.
const FLUSH_INTERVAL: Duration = Duration::from_secs(30);

/// How long a stop waits for the store. What a lasting node cannot store stays in its file.
const LASTING_STOP_TIMEOUT: Duration = Duration::from_secs(1);
const EPHEMERAL_STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// A reader that finds no quorum in this time takes what one replica has.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct NodeUsage {
    outbox: UsageOutbox,
    keys: Arc<dyn KeyValueStore>,
    groups: Arc<GroupHost>,
    consensus: Arc<Consensus>,
    catalog: watch::Receiver<Arc<Catalog>>,
    clock: Arc<dyn WallClock>,
    is_ephemeral: bool,
    failure_log: LogLimit,
}

impl NodeUsage {
    pub(crate) async fn open(
        base: &NodeBase,
        context: &NodeContext,
        consensus: &Arc<Consensus>,
        groups: &Arc<GroupHost>,
    ) -> anyhow::Result<Arc<Self>> {
        let (calls, path, now_ms) = (base.calls.clone(), data_paths(&base.dir).day, context.clock.now_ms());
        Ok(Arc::new(Self {
            outbox: spawn_blocking(move || UsageOutbox::open(calls, path, OsEntropy.next_u64(), now_ms)).await?,
            keys: VoterDisks::new(context, consensus).guard(ReplicatedStore::new(Arc::clone(groups), StoreGroup::Keys)),
            groups: Arc::clone(groups),
            consensus: Arc::clone(consensus),
            catalog: context.catalog.clone(),
            clock: Arc::clone(&context.clock),
            is_ephemeral: base.settings.roles.ephemeral,
            failure_log: LogLimit::new(1, Duration::from_mins(10)),
        }))
    }

    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) -> anyhow::Result<()> {
        let keep_flushing = async {
            loop {
                sleep(FLUSH_INTERVAL).await;
                self.flush(self.has_store(true)).await;
            }
        };
        stop.run_until_cancelled(keep_flushing).await;
        self.flush(false).await;
        Ok(())
    }

    /// Stores the usage of a node that may not return.
    pub(crate) async fn finish(&self) {
        let patience = if self.is_ephemeral { EPHEMERAL_STOP_TIMEOUT } else { LASTING_STOP_TIMEOUT };
        if self.has_store(self.is_ephemeral) && self.consensus.has_quorum() {
            timeout(patience, self.flush(true)).await.ok();
        }
    }

    /// The first write forms the group of the keys. A cluster that has never had a call does without it.
    fn has_store(&self, may_form: bool) -> bool {
        self.groups.exists(StoreGroup::Keys) || (may_form && self.outbox.has_functions(self.clock.now_ms()))
    }

    async fn flush(&self, uses_store: bool) {
        let now_ms = self.clock.now_ms();
        let is_supported = self.catalog.borrow().level().supports(Feature::StoredUsage);
        let outcome = match is_supported {
            true => {
                self.outbox.flush(uses_store.then_some(&*self.keys), now_ms).await.map_err(|error| error.to_string())
            }
            false => self.outbox.save_day(now_ms).await.map_err(|error| error.to_string()),
        };
        if let Err(error) = outcome
            && self.failure_log.admit().is_some()
        {
            warn!(error, "usage is not stored yet; this node keeps it for a day, and tries again");
        }
    }

    pub(crate) fn unstored(&self) -> Vec<UsageBatch> {
        self.outbox.unstored(self.clock.now_ms())
    }

    /// `unstored` is from all nodes.
    pub(crate) async fn sum(&self, unstored: &[UsageBatch], query: UsageQuery) -> Result<UsageSums, StoreError> {
        let sum = |consistency: Option<Consistency>| {
            let store = consistency.map(|consistency| (&*self.keys, consistency));
            sum_usage(store, unstored, query.clone(), self.clock.now_ms())
        };
        let fresh = match self.consensus.has_quorum() {
            true => self.consensus.fresh(QUORUM_TIMEOUT).await.ok(),
            false => None,
        };
        // This node's own catalog may not know the group yet.
        let exists = self.groups.exists(StoreGroup::Keys);
        match fresh {
            Some(catalog) if exists || StoreGroup::Keys.exists_in(&catalog) => {
                match sum(Some(Consistency::Fresh)).await {
                    Err(error) if error.code() == Code::Unavailable => sum(Some(Consistency::Local)).await,
                    outcome => outcome,
                }
            }
            _ => sum(exists.then_some(Consistency::Local)).await,
        }
    }
}
