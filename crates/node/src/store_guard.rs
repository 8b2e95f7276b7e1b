//! Stops the stores from growing before they fill the voters' disks, so that deletes still succeed.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use onrush_catalog_raft::Consensus;
use onrush_kv::{
    Change, Consistency, Entry, Key, KeyPage, KeyRange, KeySpace, KeyValueStore, StoreError, StoreUsage, Write, Written,
};
use onrush_kv_raft::{GroupHost, StoreGroup};
use onrush_system::DiskSpace;
use onrush_types::{ClusterView, Code, Label, NodeId, StoreName};
use tokio::sync::watch;

use crate::context::NodeContext;

/// What one compaction of a table may write before it deletes its input.
const COMPACTION_BYTES: u64 = 1 << 30;

/// The free space that this node's stores need in order to grow. Uploads do not get it, so they are refused first.
#[derive(Default)]
pub(crate) struct StoreSpace {
    rewrite_bytes: AtomicU64,
}

impl StoreSpace {
    /// Measures the groups, and returns their [`largest_rewrite_bytes`].
    pub(crate) fn update(&self, host: &GroupHost) -> u64 {
        let bytes = largest_rewrite_bytes(host);
        self.rewrite_bytes.store(bytes, Ordering::Relaxed);
        bytes
    }

    /// The disk as uploads see it. Their own reserve comes on top.
    pub(crate) fn subtract_from(&self, space: DiskSpace) -> DiskSpace {
        let needed = space.store_reserve(self.rewrite_bytes.load(Ordering::Relaxed));
        DiskSpace { free: space.free.saturating_sub(needed), ..space }
    }
}

/// The most that a group of this node writes beside what it has: its next snapshot, or a compaction of its table.
fn largest_rewrite_bytes(host: &GroupHost) -> u64 {
    let states = StoreGroup::ALL.into_iter().filter_map(|group| host.local_state(group));
    let max_bytes = |state: &KeySpace| if state.table.has_base() { COMPACTION_BYTES } else { u64::MAX };
    states.map(|state| state.stored_bytes(None).min(max_bytes(&state))).max().unwrap_or_default()
}

/// The names of the living voters whose disks are almost full.
pub(crate) fn voters_with_low_disk<'a>(view: &'a ClusterView, voters: &BTreeSet<NodeId>) -> Vec<&'a str> {
    let known = voters.iter().filter_map(|id| view.get(*id));
    known.filter(|node| node.alive && node.disk_low).map(|node| node.name.as_str()).collect()
}

/// What gossip says about the disks of the voters.
#[derive(Clone)]
pub(crate) struct VoterDisks {
    view: watch::Receiver<Arc<ClusterView>>,
    voters: watch::Receiver<Arc<BTreeSet<NodeId>>>,
}

impl VoterDisks {
    pub(crate) fn new(context: &NodeContext, consensus: &Consensus) -> Self {
        Self { view: context.view.clone(), voters: consensus.voters() }
    }

    /// A store that accepts only deletes while no majority has space.
    pub(crate) fn guard(&self, store: Arc<dyn KeyValueStore>) -> Arc<dyn KeyValueStore> {
        Arc::new(GuardedStore { store, disks: self.clone() })
    }

    /// A minority may fill up: the cluster goes on without it.
    fn check_space(&self) -> Result<(), StoreError> {
        let view = self.view.borrow();
        let voters = self.voters.borrow();
        let low = voters_with_low_disk(&view, &voters);
        if low.is_empty() {
            return Ok(());
        }

        let dead = voters.iter().filter_map(|id| view.get(*id)).filter(|node| !node.alive).count();
        let with_space = voters.len() - low.len() - dead;
        if with_space > voters.len() / 2 {
            return Ok(());
        }
        let why = format!(
            "the disk is almost full on {}, so only deletes are accepted: delete keys, objects or functions, or \
             enlarge the disk",
            low.join(", ")
        );
        Err(StoreError::new(Code::Unavailable, why))
    }
}

struct GuardedStore {
    store: Arc<dyn KeyValueStore>,
    disks: VoterDisks,
}

#[async_trait]
impl KeyValueStore for GuardedStore {
    async fn get(
        &self,
        store: &StoreName,
        keys: &[Key],
        consistency: Consistency,
    ) -> Result<Vec<Option<Entry>>, StoreError> {
        self.store.get(store, keys, consistency).await
    }

    async fn list(&self, store: &StoreName, range: &KeyRange, consistency: Consistency) -> Result<KeyPage, StoreError> {
        self.store.list(store, range, consistency).await
    }

    async fn write(&self, store: &StoreName, writes: Vec<Write>) -> Result<Written, StoreError> {
        if writes.iter().any(|write| write.change != Change::Delete) {
            self.disks.check_space()?;
        }
        self.store.write(store, writes).await
    }

    async fn stores(&self, namespace: Option<&Label>) -> Result<Vec<StoreUsage>, StoreError> {
        self.store.stores(namespace).await
    }
}

#[cfg(test)]
mod tests {
    use onrush_async_calls::{calls_store, fake::view_of_nodes};
    use onrush_kv::fake::FakeKeyValueStore;

    use onrush_system::{DiskLevel, DiskReserve};

    use super::*;

    #[tokio::test]
    async fn stores_grow_while_a_majority_has_space_and_always_accept_deletes() {
        // Nodes 1 to 3 vote.
        for (low, dead, may_grow) in [
            (&[][..], None, true),
            (&[1, 4], None, true),
            (&[1, 2], None, false),
            (&[1], Some(2), false),
            (&[2], Some(2), true),
        ] {
            let mut view = view_of_nodes(&[1, 2, 3, 4].map(|id| (id, 1, dead != Some(id))));
            for (id, node) in &mut view.nodes {
                Arc::make_mut(node).disk_low = low.contains(&id.0);
            }
            let voters = watch::channel(Arc::new([1, 2, 3].map(NodeId).into())).1;
            let disks = VoterDisks { view: watch::channel(Arc::new(view)).1, voters };
            let store = disks.guard(Arc::new(FakeKeyValueStore::default()));
            let write =
                async |change| store.write(&calls_store(), vec![Write::new("k".parse().unwrap(), change)]).await;

            let set = write(Change::Set { value: "v".into(), expires_ms: None }).await;
            assert_eq!(set.is_ok(), may_grow, "{low:?} {dead:?}: {set:?}");
            write(Change::Delete).await.unwrap();
        }
    }

    #[test]
    fn uploads_are_refused_before_keys_on_a_disk_of_any_size() {
        let uploads = DiskReserve { bytes: 512 << 20 };
        for (total_mib, rewrite_mib) in [(100, 0), (1_024, 38), (8_000, 1_024), (1_000_000, 1_024)] {
            let stores = StoreSpace { rewrite_bytes: AtomicU64::new(rewrite_mib << 20) };
            let mut disks = (0..).map(|free: u64| DiskSpace { free: free << 20, total: total_mib << 20, inodes: None });
            let fullest = disks.find(|space| uploads.allows(Some(stores.subtract_from(*space)), 0)).unwrap();
            assert_eq!(fullest.level(rewrite_mib << 20, DiskLevel::Low), DiskLevel::Normal, "{total_mib} MiB");
        }
    }
}
