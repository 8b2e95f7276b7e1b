//! `./x sim`: runs the simulator and writes its tables and plots.

use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand};
use onrush_balancer_sim::{compare, validate};

/// Simulates load balancing in large clusters, with the policy that the router runs.
#[derive(Parser)]
#[command(name = "onrush-balancer-sim", max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: SimCommand,
}

#[derive(Subcommand)]
enum SimCommand {
    /// Compare the simulator with queueing theory. Fails if they differ by more than 3 %.
    Validate(SimOptions),
    /// Compare load-balancing policies with each other.
    Compare(SimOptions),
    /// Both.
    All(SimOptions),
}

#[derive(Args)]
struct SimOptions {
    /// Directory for tables (Markdown) and plots (SVG).
    #[arg(long, default_value = "target/simulation")]
    out: PathBuf,
    /// Seed of the first run; each further run takes the next.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs per cell of a table.
    #[arg(long, default_value_t = 3)]
    runs: u64,
    /// Simulated calls, in percent of the usual number. Below 100, validation prints its figures but never fails.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    effort: u64,
}

fn main() -> anyhow::Result<()> {
    let command = Cli::parse().command;
    let (SimCommand::Validate(options) | SimCommand::Compare(options) | SimCommand::All(options)) = &command;
    // Before the simulation, which takes minutes.
    std::fs::create_dir_all(&options.out).with_context(|| format!("cannot create {}", options.out.display()))?;
    if !matches!(command, SimCommand::Compare(_)) {
        write_validation(options)?;
    }
    if !matches!(command, SimCommand::Validate(_)) {
        write_comparison(options)?;
    }
    Ok(())
}

impl SimOptions {
    fn effort(&self) -> compare::Effort {
        compare::Effort { seed: self.seed, runs: self.runs.max(1), percent: self.effort }
    }

    fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let path = self.out.join(name);
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }
}

fn write_validation(options: &SimOptions) -> anyhow::Result<()> {
    let validation = validate::report(options.effort());
    options.write("validation.md", &validation.text)?;
    anyhow::ensure!(
        validation.is_accepted,
        "the simulator differs from theory by more than 3 %: see {}",
        options.out.join("validation.md").display()
    );
    Ok(())
}

fn write_comparison(options: &SimOptions) -> anyhow::Result<()> {
    for (name, text) in compare::report(options.effort())? {
        options.write(&name, &text)?;
    }
    Ok(())
}
