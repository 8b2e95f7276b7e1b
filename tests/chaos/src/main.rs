//! `./x chaos nodes` and `./x chaos compose`: injects faults into clusters of real nodes while clients check what the
//! cluster guarantees.
//!
//! A scenario is data (`scenario`, `scenarios`). An environment runs the nodes and injects the faults. The runner
//! plays a scenario between two phases without faults, and compares what clients observed with what the cluster has
//! stored. `growth` changes the nodes of a cluster without faults. Faults in simulated clusters, drawn from a seed, are
//! in `onrush-dst`.
#![allow(clippy::print_stdout, reason = "a command line")]

mod api_client;
mod command;
mod compose_run;
mod environment;
mod execution_counter;
mod growth;
mod report;
mod result_table;
mod runner;
mod sandbox;
mod scenario;
mod scenarios;
mod workload;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Parser;

use crate::{
    compose_run::ComposeRun,
    environment::namespaces::NamespaceCluster,
    growth::{GROWTH_SCENARIOS, GrowthScenario},
    report::FaultReport,
    runner::{PlayOptions, ScenarioRunner},
    scenario::Scenario,
};

/// Voters per cluster; all of them are workers too.
const NODES: usize = 3;

/// Plays fault scenarios on real nodes, each with a network and a disk of its own. Needs root.
#[derive(Parser)]
#[command(version, about)]
struct ChaosArguments {
    /// `list`, `all`, or names of scenarios.
    #[arg(default_value = "all")]
    scenarios: Vec<String>,
    #[command(flatten)]
    options: PlayOptions,
    /// Use the containers of docker-compose.yml, with this image of tests/checks/compose.sh.
    #[arg(long, hide = true)]
    image: Option<String>,
    /// The onrush program to test.
    #[arg(long)]
    binary: PathBuf,
    /// Directory for the nodes' logs.
    #[arg(long)]
    logs: PathBuf,
    /// Play this scenario in the present namespaces.
    #[arg(long, hide = true)]
    inside: Option<String>,
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = ChaosArguments::parse();
    if let Some(name) = &arguments.inside {
        sandbox::exit_with_parent();
        let scenario = scenarios::find_scenarios(std::slice::from_ref(name))?.remove(0);
        let has_passed = tokio::runtime::Runtime::new()?.block_on(play(&arguments, &scenario));
        return Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    if let Some(image) = &arguments.image {
        let run = ComposeRun { image, exe: &arguments.binary, logs: &arguments.logs, options: arguments.options };
        return tokio::runtime::Runtime::new()?.block_on(run.play(&arguments.scenarios));
    }
    if arguments.scenarios == ["list"] {
        for scenario in scenarios::ALL_SCENARIOS {
            println!("{:14} {}", scenario.name, scenario.description);
        }
        for scenario in GROWTH_SCENARIOS {
            println!("{:14} {}", scenario.name, scenario.description);
        }
        return Ok(ExitCode::SUCCESS);
    }

    let is_selected = |scenario: &&GrowthScenario| {
        arguments.scenarios == ["all"] || arguments.scenarios.iter().any(|name| name == scenario.name)
    };
    let growths: Vec<_> = GROWTH_SCENARIOS.iter().filter(is_selected).collect();
    let is_fault = |name: &&String| growths.iter().all(|growth| growth.name != *name);
    let names: Vec<_> = arguments.scenarios.iter().filter(is_fault).cloned().collect();
    let scenarios = if names.is_empty() { Vec::new() } else { scenarios::find_scenarios(&names)? };

    let mut failed = Vec::new();
    for growth in &growths {
        if !tokio::runtime::Runtime::new()?.block_on(play_growth(&arguments, growth)) {
            failed.push(growth.name);
        }
    }
    for scenario in &scenarios {
        let inside = ["--inside", scenario.name].map(str::to_owned);
        if !sandbox::run_in_namespaces(std::env::args().skip(1).chain(inside))? {
            failed.push(scenario.name);
        }
    }
    println!("{} of {} scenarios failed {}", failed.len(), scenarios.len() + growths.len(), failed.join(", "));
    Ok(if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns whether all guarantees held in each round.
async fn play_growth(arguments: &ChaosArguments, scenario: &GrowthScenario) -> bool {
    println!("{}: {}", scenario.name, scenario.description);
    let logs = arguments.logs.join(scenario.name);
    for _ in 0..arguments.options.rounds {
        if let Err(error) = growth::play(scenario, &arguments.binary, &logs).await {
            println!("  FAILED: {error:#}\n  logs of the nodes: {}", logs.display());
            return false;
        }
    }
    true
}

/// Plays one scenario on a new cluster. Returns whether all guarantees held.
async fn play(arguments: &ChaosArguments, scenario: &Scenario) -> bool {
    println!("{}: {}", scenario.name, scenario.description);
    let logs = arguments.logs.join(scenario.name);
    let mut report = FaultReport::default();
    let result = play_rounds(arguments, scenario, &logs, &mut report).await;
    println!("{report}");
    if let Err(error) = &result {
        println!("  FAILED: {error:#}");
    }
    let has_passed = result.is_ok() && report.violations.is_empty();
    if !has_passed {
        println!("  logs of the nodes: {}", logs.display());
    }
    has_passed
}

async fn play_rounds(
    arguments: &ChaosArguments,
    scenario: &Scenario,
    logs: &Path,
    report: &mut FaultReport,
) -> anyhow::Result<()> {
    let cluster = NamespaceCluster::create(&arguments.binary, logs, NODES, scenario).await?;
    let mut runner = ScenarioRunner::start(Box::new(cluster), &arguments.binary).await?;
    runner.play(scenario, arguments.options, report).await
}
