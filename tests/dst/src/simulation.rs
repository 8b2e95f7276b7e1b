//! One run, from the seed to the report. A run with faults forms a cluster, injects faults for a while, lets it
//! recover, and checks what clients have observed.

pub(crate) mod final_checks; // what must hold for the whole run
mod half_broken_phase; // a worker that fails, and one that lags
mod operator_actions; // performs an operator's actions

use std::{
    fmt,
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, bail, ensure};
use onrush_catalog_raft::RunError;
use rand::{
    RngExt as _, SeedableRng as _,
    rngs::{SmallRng, StdRng},
};
use turmoil::Sim;

use crate::{
    clients::REGISTERS,
    coverage::Coverage,
    faults::{InjectedFault, MAX_MESSAGE_LATENCY},
    full_disk::SPACE_CHECK_INTERVAL,
    invariants::{self, InvariantChecker},
    operator::{self, OperatorAction},
    operator_run,
    run_kind::{RunKind, RunSettings},
    simulated_cluster::{SimulatedCluster, SimulatedMachine},
    simulated_node,
    store_clients::KEYS,
};

/// How long a cluster may take to form, and to serve all clients again after the last fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long faults are injected, in simulated time.
const FAULT_PHASE: Duration = Duration::from_secs(10);
/// The interval at which nodes that exited are restarted, as by a service manager.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);

/// What happened in a run.
#[derive(Debug)]
pub struct RunReport {
    /// The seed.
    pub seed: u64,
    /// The number of nodes at the start.
    pub nodes: usize,
    /// A digest of all events, in their order.
    pub fingerprint: String,
    /// How long the run took in simulated time.
    pub simulated_time: Duration,
    /// Which events occurred, and how often.
    pub coverage: Coverage,
    /// All events, if they were kept.
    pub trace: Vec<String>,
}

impl RunReport {
    /// Checks what the clients of a run have observed, unless the run has failed already.
    pub(crate) fn new(
        seed: u64,
        nodes: usize,
        cluster: &SimulatedCluster,
        simulated_time: Duration,
        result: anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        let result = result.and_then(|()| final_checks::check_observations(cluster));
        let trace = cluster.history().lines.take().unwrap_or_default();
        result.with_context(|| trace.join("\n"))?;
        let fingerprint = cluster.history().fingerprint();
        Ok(Self { seed, nodes, fingerprint, simulated_time, coverage: cluster.coverage().clone(), trace })
    }
}

impl fmt::Display for RunReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, nodes, fingerprint, simulated_time, .. } = self;
        write!(f, "seed {seed}: {nodes} nodes for {:.1} s, {fingerprint}", simulated_time.as_secs_f64())
    }
}

/// Runs a seed. The number of nodes is drawn from the seed unless `nodes` gives it. May be called once per process,
/// because it replaces the random numbers and clocks of the whole process.
///
/// # Errors
/// If the cluster violated a guarantee, or if too few operations succeeded to prove anything. With `keep_trace`, the
/// error has all events.
pub fn run_seed(seed: u64, kind: RunKind, nodes: Option<usize>, keep_trace: bool) -> anyhow::Result<RunReport> {
    // Before the seed is set: if a random name is taken already, another one is drawn.
    let dir = create_directory()?;
    mad_turmoil::rand::set_rng(StdRng::seed_from_u64(seed));
    // In a new thread, because hash maps and random number generators are seeded once per thread.
    let thread = std::thread::spawn(move || {
        let _clocks = mad_turmoil::time::SimClocksGuard::init();
        match kind {
            RunKind::Faults => run_with_faults(seed, nodes, keep_trace, dir.path()),
            RunKind::Operator => operator_run::run(seed, nodes, keep_trace, dir.path()),
        }
    });
    thread.join().unwrap_or_else(|_| bail!("the simulation panicked: see the message above"))
}

/// Creates a directory for the nodes' few real files, in memory if possible. Disk faults are simulated elsewhere, so
/// these files need no real disk.
fn create_directory() -> std::io::Result<tempfile::TempDir> {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())
}

