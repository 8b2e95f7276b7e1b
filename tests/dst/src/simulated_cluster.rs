//! The machines of a cluster, which outlive the crashes of their nodes, and what is observed from outside.

use std::{
    collections::{BTreeMap, VecDeque},
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering},
    },
    time::Duration,
};

use onrush_catalog::Proposal;
use onrush_catalog_raft::{Consensus, memory_disk::WriteDelay};
use onrush_clock::StoredTime;
use onrush_kv_raft::{StoreGroup, simulation::ReplicaState};
use onrush_linearizability::History;
use onrush_seams::WallClock;
use onrush_types::{ClusterVersion, InvocationId, NodeId};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt as _;

use crate::{
    call_ledger::CallLedger,
    coverage::Coverage,
    disk_snapshot::DiskSnapshot,
    expiry_ledger::ExpiryLedger,
    half_broken::WatchedCalls,
    machine_disk::MachineDisk,
    pace::ClientPace,
    run_kind::RunSettings,
    running_node::RunningNode,
    simulated_network::{PEER_PORT, SimulatedNetwork},
    time_ledger::TimeLedger,
    workflow_clients::RunLedger,
};

/// A machine. The node on it may crash and be restarted.
pub(crate) struct SimulatedMachine {
    pub(crate) name: String,
    /// Holds the logs, the catalog, the keys and the asynchronous calls.
    pub(crate) disk: MachineDisk,
    /// The longest that a write may take, in milliseconds; 0 for a normal disk.
    pub(crate) max_write_ms: Arc<AtomicU64>,
    /// The writes of the stores wait until this time of the run.
    pub(crate) stores_hang_until: Arc<Mutex<Duration>>,
    /// Holds the node's identity, in a few files that are synced with every write.
    pub(crate) dir: PathBuf,
    /// The next node starts with an empty disk and an empty directory.
    pub(crate) needs_wipe: AtomicBool,
    /// The next node is an ephemeral gateway and worker.
    pub(crate) is_ephemeral: AtomicBool,
    /// The error of the wall clock, in milliseconds.
    pub(crate) clock_skew_ms: Arc<AtomicI64>,
    /// The latest time of the cluster, for the next process.
    pub(crate) time_mark: Mutex<Option<StoredTime>>,
    /// The addresses through which its node finds the cluster; none while the machine is not in use.
    pub(crate) seed_nodes: Mutex<Vec<String>>,
    /// The highest cluster version that the next process supports.
    pub(crate) highest_version: Mutex<ClusterVersion>,
    /// Changes whenever a node starts or ends, which tells a node from its predecessor.
    pub(crate) epoch: AtomicU32,
    /// The id of the latest node.
    pub(crate) last_node_id: AtomicU64,
    /// The latest snapshot of the disk.
    pub(crate) snapshot: Mutex<Option<DiskSnapshot>>,
    running_node: Mutex<Option<Arc<RunningNode>>>,
}

impl SimulatedMachine {
    fn new(name: &str, dir: PathBuf) -> Self {
        Self {
            name: name.to_owned(),
            disk: MachineDisk::default(),
            max_write_ms: Arc::default(),
            stores_hang_until: Arc::default(),
            dir,
            needs_wipe: AtomicBool::new(false),
            is_ephemeral: AtomicBool::new(false),
            clock_skew_ms: Arc::default(),
            time_mark: Mutex::default(),
            seed_nodes: Mutex::default(),
            highest_version: Mutex::new(ClusterVersion::NEWEST),
            epoch: AtomicU32::new(0),
            last_node_id: AtomicU64::new(0),
            snapshot: Mutex::default(),
            running_node: Mutex::default(),
        }
    }

    pub(crate) fn address(&self) -> String {
        format!("{}:{PEER_PORT}", self.name)
    }

    pub(crate) fn is_in_use(&self) -> bool {
        !self.seed_nodes.lock().is_empty()
    }

    /// The node that runs on this machine, once it has joined the cluster.
    pub(crate) fn node(&self) -> Option<Arc<RunningNode>> {
        self.running_node.lock().clone()
    }

