//! A run with an operator: commands follow each other immediately, on 1 to 12 machines, while clients work, clocks go
//! wrong, a namespace floods, and a voter cannot catch up, and some crashes, partitions and full disks happen.

mod accidents; // crashes, partitions and full disks during commands
mod bursts; // ephemeral workers come and vanish
mod clock_steps; // wrong clocks, and what the cluster promises meanwhile
mod commands; // what the operator does, drawn from the seed
mod departures; // drains, stops and removals
mod execution; // joins, and the dispatch of all commands
mod lagging_voter; // a voter that cannot catch up
mod machines; // starts and stops of processes
mod membership; // what must hold for the voters of all groups
mod requests; // requests to the nodes
mod restore; // a new cluster from a backup
mod settling; // the end of a run

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, ensure};
use onrush_types::ClusterVersion;
use rand::{RngExt as _, SeedableRng as _, rngs::SmallRng, seq::IndexedRandom as _};
use turmoil::Sim;

use self::{
    accidents::Accidents,
    lagging_voter::LaggingVoter,
    machines::{MachineState, ProcessExits},
    membership::MembershipChecker,
    requests::OperatorRequest,
};
use crate::{
    RunReport,
    invariants::InvariantChecker,
    run_kind::{RunKind, RunSettings},
    simulated_cluster::SimulatedCluster,
    simulation::{build_sim, final_checks::count_final_events},
    workflow_clients::define_workflow,
};

const MAX_MACHINES: usize = 12;
/// Coarser than in runs with faults, which makes idle nodes cheaper.
const TICK: Duration = Duration::from_millis(4);
/// The operator starts no command after this time.
const COMMAND_PHASE: Duration = Duration::from_secs(12);
/// The time limit for a command, and for everything else that a run waits for.
const WAIT_TIMEOUT: Duration = Duration::from_secs(40);

/// What a seed allows. A cluster promises more if some things never happen.
#[derive(Debug, Clone, Copy)]
#[allow(clippy::struct_excessive_bools, reason = "independent choices")]
struct RunPlan {
    nodes: usize,
    starts_at_previous_version: bool,
    has_accidents: bool,
    /// Whether most clocks may be wrong for a while.
    has_wrong_majority: bool,
    has_flood: bool,
    has_restore: bool,
    has_lagging_voter: bool,
    has_silent_worker: bool,
}

impl RunPlan {
    fn draw(seed: u64, random: &mut SmallRng, nodes: Option<usize>) -> Self {
        let starts_at_previous_version = random.random_bool(0.2);
        let sizes: &[usize] = if starts_at_previous_version { &[1, 3, 4, 6, 7] } else { &[1, 1, 2, 3, 3, 3, 4, 5] };
        let drawn_nodes = sizes.choose(random).copied().unwrap_or(1);
        Self {
            nodes: nodes.unwrap_or(drawn_nodes),
            starts_at_previous_version,
            has_accidents: random.random_bool(0.5),
            has_wrong_majority: random.random_bool(0.4),
            has_flood: random.random_bool(0.3),
            has_restore: seed % 4 == 3,
            has_lagging_voter: random.random_bool(0.5),
            has_silent_worker: seed % 8 == 5,
        }
    }

    /// A step of most clocks may count as elapsed time if a leader changes meanwhile. A step of the others never does.
    const fn retention(self) -> Duration {
        Duration::from_hours(if self.has_wrong_majority { 50 * 365 * 24 } else { 1 })
    }
}

struct OperatorRun {
    sim: Sim<'static>,
    cluster: Arc<SimulatedCluster>,
    random: SmallRng,
    plan: RunPlan,
    invariants: InvariantChecker,
    membership: MembershipChecker,
    states: [MachineState; MAX_MACHINES],
    exits: ProcessExits,
    /// The machines whose node has been ready, and so is known as a member.
    joined: BTreeSet<usize>,
    /// The machines whose node is being removed.
    removing: BTreeSet<usize>,
    accidents: Accidents,
    lagging_voter: Option<LaggingVoter>,
    flood: Option<OperatorRequest>,
    has_newest_version: bool,
    /// Since when the nodes have been able to learn the true time, after most clocks were wrong.
    clocks_right_since: Option<Duration>,
    has_had_wrong_majority: bool,
}

