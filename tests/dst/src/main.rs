//! The command line: runs many seeds, or replays one.
#![allow(clippy::print_stdout, reason = "a command line")]

use std::process::ExitCode;

use clap::Parser;
use onrush_dst::RunKind;

mod seed_batch;

/// The system's allocator takes a tenth of the run time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates a cluster in one thread, with faults or an operator drawn from a seed, and checks its guarantees.
#[derive(Parser)]
#[command(version, about)]
enum DstArguments {
    /// Runs many seeds, each in its own process. Exits with 1 if a seed fails, or if 200 seeds or more miss an event.
    Seeds(seed_batch::SeedBatch),
    /// Runs one seed and prints its report. Set RUST_LOG to see the nodes' logs.
    Replay {
        /// The seed.
        seed: u64,
        /// What the seed draws.
        #[arg(long, default_value_t = RunKind::Faults)]
        kind: RunKind,
        /// Print every event.
        #[arg(long)]
        trace: bool,
        /// Nodes of the cluster at its start, instead of the number drawn from the seed. Three vote at first.
        #[arg(long)]
        nodes: Option<usize>,
    },
}

fn main() -> anyhow::Result<ExitCode> {
    match DstArguments::parse() {
        DstArguments::Seeds(batch) => batch.run(),
        DstArguments::Replay { seed, kind, trace, nodes } => {
            let filter = tracing_subscriber::EnvFilter::try_from_default_env().unwrap_or_else(|_| "off".into());
            tracing_subscriber::fmt().with_env_filter(filter).without_time().with_writer(std::io::stderr).init();
            let report = match onrush_dst::run_seed(seed, kind, nodes, trace) {
                Ok(report) => report,
                Err(error) => {
                    eprintln!("{}", error.chain().map(ToString::to_string).collect::<Vec<_>>().join("\n"));
                    return Ok(ExitCode::FAILURE);
                }
            };
            report.trace.iter().for_each(|line| println!("{line}"));
            println!("{report}\n{}", report.coverage);
            Ok(ExitCode::SUCCESS)
        }
    }
}