    /// That node's part of the catalog.
    pub(crate) fn running_node(&self) -> Option<Arc<Consensus>> {
        self.running_node.lock().as_ref().map(|node| Arc::clone(&node.consensus))
    }

    /// What that node's replica of a group of stores knows, if it has one.
    pub(crate) fn replica(&self, group: StoreGroup) -> Option<(NodeId, ReplicaState)> {
        let node = self.node()?;
        Some((node.id(), node.stores.replica(group)?))
    }

    /// Records that a node has joined, or with `None` that it has ended.
    pub(crate) fn set_running_node(&self, node: Option<Arc<RunningNode>>) {
        self.epoch.fetch_add(1, Ordering::Relaxed);
        if let Some(node) = &node {
            self.last_node_id.store(node.id().0, Ordering::Relaxed);
        }
        *self.running_node.lock() = node;
    }

    /// How long the disk takes for a write. A normal disk completes most writes within a tick of the simulation, which
    /// is a millisecond.
    pub(crate) fn write_latency(&self) -> WriteDelay {
        let max_write_ms = Arc::clone(&self.max_write_ms);
        WriteDelay::new(move || draw_write_time(&max_write_ms))
    }

    /// The same for the stores, which may hang.
    pub(crate) fn store_write_latency(&self) -> WriteDelay {
        let max_write_ms = Arc::clone(&self.max_write_ms);
        let hang_until = Arc::clone(&self.stores_hang_until);
        WriteDelay::new(move || draw_write_time(&max_write_ms) + hang_until.lock().saturating_sub(elapsed()))
    }

    /// Takes the latest snapshot, if it is of the node that runs now.
    fn take_snapshot(&self) -> Option<DiskSnapshot> {
        let node = self.running_node()?.identity().node;
        self.snapshot.lock().take().filter(|snapshot| snapshot.node == node)
    }

    /// Replaces the disk and deletes the directory, as an operator does after a disk failure or when the node was
    /// removed from the cluster. The node must not run.
    pub(crate) fn wipe(&self) -> io::Result<()> {
        self.disk.replace();
        *self.time_mark.lock() = None;
        match fs::remove_dir_all(&self.dir) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Sets the disk back to a snapshot. The node must not run.
    pub(crate) fn roll_back(&self, snapshot: &DiskSnapshot) -> io::Result<()> {
        self.wipe()?;
        snapshot.copy_to(&self.disk, &self.dir)
    }
}

fn draw_write_time(max_write_ms: &AtomicU64) -> Duration {
    let max_ms = match max_write_ms.load(Ordering::Relaxed) {
        0 if rand::rng().random_bool(0.8) => 0,
        0 => 2,
        max_ms => max_ms,
    };
    Duration::from_millis(rand::rng().random_range(0..=max_ms))
}

/// What the client of a call learned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallOutcome {
    Answered,
    /// The call failed, with proof that it did not run.
    Refused,
    /// The call failed and may have run.
    Unknown,
}

/// A synchronous call, as its client and the workers observed it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct CallRecord {
    /// The machine of its client.
    pub(crate) client_machine: usize,
    /// Whether its function may run twice for it.
    pub(crate) is_idempotent: bool,
    /// `None` while it is in flight, and if its client died.
    pub(crate) outcome: Option<CallOutcome>,
    /// How often the function ran for it.
    pub(crate) executions: u32,
}

/// The state that the simulation shares with all nodes. Nodes learn nothing about each other from it.
pub(crate) struct SimulatedCluster {
    pub(crate) settings: RunSettings,
    pub(crate) machines: Vec<SimulatedMachine>,
    pub(crate) pace: ClientPace,
    pub(crate) network: SimulatedNetwork,
    /// Whether some messages are delivered twice now.
    pub(crate) duplicates_messages: AtomicBool,
    /// Whether a fault is injected now.
    pub(crate) has_fault: AtomicBool,
    /// Whether the nodes compare their replicas with those of their peers.
    pub(crate) watches_lag: AtomicBool,
    watched_calls: Mutex<WatchedCalls>,
    history: Mutex<History>,
    calls: Mutex<BTreeMap<InvocationId, CallRecord>>,
    call_ledger: Mutex<CallLedger>,
    run_ledger: Mutex<RunLedger>,
    expiry_ledger: Mutex<ExpiryLedger>,
    time_ledger: Mutex<TimeLedger>,
    /// The first violation that a client has noticed.
    violation: Mutex<Option<String>>,
    /// The operator's commands that are not acknowledged yet.
    operator_commands: Mutex<VecDeque<Proposal>>,
    coverage: Mutex<Coverage>,
}