fn run_with_faults(seed: u64, nodes: Option<usize>, keep_trace: bool, dir: &Path) -> anyhow::Result<RunReport> {
    let mut random = SmallRng::seed_from_u64(seed);
    // Drawn in any case, so that the faults do not depend on the `nodes` argument.
    let drawn_nodes = [3, 3, 3, 3, 3, 3, 5, 5, 5, 7][random.random_range(0..10)];
    let nodes = nodes.unwrap_or(drawn_nodes);
    // Longer than all jumps of the clocks together.
    let settings = RunSettings { kind: RunKind::Faults, retention: Duration::from_hours(14 * 24) };
    let cluster = SimulatedCluster::new(settings, nodes, dir);
    cluster.history().lines = keep_trace.then(Vec::new);
    let mut simulation = Simulation {
        sim: build_sim(seed, Duration::from_millis(1)),
        cluster: Arc::clone(&cluster),
        invariants: InvariantChecker::default(),
        has_lost_disk: false,
        clones: 0,
    };
    simulation.add_machines();
    let result = simulation.run_phases(seed, &mut random);
    final_checks::count_final_events(&cluster, &simulation.invariants);
    RunReport::new(seed, nodes, &cluster, simulation.sim.elapsed(), result)
}

pub(crate) fn build_sim(seed: u64, tick: Duration) -> Sim<'static> {
    turmoil::Builder::new()
        .rng_seed(seed)
        .epoch(SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000))
        .simulation_duration(Duration::from_secs(3_600))
        .tick_duration(tick)
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(MAX_MESSAGE_LATENCY)
        .tcp_capacity(1 << 16)
        .udp_capacity(1 << 12)
        .enable_random_order()
        .build()
}

struct Simulation {
    sim: Sim<'static>,
    cluster: Arc<SimulatedCluster>,
    invariants: InvariantChecker,
    /// Whether a disk was lost or rolled back. A second one could destroy the last copy of an entry.
    has_lost_disk: bool,
    /// The number of cloned machines so far.
    clones: usize,
}

impl Simulation {
    fn add_machines(&mut self) {
        for (index, machine) in self.cluster.machines.iter().enumerate() {
            *machine.seed_nodes.lock() = self.cluster.machines.iter().map(SimulatedMachine::address).collect();
            let cluster = Arc::clone(&self.cluster);
            self.sim.host(machine.name.as_str(), move || {
                let cluster = Arc::clone(&cluster);
                async move {
                    run_until_exit(index, &cluster).await;
                    Ok(())
                }
            });
        }
    }

    /// Forms the cluster, injects faults, and waits until it has recovered.
    fn run_phases(&mut self, seed: u64, random: &mut SmallRng) -> anyhow::Result<()> {
        self.await_service().context("the cluster did not form")?;
        let end = self.sim.elapsed() + FAULT_PHASE;
        while self.sim.elapsed() < end {
            self.advance(Duration::from_millis(random.random_range(20..600)))?;
            let may_lose_disk = !self.has_lost_disk && operator::has_redundant_voters(&self.cluster);
            if let Some(action) = OperatorAction::draw(random, self.cluster.machines.len(), may_lose_disk) {
                self.perform(action)?;
            }
            self.inject_fault(random)?;
        }
        self.await_service().context("the cluster did not recover after the last fault")?;
        if half_broken_phase::has_half_broken_phase(seed) {
            self.run_half_broken_phase(random)?;
        }
        Ok(())
    }

    /// Draws a fault, injects it for a while, and restarts the nodes that it has stopped.
    fn inject_fault(&mut self, random: &mut SmallRng) -> anyhow::Result<()> {
        let leader = invariants::find_leader(&self.cluster);
        let fault = InjectedFault::draw(random, self.cluster.machines.len(), leader);
        let duration = fault.draw_duration(random);
        self.log_event(&format!("{fault:?} for {duration:?}"));
        self.cluster.count_event(fault.event());
        fault.inject(&mut self.sim, &self.cluster);
        self.cluster.has_fault.store(true, Ordering::Relaxed);
        if let InjectedFault::FlappingLinks { max_interval_ms, .. } = fault {
            let end = self.sim.elapsed() + duration;
            while self.sim.elapsed() < end {
                self.advance(Duration::from_millis(random.random_range(1..=max_interval_ms)))?;
                fault.heal(&mut self.sim, &self.cluster);
                self.advance(Duration::from_millis(random.random_range(1..=max_interval_ms)))?;
                fault.inject(&mut self.sim, &self.cluster);
            }
        } else {
            self.advance(duration)?;
        }
        fault.heal(&mut self.sim, &self.cluster);
        self.cluster.has_fault.store(false, Ordering::Relaxed);
        self.log_event("the fault is healed");
        if matches!(fault, InjectedFault::FullDisk { .. }) {
            self.advance(SPACE_CHECK_INTERVAL * 2)?;
        }
        self.start_stopped()
    }

