//! Runs this node's replicas: those that it has on disk, and those that the placement gives it. Deletes those
//! that have left their group.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::future::BoxFuture;
use onrush_kv::StoreError;
use onrush_proto::stores::{LocalStores, StoreReply, StoreRequest};
use onrush_raft::{
    Departure, GroupConfig, GroupId, GroupMember, LogPosition, RaftGroup, ReplicaProgress, StartError,
    storage::{Storage, StorageConfig, StorageOpenError},
};
use onrush_types::{Code, NodeId, ReplicaPositions, ReplicaReport};
use parking_lot::Mutex;
use tokio::{sync::watch, task::JoinSet};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::{
    Config, HostContext, departure_files,
    hosted_group::{HostedGroup, LocalAttempt},
    key_space_state::KeySpaceState,
    metrics, started_replicas,
};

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
    /// All groups, in the order of their ids.
    pub const ALL: [Self; 3] = [Self::Keys, Self::Objects, Self::Calls];

    /// Whether the group has been formed, according to this catalog.
    pub fn exists_in(self, catalog: &onrush_catalog::Catalog) -> bool {
        catalog.groups.contains_key(&self.id().0)
    }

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
            0 => "catalog",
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
    /// A replica has run here, and its files are missing.
    #[error(
        "{}: this node has lost its replica of the {group}. Without what it has acknowledged, the cluster could lose \
         writes, so it must not continue: run `onrush node remove` for it on another node, empty the data directory \
         and start again. If no other node has the data, restore a backup, or keep the rest with `onrush recover`",
        path.display()
    )]
    ReplicaLost {
        /// The replica's directory.
        path: PathBuf,
        /// The group's name.
        group: &'static str,
    },
    /// Raft did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// A replica has stopped.
    #[error(
        "the key-value stores have stopped on this node: {0}. Check the disk before the node is started again. If a \
         file is damaged, run `onrush node remove` for it on another node, and empty the data directory"
    )]
    Stopped(String),
}

/// The groups on this node's disk, opened and not running.
#[derive(Debug, Default)]
pub struct StoredGroups {
    pub(crate) open: BTreeMap<GroupId, Storage<KeySpaceState>>,
    /// The groups that this node has left at some time.
    pub(crate) departures: BTreeMap<GroupId, Departure>,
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
        let mut positions = BTreeMap::new();
        for (group, storage) in &mut self.open {
            positions.insert(*group, storage.position().await?);
        }
        for (group, departure) in &self.departures {
            let position = positions.entry(*group).or_default();
            *position = departure.raise(*position);
        }
        Ok(positions.into_iter().collect())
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
    let departures = departure_files::read_departures(dir);
    let mut departures = departures.map_err(|cause| HostError::Directory { path: dir.to_owned(), cause })?;
    let started = started_replicas::read(dir);
    for (group, at_start) in
        started.map_err(|cause| HostError::Directory { path: started_replicas::path(dir), cause })?
    {
        let path = group_dir(dir, group);
        let has_files = path.read_dir().is_ok_and(|mut entries| entries.next().is_some());
        if !has_files && started_replicas::is_lost(at_start, departures.get(&group).copied()) {
            return Err(HostError::ReplicaLost { path, group: StoreGroup::name(group) });
        }
        if let Some(departure) = at_start {
            departures.entry(group).or_insert(departure);
        }
    }

    let mut groups = StoredGroups { departures, ..StoredGroups::default() };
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
            let sync = onrush_system::sync_dir(parent);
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
    pub(crate) stored: Mutex<StoredGroups>,
    running: watch::Sender<BTreeMap<GroupId, Arc<HostedGroup>>>,
    /// For each group, the other node that has last answered a request.
    pub(crate) last_answered: Mutex<BTreeMap<GroupId, NodeId>>,
}

impl GroupHost {
    /// The replicas that [`run`](Self::run) starts: those of `stored`, and later ones.
    pub fn new(config: Config, context: HostContext, stored: StoredGroups) -> Arc<Self> {
        metrics::describe();
        Arc::new(Self {
            config,
            context,
            stored: Mutex::new(stored),
            running: watch::Sender::default(),
            last_answered: Mutex::default(),
        })
    }