impl SimulatedCluster {
    /// None of the machines is in use yet.
    pub(crate) fn new(settings: RunSettings, machines: usize, dir: &Path) -> Arc<Self> {
        let names: Vec<_> = (1..=machines).map(|number| format!("n{number}")).collect();
        Arc::new(Self {
            settings,
            machines: names.iter().map(|name| SimulatedMachine::new(name, dir.join(name))).collect(),
            pace: ClientPace::default(),
            network: SimulatedNetwork::default(),
            duplicates_messages: AtomicBool::new(false),
            has_fault: AtomicBool::new(false),
            watches_lag: AtomicBool::new(false),
            watched_calls: Mutex::default(),
            history: Mutex::default(),
            calls: Mutex::default(),
            call_ledger: Mutex::default(),
            run_ledger: Mutex::default(),
            expiry_ledger: Mutex::default(),
            time_ledger: Mutex::default(),
            violation: Mutex::default(),
            operator_commands: Mutex::default(),
            coverage: Mutex::default(),
        })
    }

    /// Takes the snapshot of a node that runs. Returns it with the index of the node's machine.
    pub(crate) fn take_snapshot(&self) -> Option<(usize, DiskSnapshot)> {
        self.machines.iter().enumerate().find_map(|(index, machine)| Some((index, machine.take_snapshot()?)))
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    pub(crate) fn calls(&self) -> MutexGuard<'_, BTreeMap<InvocationId, CallRecord>> {
        self.calls.lock()
    }

    pub(crate) fn watched_calls(&self) -> MutexGuard<'_, WatchedCalls> {
        self.watched_calls.lock()
    }

    /// What is observed of asynchronous calls.
    pub(crate) fn call_ledger(&self) -> MutexGuard<'_, CallLedger> {
        self.call_ledger.lock()
    }

    pub(crate) fn run_ledger(&self) -> MutexGuard<'_, RunLedger> {
        self.run_ledger.lock()
    }

    pub(crate) fn expiry_ledger(&self) -> MutexGuard<'_, ExpiryLedger> {
        self.expiry_ledger.lock()
    }

    pub(crate) fn time_ledger(&self) -> MutexGuard<'_, TimeLedger> {
        self.time_ledger.lock()
    }

    /// Ends the run after the current step.
    pub(crate) fn report_violation(&self, violation: String) {
        self.violation.lock().get_or_insert(violation);
    }

    pub(crate) fn take_violation(&self) -> Option<String> {
        self.violation.lock().take()
    }

    /// Adds an event of a node to the history.
    pub(crate) fn log(&self, event: &str) {
        self.history().log(&format!("{:?}: {event}", elapsed()));
    }

    pub(crate) fn operator_commands(&self) -> MutexGuard<'_, VecDeque<Proposal>> {
        self.operator_commands.lock()
    }

    pub(crate) fn coverage(&self) -> MutexGuard<'_, Coverage> {
        self.coverage.lock()
    }

    /// Counts one occurrence of an event.
    pub(crate) fn count_event(&self, event: &str) {
        self.coverage().add(event, 1);
    }
}

/// The time since the start of the run, for code that runs on a machine.
pub(crate) fn elapsed() -> Duration {
    turmoil::sim_elapsed().unwrap_or_default()
}

/// What a right clock shows.
pub(crate) fn true_time_ms() -> u64 {
    u64::try_from(turmoil::since_epoch().unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

/// The system clock of a machine: the simulated time plus the machine's skew, in milliseconds.
pub(crate) struct SkewedClock(pub(crate) Arc<AtomicI64>);

impl WallClock for SkewedClock {
    fn now_ms(&self) -> u64 {
        true_time_ms().saturating_add_signed(self.0.load(Ordering::Relaxed))
    }
}
