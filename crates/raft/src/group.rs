//! One Raft group on this node.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize},
    },
};

use onrush_types::NodeId;
use openraft::{
    async_runtime::WatchReceiver as _,
    errors::{InitializeError, RaftError},
};
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, sleep},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    Departure, GroupConfig, GroupError, PeerNetwork, ReplicaProgress, StartError, StateMachine,
    campaign_block::CampaignBlocks,
    catch_up::CatchUp,
    lag::LagDetector,
    linearizable_read::ReadQueues,
    log_compaction::SentSnapshots,
    peer_client::PeerClients,
    proposer::{self, ProposalQueue, Stamper},
    raft_types::{LogId, RaftHandle},
    reachability::Reachability,
    rollback::PeerPromises,
    storage::{IoWorker, LogSize, RowStore, Storage, StoredSnapshot, TableStore, WriteLatency},
};

/// Capacity for appends from the leader that openraft has not taken yet. The leader sends one at a time, beside a
/// heartbeat, and again after a timeout.
pub(crate) const MAX_PENDING_APPENDS: u16 = 16;

/// The id of a group, unique on its members. It travels in their messages.
///
/// Builds without group ids take every message for one of the default group. Another group may be formed only once the
/// cluster version excludes them (docs/internals/design/consensus.md).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct GroupId(pub u64);

impl GroupId {
    /// The group of messages without an id.
    pub const DEFAULT: Self = Self(0);
}

/// This node as a member of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupMember {
    /// The group.
    pub group: GroupId,
    /// This node.
    pub node: NodeId,
}

/// One Raft group on this node: proposals, linearizable reads and membership of one replicated state.
pub struct RaftGroup<S: StateMachine> {
    pub(crate) member: GroupMember,
    pub(crate) config: GroupConfig,
    pub(crate) raft: RaftHandle<S>,
    pub(crate) view: watch::Receiver<Arc<S::View>>,
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) snapshot: Arc<StoredSnapshot>,
    pub(crate) log_size: LogSize,
    pub(crate) write_latency: WriteLatency,
    pub(crate) is_saving_vote: watch::Receiver<bool>,
    /// Tells whether the storage is still open.
    open_rows: Weak<dyn RowStore>,
    /// When this node last left the group and deleted its state.
    pub(crate) departure: Option<Departure>,
    pub(crate) is_handing_over: AtomicBool,
    pub(crate) reachability: Arc<Reachability>,
    pub(crate) promises: Arc<PeerPromises>,
    pub(crate) sent_snapshots: SentSnapshots,
    /// The last index that a leader has reported as committed.
    pub(crate) leader_commit: AtomicU64,
    pub(crate) campaign_blocks: CampaignBlocks,
    pub(crate) catch_up: CatchUp,
    pub(crate) lag: LagDetector,
    pub(crate) progress: ReplicaProgress,
    /// Has a further reference for each table that is being received.
    pub(crate) receiving: Arc<()>,
    /// Stores and checks snapshots from the leader.
    pub(crate) bulk_worker: IoWorker,
    pub(crate) tables: Arc<dyn TableStore>,
    pub(crate) network: Arc<dyn PeerNetwork>,
    pub(crate) proposals: ProposalQueue<S>,
    pub(crate) stamper: OnceLock<Stamper<S>>,
    pub(crate) reads: ReadQueues,
    /// Appends from the leader that openraft has not taken yet.
    pub(crate) pending_appends: Arc<Semaphore>,
    /// When a leader's last message was accepted.
    pub(crate) leader_contact: watch::Sender<Option<Instant>>,
    pub(crate) voters: watch::Sender<Arc<BTreeSet<NodeId>>>,
    pub(crate) settled_voters: watch::Sender<Arc<BTreeSet<NodeId>>>,
    /// Rotates through the voters while no leader is known.
    pub(crate) next_probe: AtomicUsize,
    /// Why this node does not support the group's version.
    pub(crate) unsupported_version: watch::Sender<Option<String>>,
    /// Another member has reported that this node was removed. Its own state may never show it: it no longer gets the
    /// log.
    pub(crate) removed: watch::Sender<bool>,
    /// Ends the calls to other members.
    closed: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Keeps the view readable after openraft has stopped.
    _view_sender: watch::Sender<Arc<S::View>>,
}