/// Runs a seed, with `nodes` at the start instead of the number that it draws.
pub(crate) fn run(seed: u64, nodes: Option<usize>, keep_trace: bool, dir: &Path) -> anyhow::Result<RunReport> {
    let mut random = SmallRng::seed_from_u64(seed);
    let plan = RunPlan::draw(seed, &mut random, nodes);
    ensure!(
        (1..=MAX_MACHINES).contains(&plan.nodes),
        "--nodes: expected 1 to {MAX_MACHINES} in a run with an operator"
    );
    let settings = RunSettings { kind: RunKind::Operator, retention: plan.retention() };
    let cluster = SimulatedCluster::new(settings, MAX_MACHINES, dir);
    cluster.history().lines = keep_trace.then(Vec::new);
    cluster.time_ledger().is_time_right = true;

    let mut run = OperatorRun {
        sim: build_sim(seed, TICK),
        cluster: Arc::clone(&cluster),
        random,
        plan,
        invariants: InvariantChecker::default(),
        membership: MembershipChecker::default(),
        states: [MachineState::Unused; MAX_MACHINES],
        exits: ProcessExits::default(),
        joined: BTreeSet::new(),
        removing: BTreeSet::new(),
        accidents: Accidents::default(),
        lagging_voter: None,
        flood: None,
        has_newest_version: !plan.starts_at_previous_version,
        clocks_right_since: None,
        has_had_wrong_majority: false,
    };
    let result = run.run_phases();
    count_final_events(&cluster, &run.invariants);
    RunReport::new(seed, plan.nodes, &cluster, run.now(), result)
}

impl OperatorRun {
    fn run_phases(&mut self) -> anyhow::Result<()> {
        self.log_event(&format!("{:?}", self.plan));
        self.form_cluster().context("the cluster did not form")?;

        let end = self.now() + COMMAND_PHASE;
        while self.now() < end {
            self.plan_accident();
            let command = self.draw_command();
            self.log_event(&format!("{command:?}"));
            self.execute(&command).with_context(|| format!("during {command:?}"))?;
            match self.random.random_range(0..10) {
                0 | 1 => self.probe_any_node().with_context(|| format!("a quorum was lost after {command:?}"))?,
                2 => self.advance_up_to(Duration::from_secs(1))?,
                _ => {}
            }
        }
        self.burst_until_workers_vanish().context("during the last burst")?;
        if self.plan.has_silent_worker {
            self.let_worker_expire().context("while a worker was cut off")?;
        }
        self.settle().context("after the last command")
    }

    fn form_cluster(&mut self) -> anyhow::Result<()> {
        self.add_machines();
        let founders: Vec<_> = (0..self.plan.nodes).collect();
        if self.plan.starts_at_previous_version {
            // The first node forms the cluster at the highest version that it supports.
            *self.cluster.machines[0].highest_version.lock() = ClusterVersion::OLDEST;
        }
        for machine in &founders {
            self.install(*machine, &founders);
        }
        self.wait_until_ready(&founders)?;
        self.probe_any_node()?;
        self.repeat_until_done("the definition of a workflow", |node| async move { define_workflow(&node).await })?;

        if self.plan.starts_at_previous_version {
            *self.cluster.machines[0].highest_version.lock() = ClusterVersion::NEWEST;
            self.restart(0)?;
        }
        Ok(())
    }

    fn now(&self) -> Duration {
        self.sim.elapsed()
    }

    fn log_event(&self, event: &str) {
        let traffic = self.cluster.network.traffic_digest();
        self.cluster.history().log(&format!("--- {:?}: {event} ({traffic})", self.now()));
    }

    /// Simulates one tick and checks the invariants.
    fn step(&mut self) -> anyhow::Result<()> {
        self.sim.step().map_err(|error| anyhow::anyhow!("{error}"))?;
        self.supervise_processes()?;
        self.update_accident()?;
        self.update_lagging_voter();
        self.poll_flood();
        self.update_time_guarantees();
        self.invariants.check(&self.cluster)?;
        self.check_membership()
    }

    fn advance(&mut self, duration: Duration) -> anyhow::Result<()> {
        let end = self.now() + duration;
        while self.now() < end {
            self.step()?;
        }
        Ok(())
    }

    fn advance_up_to(&mut self, max: Duration) -> anyhow::Result<()> {
        let duration = self.random.random_range(Duration::ZERO..max);
        self.advance(duration)
    }

    fn wait_for(&mut self, what: &str, condition: impl Fn(&Self) -> bool) -> anyhow::Result<()> {
        let end = self.now() + WAIT_TIMEOUT;
        while !condition(self) {
            ensure!(self.now() < end, "waited {WAIT_TIMEOUT:?} for {what}\n{}", self.describe_nodes());
            self.step()?;
        }
        Ok(())
    }
}
