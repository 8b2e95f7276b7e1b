//! Runs this node's replicas: those that it has on disk, and those that the placement gives it.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use onrush_catalog::{Catalog, CatalogStore};
use onrush_kv::StoreError;
use onrush_proto::stores::{LocalStores, StoreReply, StoreRequest, StoresClient};
use onrush_raft::{
    GroupConfig, GroupId, GroupMember, GroupRegistry, LogPosition, PeerNetwork, RaftGroup, RollbackDetector,
    StartError,
    storage::{Storage, StorageConfig, StorageOpenError},
};
use onrush_seams::WallClock;
use onrush_types::{ClusterVersionRange, ClusterView, Code, NodeId};
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;
use tracing::info;

use crate::{Config, hosted_group::HostedGroup, key_space_state::KeySpaceState, placement::replicas};

/// How long the leader of the calls waits for the batches of other nodes. See [`GroupConfig::linger`].
const CALLS_LINGER: Duration = Duration::from_millis(2);

/// The Raft groups of stores. Their ids are stored and never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreGroup {
    /// Keys of functions and operators.
    Keys,
    /// Names and properties of objects.
    Objects,
    /// Asynchronous calls.
    Calls,
}

impl StoreGroup {
    pub(crate) const fn id(self) -> GroupId {
        match self {
            Self::Keys => GroupId(1),
            Self::Objects => GroupId(2),
            Self::Calls => GroupId(3),
        }
    }

    /// The name in metrics and logs.
    pub(crate) const fn name(group: GroupId) -> &'static str {
        match group.0 {
            1 => "keys",
            2 => "objects",
            3 => "calls",
            _ => "other",
        }
    }
}

/// Why the replicas of this node do not run. Final: the process should report it and exit.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The storage of a group cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageOpenError),
    /// The directory of the groups cannot be used.
    #[error("{}: {cause}", path.display())]
    Directory {
        /// The directory.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
    /// Raft did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A replica has stopped.
    #[error("the key-value stores have stopped on this node: {0}. Check the disk before the node is started again")]
    Stopped(String),
}

/// What the replicas need from the rest of the node.
#[derive(Clone)]
pub struct HostContext {
    /// This node.
    pub me: NodeId,
    /// Contains a directory for each group.
    pub dir: PathBuf,
    /// The versions that this node supports.
    pub versions: ClusterVersionRange,
    /// The catalog, which says which groups there are.
    pub catalog: watch::Receiver<Arc<Catalog>>,
    /// For new groups.
    pub commits: Arc<dyn CatalogStore>,
    /// Which nodes are alive.
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// The other members of the groups.
    pub network: Arc<dyn PeerNetwork>,
    /// Answers them.
    pub registry: Arc<GroupRegistry>,
    /// The nodes with a replica, for requests to groups that this node does not hold.
    pub peers: StoresClient,
    /// For expiry.
    pub clock: Arc<dyn WallClock>,
    /// Gets the detector of each group that starts, so that peers with a disk that was set back are refused.
    pub add_detector: Arc<dyn Fn(GroupId, RollbackDetector) + Send + Sync>,
}

/// The groups on this node's disk, opened and not running.
#[derive(Debug, Default)]
pub struct StoredGroups {
    pub(crate) open: BTreeMap<GroupId, Storage<KeySpaceState>>,
    /// Has groups that are not open yet, instead of a directory.
    #[cfg(feature = "test-util")]
    pub(crate) simulated_disk: Option<crate::simulation::SimulatedDisk>,
}

impl StoredGroups {
    /// How far the disk of each group is.
    ///
    /// # Errors
    /// Why a log cannot be read.
    pub async fn positions(&mut self) -> Result<Vec<(GroupId, LogPosition)>, String> {
        let mut positions = Vec::new();
        for (group, storage) in &mut self.open {
            positions.push((*group, storage.position().await?));
        }
        Ok(positions)
    }

    /// The storage of a group; none if its directory is not open yet.
    fn take(&mut self, group: GroupId) -> Result<Option<Storage<KeySpaceState>>, HostError> {
        let open = self.open.remove(&group);
        #[cfg(feature = "test-util")]
        if let (None, Some(disk)) = (&open, &self.simulated_disk) {
            return disk.open(group);
        }
        Ok(open)
    }
}

/// Opens the groups in `dir`, which may not exist.
///
/// # Errors
/// [`HostError`]; each says what to do.
pub async fn open_groups(dir: &Path, config: &StorageConfig) -> Result<StoredGroups, HostError> {
    let mut groups = StoredGroups::default();
    for group in list_groups(dir)? {
        groups.open.insert(group, open_storage(dir, group, config).await?);
    }
    Ok(groups)
}

/// The groups that have a directory.
pub(crate) fn list_groups(dir: &Path) -> Result<Vec<GroupId>, HostError> {
    let failed = |cause| HostError::Directory { path: dir.to_owned(), cause };
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(failed(error)),
    };
    let mut groups = Vec::new();
    for entry in entries {
        let name = entry.map_err(failed)?.file_name();
        groups.extend(name.to_str().and_then(|name| name.parse().ok()).map(GroupId));
    }
    groups.sort_unstable();
    Ok(groups)
}

pub(crate) fn group_dir(dir: &Path, group: GroupId) -> PathBuf {
    dir.join(group.0.to_string())
}