    fn log_event(&self, event: &str) {
        let now = self.sim.elapsed();
        let traffic = self.cluster.network.traffic_digest();
        self.cluster.history().log(&format!("--- {now:?}: {event} ({traffic})"));
    }

    /// Starts a node on each machine that has none.
    fn start_stopped(&mut self) -> anyhow::Result<()> {
        for index in 0..self.cluster.machines.len() {
            if !self.sim.is_host_running(self.cluster.machines[index].name.as_str()) {
                self.start(index)?;
            }
        }
        Ok(())
    }

    fn start(&mut self, index: usize) -> anyhow::Result<()> {
        let machine = &self.cluster.machines[index];
        if machine.needs_wipe.swap(false, Ordering::Relaxed) {
            machine.wipe()?;
        }
        // Repairs a failed disk. One that is to fail after its next snapshot still does.
        machine.disk.fail_after(None);
        self.sim.bounce(machine.name.as_str());
        Ok(())
    }

    /// Simulates one tick and checks the invariants.
    fn step(&mut self) -> anyhow::Result<()> {
        self.sim.step().map_err(|error| anyhow::anyhow!("{error}"))?;
        self.invariants.check(&self.cluster)
    }

    fn advance(&mut self, duration: Duration) -> anyhow::Result<()> {
        let end = self.sim.elapsed() + duration;
        while self.sim.elapsed() < end {
            self.step()?;
        }
        Ok(())
    }

    /// Whether clients of every node have written to the catalog and to the key-value stores, have read every register
    /// and every key, and have sent an asynchronous call, and whether all earlier ones have ended.
    fn is_served(&self) -> bool {
        let machines = self.cluster.machines.len();
        let history = self.cluster.history();
        [0..REGISTERS, KEYS].into_iter().all(|registers| history.is_served(machines, registers))
            && self.cluster.call_ledger().is_served(machines)
    }

    /// Waits until all clients are served. Nodes can look healthy without serving anything.
    fn await_service(&mut self) -> anyhow::Result<()> {
        self.cluster.history().begin_window();
        self.cluster.call_ledger().begin_window();
        let end = self.sim.elapsed() + RECOVERY_TIMEOUT;
        let mut next_restart = self.sim.elapsed() + RESTART_INTERVAL;
        while !self.is_served() {
            ensure!(
                self.sim.elapsed() < end,
                "after {RECOVERY_TIMEOUT:?} without faults, some clients are not served. The oldest calls:\n{}",
                final_checks::describe_oldest_calls(&self.cluster)
            );
            self.advance(RESTART_INTERVAL / 10)?;
            if self.sim.elapsed() >= next_restart {
                next_restart += RESTART_INTERVAL;
                self.start_stopped()?;
            }
        }
        Ok(())
    }
}

/// Runs the node of a machine until it exits, and records why.
async fn run_until_exit(index: usize, cluster: &Arc<SimulatedCluster>) {
    let result = simulated_node::run_node(index, Arc::clone(cluster)).await;
    let machine = &cluster.machines[index];
    let is_removed = |error: &anyhow::Error| matches!(error.downcast_ref(), Some(RunError::Removed(_)));
    if result.as_ref().is_err_and(simulated_node::is_identity_refused) {
        cluster.count_event("disks rolled back and refused");
        operator::remove_latest_node(machine, cluster);
        machine.needs_wipe.store(true, Ordering::Relaxed);
    }
    if result.as_ref().is_err_and(is_removed) {
        machine.needs_wipe.store(true, Ordering::Relaxed);
    }
    let reason = result.map_or_else(|error| format!("{error:#}"), |()| "without an error".to_owned());
    // The path differs from run to run, and the log must not.
    let reason = reason.replace(&*machine.dir.to_string_lossy(), "DIR");
    cluster.history().log(&format!("{} exited: {reason}", machine.name));
    cluster.count_event("nodes that exited");
    machine.set_running_node(None);
}