impl<S: StateMachine> RaftGroup<S> {
    /// Starts openraft on the current runtime, which must not be the one that runs functions.
    ///
    /// # Errors
    /// openraft's.
    pub async fn start(
        member: GroupMember,
        config: GroupConfig,
        mut storage: Storage<S>,
        network: Arc<dyn PeerNetwork>,
    ) -> Result<Arc<Self>, StartError> {
        let position = storage.position().await.map_err(StartError)?;
        let Storage { mut log, state, bulk_worker, view, applied, departure } = storage;
        let log_size = log.size();
        let write_latency = log.write_latency();
        let is_saving_vote = log.is_saving_vote();
        let open_rows = log.open_rows();
        log.purge_only_applied(applied.clone());
        let view_sender = state.view_sender();
        let snapshot = state.stored_snapshot();
        let progress = ReplicaProgress { snapshot: snapshot.progress.clone(), ..ReplicaProgress::default() };
        let tables = state.tables();
        let clients = PeerClients::new(member, &config, Arc::clone(&network), view.clone(), bulk_worker);
        let PeerClients { removed, reachability, promises, sent_snapshots, bulk_worker, closed, .. } = clients.clone();
        promises.record_last_leader(position);
        let openraft_config = openraft::Config { enable_elect: departure.is_none(), ..config.openraft(member.node) };
        let openraft_config = openraft_config.validate().map_err(|error| StartError(error.to_string()))?;
        let raft = RaftHandle::<S>::new(member.node.0, Arc::new(openraft_config), clients, log, state).await;
        let group = Self {
            member,
            raft: raft.map_err(|error| StartError(error.to_string()))?,
            view,
            applied,
            snapshot,
            log_size,
            write_latency,
            is_saving_vote,
            open_rows,
            departure,
            is_handing_over: AtomicBool::new(false),
            reachability,
            promises,
            sent_snapshots,
            leader_commit: AtomicU64::default(),
            campaign_blocks: CampaignBlocks::default(),
            catch_up: CatchUp::default(),
            lag: LagDetector::default(),
            progress,
            receiving: Arc::default(),
            bulk_worker,
            tables,
            network,
            proposals: ProposalQueue::new(&config),
            stamper: OnceLock::new(),
            reads: ReadQueues::new(config.reads_in_flight),
            pending_appends: Arc::new(Semaphore::new(MAX_PENDING_APPENDS.into())),
            leader_contact: watch::Sender::new(None),
            voters: watch::Sender::default(),
            settled_voters: watch::Sender::default(),
            next_probe: AtomicUsize::default(),
            unsupported_version: watch::Sender::default(),
            removed,
            closed,
            tasks: TaskTracker::new(),
            config,
            _view_sender: view_sender,
        };
        group.publish_voters();
        Ok(Arc::new(group))
    }