    /// Runs the replicas until `stop` is cancelled or one of them fails.
    ///
    /// # Errors
    /// [`HostError`]: the process should exit.
    // Boxed, so that Raft is compiled in this crate, which is optimised for speed.
    #[inline(never)]
    pub fn run(self: Arc<Self>, stop: CancellationToken) -> BoxFuture<'static, Result<(), HostError>> {
        Box::pin(async move {
            let stop_groups = stop.child_token();
            let mut groups = JoinSet::new();
            let outcome = self.start_and_watch(&stop, &stop_groups, &mut groups).await;
            stop_groups.cancel();
            groups.join_all().await;
            self.running.send_replace(BTreeMap::new());
            outcome
        })
    }

    async fn start_and_watch(
        self: &Arc<Self>,
        stop: &CancellationToken,
        stop_groups: &CancellationToken,
        groups: &mut JoinSet<Result<Option<GroupId>, HostError>>,
    ) -> Result<(), HostError> {
        let mut catalog = self.context.catalog.clone();
        let mut voters = self.context.voters.clone();
        loop {
            catalog.mark_unchanged();
            voters.mark_unchanged();
            for group in self.groups_to_start() {
                let hosted = self.start_group(group).await?;
                groups.spawn(Arc::clone(self).run_group(Arc::clone(&hosted), stop_groups.clone()));
                self.running.send_modify(|running| drop(running.insert(group, hosted)));
            }
            // The senders end with the catalog, which stops this node.
            tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                Some(ended) = groups.join_next() => {
                    let retired = ended.unwrap_or_else(|error| Err(HostError::Stopped(error.to_string())))?;
                    let retired = retired.ok_or_else(|| HostError::Stopped("a group ended early".to_owned()))?;
                    self.running.send_modify(|running| drop(running.remove(&retired)));
                }
                Ok(()) = catalog.changed() => {}
                Ok(()) = voters.changed() => {}
            }
        }
    }

    fn groups_to_start(&self) -> Vec<GroupId> {
        let catalog = Arc::clone(&self.context.catalog.borrow());
        let running = self.running.borrow();
        let stored = self.stored.lock();
        let groups = catalog.groups.iter().map(|(group, record)| (GroupId(*group), record));
        let wanted = groups.filter(|(group, record)| {
            let is_founding = !record.is_formed && record.founder == self.context.me;
            !running.contains_key(group)
                && (stored.open.contains_key(group) || is_founding || self.context.is_replica())
        });
        wanted.map(|(group, _)| group).collect()
    }

    /// Runs a replica until `stop` is cancelled. If it leaves its group before, deletes it and returns the group.
    async fn run_group(
        self: Arc<Self>,
        hosted: Arc<HostedGroup>,
        stop: CancellationToken,
    ) -> Result<Option<GroupId>, HostError> {
        let Some(departure) = Arc::clone(&hosted).run(stop.clone()).await? else { return Ok(None) };
        let group = hosted.group.member().group;
        if stop.run_until_cancelled(hosted.group.wait_until_closed()).await.is_none() {
            return Ok(None);
        }
        metrics::clear_usage(StoreGroup::name(group));
        match self.delete_replica(group, departure).await {
            Ok(()) => info!(group = StoreGroup::name(group), "replica deleted, since this node has left its group"),
            Err(error) => warn!(group = StoreGroup::name(group), %error, "former replica stays until the next start"),
        }
        Ok(Some(group))
    }

    async fn delete_replica(&self, group: GroupId, departure: Departure) -> io::Result<()> {
        self.stored.lock().departures.insert(group, departure);
        #[cfg(feature = "test-util")]
        if let Some(disk) = &self.stored.lock().simulated_disk {
            disk.delete(group, departure);
            return Ok(());
        }
        let dir = self.context.dir.clone();
        tokio::task::spawn_blocking(move || departure_files::delete_replica(&dir, group, departure)).await?
    }

    async fn start_group(&self, group: GroupId) -> Result<Arc<HostedGroup>, HostError> {
        let HostContext { me, dir, network, registry, add_detector, versions, .. } = &self.context;
        let stored = self.stored.lock().take(group)?;
        let mut storage = match stored {
            Some(storage) => storage,
            None => open_storage(dir, group, &self.config.storage).await?,
        };
        storage.departure = self.stored.lock().departures.get(&group).copied();
        self.record_start(group, storage.departure).await?;
        let member = GroupMember { group, node: *me };
        let linger = if group == StoreGroup::Calls.id() { CALLS_LINGER } else { Duration::ZERO };
        let config = GroupConfig { linger, ..self.config.group_config(*versions) };
        if group == StoreGroup::Calls.id() {
            let accounting = self.context.call_accounting;
            storage.prepare_states(move |state| state.set_accounting(accounting)).await.map_err(HostError::Stopped)?;
        }
        let raft = RaftGroup::start(member, config, storage, Arc::clone(network)).await?;
        add_detector(group, raft.rollback_detector());
        registry.add(&raft);
        info!(group = StoreGroup::name(group), "this node holds a replica of the key-value stores");
        Ok(Arc::new(HostedGroup::new(raft, self.config.clone(), self.context.clone())))
    }

    async fn record_start(&self, group: GroupId, departure: Option<Departure>) -> Result<(), HostError> {
        #[cfg(feature = "test-util")]
        if self.stored.lock().simulated_disk.is_some() {
            return Ok(());
        }
        let dir = self.context.dir.clone();
        let added = tokio::task::spawn_blocking(move || started_replicas::add(&dir, group, departure)).await;
        let added = added.unwrap_or_else(|error| Err(error.into()));
        added.map_err(|cause| HostError::Directory { path: started_replicas::path(&self.context.dir), cause })
    }

    /// The replica of a group on this node, if it runs.
    pub(crate) fn hosted(&self, group: GroupId) -> Option<Arc<HostedGroup>> {
        self.running.borrow().get(&group).filter(|hosted| !hosted.has_retired()).cloned()
    }

    pub(crate) async fn wait_until_running(&self, group: GroupId) {
        // The sender is in `self`, so this cannot fail.
        let _is_running = self.running.subscribe().wait_for(|running| running.contains_key(&group)).await.is_ok();
    }

    /// What this node's replicas know about their groups.
    pub fn report(&self) -> Vec<ReplicaReport> {
        let running = self.running.borrow();
        running.values().filter(|hosted| !hosted.has_retired()).map(|hosted| hosted.group.report()).collect()
    }

    /// How far this node's replicas are. A node that is behind in the catalog should lead no group.
    pub fn positions(&self) -> ReplicaPositions {
        let running = self.running.borrow();
        let replicas = running.iter().filter(|(_, hosted)| !hosted.has_retired());
        let mut positions: ReplicaPositions = replicas.map(|(id, hosted)| (id.0, hosted.group.position())).collect();
        if self.context.current_catalog.is_behind() {
            positions.values_mut().for_each(|position| position.can_lead = false);
        }
        positions
    }

    /// See [`RaftGroup::observe_peers`].
    pub fn observe_peers(&self, nodes: &BTreeMap<NodeId, ReplicaPositions>) {
        self.running.borrow().values().for_each(|hosted| hosted.group.observe_peers(nodes));
    }

    /// Samples the progress of this node's replicas, with the names of their groups. A group that is not formed has no
    /// leader to hear, and neither may a replica that is about to be deleted.
    pub fn sample_progress(&self) -> Vec<(&'static str, ReplicaProgress)> {
        let catalog = Arc::clone(&self.context.catalog.borrow());
        let is_replica = self.context.is_replica();
        let formed = catalog.groups.iter().filter(|(_, record)| record.is_formed).map(|(group, _)| GroupId(*group));
        let sample = |group| {
            let hosted = self.hosted(group).filter(|hosted| is_replica || hosted.group.has_quorum())?;
            Some((StoreGroup::name(group), hosted.group.sample_progress()?))
        };
        formed.filter_map(sample).collect()
    }

    /// Whether a group exists. The first request to a group forms it.
    pub fn exists(&self, group: StoreGroup) -> bool {
        group.exists_in(&self.context.catalog.borrow())
    }

    /// Waits until this node's replicas have caught up with their groups.
    pub async fn wait_until_current(&self) {
        let catalog = Arc::clone(&self.context.catalog.borrow());
        for group in catalog.groups.keys().map(|group| GroupId(*group)) {
            if !self.context.is_replica() {
                return;
            }
            self.wait_until_running(group).await;
            if let Some(hosted) = self.hosted(group) {
                hosted.wait_until_current().await;
            }
        }
    }
}

#[async_trait]
impl LocalStores for GroupHost {
    async fn execute(&self, request: StoreRequest) -> Result<StoreReply, StoreError> {
        let hosted = self.hosted(GroupId(request.group)).filter(|hosted| hosted.can_serve(request.consistency));
        let missing = || StoreError::new(Code::Unavailable, "this node has no current replica of the store");
        match hosted.ok_or_else(missing)?.try_execute(request).await {
            LocalAttempt::Finished(reply) => reply,
            LocalAttempt::Abandoned(error) => Err(error),
        }
    }
}
