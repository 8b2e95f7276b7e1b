//! Runs many seeds, several at once, and adds up their coverage.

use std::{
    path::Path,
    process::{Command, ExitCode},
};

use anyhow::Context as _;
use clap::ValueEnum as _;
use onrush_dst::{Coverage, RunKind};
use parking_lot::Mutex;

/// Batches of at least this many seeds fail if an expected event is missing.
const FULL_COVERAGE_SEEDS: u64 = 200;

#[derive(clap::Args)]
pub(crate) struct SeedBatch {
    /// The first seed. To resume an interrupted batch, use the last printed number.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 100)]
    count: u64,
    /// Only this kind of run. Without it, each seed runs once for each kind.
    #[arg(long)]
    kind: Option<RunKind>,
    /// How many seeds run at once.
    #[arg(long, default_value_t = std::thread::available_parallelism().map_or(1, usize::from))]
    jobs: usize,
    /// Nodes of each cluster at its start, instead of the number drawn from the seed. Three vote at first.
    #[arg(long)]
    nodes: Option<usize>,
}

/// The progress of a batch.
struct BatchProgress {
    next_seed: u64,
    done: u64,
    failed: Vec<u64>,
    coverage: Coverage,
}

impl SeedBatch {
    pub(crate) fn run(&self) -> anyhow::Result<ExitCode> {
        let mut has_passed = true;
        for kind in RunKind::value_variants().iter().filter(|kind| self.kind.is_none_or(|only| only == **kind)) {
            has_passed &= self.run_kind(*kind)?;
        }
        Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    /// Returns whether all seeds have passed, with all expected events.
    fn run_kind(&self, kind: RunKind) -> anyhow::Result<bool> {
        let program = std::env::current_exe()?;
        let progress =
            BatchProgress { next_seed: self.from, done: 0, failed: Vec::new(), coverage: Coverage::default() };
        let progress = Mutex::new(progress);
        std::thread::scope(|scope| {
            let run_seeds = || self.run_seeds(&program, kind, &progress);
            let workers: Vec<_> = (0..self.jobs.max(1)).map(|_| scope.spawn(run_seeds)).collect();
            let join = |worker: std::thread::ScopedJoinHandle<'_, _>| {
                worker.join().unwrap_or_else(|_| anyhow::bail!("a worker thread panicked"))
            };
            workers.into_iter().try_for_each(join)
        })?;
        let BatchProgress { failed, coverage, .. } = progress.into_inner();
        println!("{}", coverage.table());
        println!("{kind}: {} seeds from {} on: {} failed {failed:?}", self.count, self.from, failed.len());
        let mut missing = if self.count < FULL_COVERAGE_SEEDS { Vec::new() } else { coverage.missing_events(kind) };
        // Three nodes are all voters.
        if kind == RunKind::Faults && self.nodes.is_some_and(|nodes| nodes <= 3) {
            missing.retain(|event| *event != "voter count changes");
        }
        if !missing.is_empty() {
            println!("events that never occurred: {}", missing.join(", "));
        }
        Ok(failed.is_empty() && missing.is_empty())
    }

    fn run_seeds(&self, program: &Path, kind: RunKind, progress: &Mutex<BatchProgress>) -> anyhow::Result<()> {
        loop {
            let seed = {
                let mut progress = progress.lock();
                progress.next_seed += 1;
                progress.next_seed - 1
            };
            if seed >= self.from.saturating_add(self.count) {
                return Ok(());
            }
            let result = self.run_in_process(program, kind, seed)?;
            let mut progress = progress.lock();
            match result {
                Ok(coverage) => progress.coverage.merge(&coverage),
                Err(failure) => {
                    println!("seed {seed} failed: {failure}");
                    println!("  to replay it with every event: onrush-dst replay {seed} --kind {kind} --trace");
                    progress.failed.push(seed);
                }
            }
            progress.done += 1;
            if progress.done.is_multiple_of(100) {
                let BatchProgress { done, failed, .. } = &*progress;
                // Without the elapsed time: the system's clocks stand still in a program that links the simulation.
                println!("{kind}: {done} of {} seeds, up to {seed}; {} failed", self.count, failed.len());
            }
        }
    }

    /// Runs one seed. The inner error is the failure that the seed has found.
    fn run_in_process(&self, program: &Path, kind: RunKind, seed: u64) -> anyhow::Result<Result<Coverage, String>> {
        let mut command = Command::new(program);
        command.args(["replay", &seed.to_string(), "--kind", &kind.to_string()]);
        if let Some(nodes) = self.nodes {
            command.args(["--nodes", &nodes.to_string()]);
        }
        let output = command.output().with_context(|| format!("cannot start {}", program.display()))?;
        if !output.status.success() {
            return Ok(Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        let stdout = String::from_utf8_lossy(&output.stdout);
        Ok(Ok(stdout.lines().last().unwrap_or_default().parse()?))
    }
}