#[cfg(feature = "rocksdb")]
async fn open_storage(dir: &Path, group: GroupId, config: &StorageConfig) -> Result<Storage<KeySpaceState>, HostError> {
    let path = group_dir(dir, group);
    let config = config.clone();
    let open = move || {
        fs::create_dir_all(&path).map_err(|cause| HostError::Directory { path: path.clone(), cause })?;
        if let Some(parent) = path.parent() {
            let sync = onrush_seams::sync_dir(parent);
            sync.map_err(|cause| HostError::Directory { path: parent.to_owned(), cause })?;
        }
        Ok(onrush_raft::storage::open(&path, &config)?)
    };
    tokio::task::spawn_blocking(open).await.unwrap_or_else(|error| Err(HostError::Stopped(error.to_string())))
}

#[cfg(not(feature = "rocksdb"))]
async fn open_storage(_: &Path, _: GroupId, _: &StorageConfig) -> Result<Storage<KeySpaceState>, HostError> {
    Err(HostError::Stopped("this onrush was built without its database (feature `rocksdb`)".to_owned()))
}

/// The replicas of this node.
pub struct GroupHost {
    pub(crate) config: Config,
    pub(crate) context: HostContext,
    stored: Mutex<StoredGroups>,
    running: watch::Sender<BTreeMap<GroupId, Arc<HostedGroup>>>,
}

impl GroupHost {
    /// The replicas that [`run`](Self::run) starts: those of `stored`, and later ones.
    pub fn new(config: Config, context: HostContext, stored: StoredGroups) -> Arc<Self> {
        crate::metrics::describe();
        Arc::new(Self { config, context, stored: Mutex::new(stored), running: watch::Sender::default() })
    }

    /// Runs the replicas until `stop` is cancelled or one of them fails.
    ///
    /// # Errors
    /// [`HostError`]: the process should exit.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), HostError> {
        let stop_groups = stop.child_token();
        let mut groups = JoinSet::new();
        let outcome = self.start_and_watch(&stop, &stop_groups, &mut groups).await;
        stop_groups.cancel();
        groups.join_all().await;
        self.running.send_replace(BTreeMap::new());
        outcome
    }

    async fn start_and_watch(
        &self,
        stop: &CancellationToken,
        stop_groups: &CancellationToken,
        groups: &mut JoinSet<Result<(), HostError>>,
    ) -> Result<(), HostError> {
        let mut catalog = self.context.catalog.clone();
        loop {
            let current = Arc::clone(&catalog.borrow_and_update());
            for group in self.groups_to_start(&current) {
                let hosted = self.start_group(group).await?;
                groups.spawn(Arc::clone(&hosted).run(stop_groups.clone()));
                self.running.send_modify(|running| drop(running.insert(group, hosted)));
            }
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                Some(ended) = groups.join_next() => {
                    let ended = ended.unwrap_or_else(|error| Err(HostError::Stopped(error.to_string())));
                    return ended.and_then(|()| Err(HostError::Stopped("a group ended early".to_owned())));
                }
                // Fails if the catalog has stopped, which stops this node.
                changed = catalog.changed() => if changed.is_err() {
                    stop.cancelled().await;
                }
            }
        }
    }

    fn groups_to_start(&self, catalog: &Catalog) -> Vec<GroupId> {
        let running = self.running.borrow();
        let stored = self.stored.lock();
        let is_wanted = |group: &GroupId| {
            !running.contains_key(group)
                && (stored.open.contains_key(group) || replicas(catalog, *group).contains(&self.context.me))
        };
        catalog.groups.keys().map(|group| GroupId(*group)).filter(is_wanted).collect()
    }

    async fn start_group(&self, group: GroupId) -> Result<Arc<HostedGroup>, HostError> {
        let HostContext { me, dir, network, registry, add_detector, versions, .. } = &self.context;
        let stored = self.stored.lock().take(group)?;
        let storage = match stored {
            Some(storage) => storage,
            None => open_storage(dir, group, &self.config.storage).await?,
        };
        let member = GroupMember { group, node: *me };
        let linger = if group == StoreGroup::Calls.id() { CALLS_LINGER } else { Duration::ZERO };
        let config = GroupConfig { linger, ..self.config.group_config(*versions) };
        let raft = RaftGroup::start(member, config, storage, Arc::clone(network)).await?;
        add_detector(group, raft.rollback_detector());
        registry.add(&raft);
        info!(group = StoreGroup::name(group), "this node holds a replica of the key-value stores");
        Ok(Arc::new(HostedGroup::new(raft, self.config.clone(), self.context.clone())))
    }

    /// The replica of a group on this node, if it runs.
    pub(crate) fn hosted(&self, group: GroupId) -> Option<Arc<HostedGroup>> {
        self.running.borrow().get(&group).cloned()
    }

    /// Whether a group exists. The first request to a group forms it.
    pub fn exists(&self, group: StoreGroup) -> bool {
        self.context.catalog.borrow().groups.contains_key(&group.id().0)
    }

    /// Waits until this node's replicas have caught up with their groups.
    pub async fn wait_until_current(&self) {
        let catalog = Arc::clone(&self.context.catalog.borrow());
        for group in catalog.groups.keys().map(|group| GroupId(*group)) {
            if !replicas(&catalog, group).contains(&self.context.me) {
                continue;
            }
            let mut running = self.running.subscribe();
            // Cannot fail: the sender lives as long as `self`.
            let _started = running.wait_for(|running| running.contains_key(&group)).await.is_ok();
            if let Some(hosted) = self.hosted(group) {
                hosted.wait_until_current().await;
            }
        }
    }
}

#[async_trait]
impl LocalStores for GroupHost {
    async fn execute(&self, request: StoreRequest) -> Result<StoreReply, StoreError> {
        let hosted = self.hosted(GroupId(request.group));
        let hosted = hosted.ok_or_else(|| StoreError::new(Code::Unavailable, "this node has no replica of the store"));
        hosted?.execute(request).await
    }
}