    /// Makes this node the only voter of a new group. Has no effect on a group that was initialized before, so that it
    /// can be repeated after an interruption.
    ///
    /// # Errors
    /// openraft's.
    pub async fn initialize(&self) -> Result<(), StartError> {
        match self.raft.initialize(BTreeSet::from([self.member.node.0])).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
                self.publish_voters();
                Ok(())
            }
            Err(error) => Err(StartError(error.to_string())),
        }
    }

    /// Runs proposals and reads until `stop` is cancelled, or until the group can no longer run on this node.
    ///
    /// # Errors
    /// [`GroupError`]: the process should exit.
    pub async fn run(self: Arc<Self>, stop: CancellationToken) -> Result<(), GroupError> {
        let proposals = self.proposals.take_receiver().ok_or(GroupError::AlreadyRunning)?;
        let stop_tasks = stop.child_token();
        let _stop_tasks_on_return = stop_tasks.clone().drop_guard();
        let mut proposer = self.tasks.spawn(proposer::run(Arc::clone(&self), proposals, stop_tasks.clone()));
        let mut reads = self.tasks.spawn(Arc::clone(&self).run_reads(stop_tasks));
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            why = self.wait_for_read_failure() => Err(GroupError::Stopped(why)),
            why = self.watch_metrics() => Err(GroupError::Stopped(why)),
            why = self.watch_core() => Err(GroupError::Stopped(why)),
            why = self.limit_log() => Err(GroupError::Stopped(why)),
            never = self.watch_leader() => match never {},
            never = self.block_campaigns_after_votes() => match never {},
            ended = &mut proposer => Err(GroupError::Stopped(format!("the proposer ended: {ended:?}"))),
            ended = &mut reads => Err(GroupError::Stopped(format!("the task of linearizable reads ended: {ended:?}"))),
        }
    }

    /// Stops openraft and all tasks. Afterwards the directory can be closed.
    pub async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::error!(group = self.member.group.0, %error, "openraft panicked during shutdown");
        }
        self.closed.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Waits until the storage is closed, after [`shutdown`](Self::shutdown). A snapshot that openraft has begun to
    /// build outlives it, and would write into the directory.
    pub async fn wait_until_closed(&self) {
        while self.open_rows.strong_count() > 0 {
            sleep(self.config.retry_pause).await;
        }
    }

    /// This node and the group's id.
    pub fn member(&self) -> GroupMember {
        self.member
    }

    /// The latest view of the state; notifies on every change.
    pub fn view(&self) -> watch::Receiver<Arc<S::View>> {
        self.view.clone()
    }

    /// The index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        *self.applied.borrow()
    }

    /// The size of the latest snapshot, 0 before the first, and of the log that follows it.
    pub fn snapshot_size(&self) -> SnapshotSize {
        let last_index = self.snapshot.last_index();
        SnapshotSize { bytes: self.snapshot.bytes(), last_index, later_bytes: self.log_size.bytes_after(last_index) }
    }

    /// Starts building a snapshot.
    ///
    /// # Errors
    /// openraft has stopped.
    pub async fn build_snapshot(&self) -> Result<(), GroupError> {
        self.raft.trigger().snapshot().await.map_err(|fatal| GroupError::Stopped(fatal.to_string()))
    }

    /// Waits until the group has a version that this node does not support, and returns what to do about it.
    pub async fn wait_until_unsupported(&self) -> String {
        let mut unsupported = self.unsupported_version.subscribe();
        // Cannot fail: the sender lives as long as `self`.
        let why = unsupported.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        why.unwrap_or_default()
    }

    /// Waits until another member reports that this node was removed from the cluster.
    pub async fn wait_until_removed(&self) {
        let mut removed = self.removed.subscribe();
        // Cannot fail: the sender lives as long as `self`.
        let _removed = removed.wait_for(|removed| *removed).await.is_ok();
    }

    /// The last entry of this node's log.
    pub(crate) fn last_log(&self) -> Option<LogId> {
        self.raft.data_metrics().borrow_watched().last_log
    }

    async fn wait_for_read_failure(&self) -> String {
        // Cannot fail: the sender lives as long as `self`.
        let mut failure = self.tables.read_failure();
        let why = failure.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        why.unwrap_or_default()
    }

    /// Records that openraft's core answers, which is silent while it has no work. Returns when it has stopped.
    async fn watch_core(&self) -> String {
        self.progress.log.start();
        loop {
            sleep(self.config.election_max).await;
            if let Err(fatal) = self.raft.with_raft_state(|_| ()).await {
                return fatal.to_string();
            }
            self.progress.log.advance();
        }
    }

    /// Publishes the voters, and permits campaigns once the log has reached the departure. Returns when openraft has
    /// stopped.
    async fn watch_metrics(&self) -> String {
        let mut metrics = self.raft.metrics();
        let mut awaited = self.departure.map(|departure| (departure, self.block_campaigns()));
        let mut known_membership = None;
        loop {
            let membership = Arc::clone(&metrics.borrow_watched().membership_config);
            if known_membership != *membership.log_id() {
                known_membership = *membership.log_id();
                self.publish_voters();
                self.promises.retain_members(membership.membership());
            }
            drop(awaited.take_if(|(departure, _)| !departure.is_after_log(self.last_log())));
            let running_state = metrics.borrow_and_update().running_state.clone();
            if let Err(fatal) = running_state {
                return fatal.to_string();
            }
            if metrics.changed().await.is_err() {
                return "its core has ended".to_owned();
            }
        }
    }
}

/// The size of a snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotSize {
    /// The size of the file.
    pub bytes: u64,
    /// The index of the last entry in it.
    pub last_index: u64,
    /// The size of the entries after it, or up to 64 KiB and one entry more.
    pub later_bytes: u64,
}
