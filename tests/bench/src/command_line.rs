//! The command line: lists and measures rows, saves their results, and writes the page.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context as _, bail};
use clap::{Parser, Subcommand};
use tokio::time::Instant;

use crate::{
    build_comparison,
    context::{BenchContext, BenchPaths},
    machine::{self, CoreAssignment, CpuTicks},
    machine_facts::MachineFacts,
    plain_server, report,
    results::{self, RowResult, SavedResult},
    rows::{self, ALL_ROWS, BenchRow, Measurement},
    training,
};

/// Measures Onrush beside comparable systems.
#[derive(Debug, Parser)]
#[command(name = "onrush-bench")]
pub(crate) struct BenchArguments {
    #[command(subcommand)]
    verb: BenchVerb,
}

#[derive(Debug, Subcommand)]
enum BenchVerb {
    /// Lists all rows with their thresholds and targets
    List,
    /// Measures some rows
    Run {
        /// Names of rows; see `list`
        #[arg(required = true)]
        rows: Vec<String>,
        #[command(flatten)]
        options: MeasureOptions,
    },
    /// Measures all rows
    All {
        #[command(flatten)]
        options: MeasureOptions,
    },
    /// Writes docs/internals/benchmarks.md from the saved results
    Report {
        /// The folder with the results
        #[arg(long)]
        results: PathBuf,
        /// The page to update
        #[arg(long)]
        page: PathBuf,
    },
    /// Runs the workloads of the rows on an instrumented build, for profile-guided optimisation
    Train {
        /// The instrumented `onrush` program
        #[arg(long)]
        onrush: PathBuf,
        /// The root of the repository
        #[arg(long, default_value = ".")]
        root: PathBuf,
    },
    /// Runs a plain web server, which some rows compare with or put behind a proxy
    #[command(hide = true)]
    Origin {
        /// The address to listen on
        addr: SocketAddr,
        /// The size of each reply's body
        #[arg(long, default_value_t = 64)]
        bytes: usize,
    },
}

#[derive(Debug, clap::Args)]
struct MeasureOptions {
    /// Measure for a short time: good enough during development, not for publication
    #[arg(long)]
    quick: bool,
    /// The `onrush` program to measure
    #[arg(long)]
    onrush: PathBuf,
    /// The `wasmtime` program to compare with; rows that need it fail without
    #[arg(long)]
    wasmtime: Option<PathBuf>,
    /// The program `weed` of SeaweedFS to compare with; rows that need it fail without
    #[arg(long)]
    seaweedfs: Option<PathBuf>,
    /// How many calls wait in the row `backlog`: otherwise a million, or 100,000 with `--quick`
    #[arg(long, value_name = "NUMBER")]
    waiting_calls: Option<usize>,
    /// The folder for results
    #[arg(long)]
    results: PathBuf,
    /// Another `onrush` program that takes turns with this one and the peer; prints the ratios and saves no results
    #[arg(long, value_name = "FILE")]
    beside: Option<PathBuf>,
    /// The root of the repository
    #[arg(long, default_value = ".")]
    root: PathBuf,
}

/// Runs the command.
pub(crate) fn run(arguments: BenchArguments) -> anyhow::Result<ExitCode> {
    match arguments.verb {
        BenchVerb::List => {
            for BenchRow { name, title, threshold, target, .. } in ALL_ROWS {
                println!("{name:<16} {title}\n{:<16} threshold: {threshold}; target: {target}", "");
            }
        }
        BenchVerb::Run { rows, options } => {
            let rows = rows.iter().map(|name| rows::find(name)).collect::<anyhow::Result<Vec<_>>>()?;
            measure_rows(&rows, options)?;
        }
        BenchVerb::All { options } => measure_rows(&ALL_ROWS.iter().collect::<Vec<_>>(), options)?,
        BenchVerb::Report { results, page } => write_report(&results, &page)?,
        BenchVerb::Train { onrush, root } => train(&onrush, &root)?,
        BenchVerb::Origin { addr, bytes } => {
            let runtime = build_runtime()?;
            let listener = runtime.block_on(tokio::net::TcpListener::bind(addr))?;
            runtime.block_on(plain_server::serve(listener, bytes))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn write_report(results: &Path, page: &Path) -> anyhow::Result<()> {
    let results = results::read_all(results)?;
    let text = std::fs::read_to_string(page).with_context(|| format!("cannot read {}", page.display()))?;
    std::fs::write(page, report::update_page(&text, &results)?)?;
    eprintln!("bench: wrote {} rows to {}", results.len(), page.display());
    Ok(())
}

fn train(onrush: &Path, root: &Path) -> anyhow::Result<()> {
    let paths = BenchPaths { root: find_folder(root)?, onrush: find_program(onrush)?, wasmtime: None, seaweedfs: None };
    let context = BenchContext::new(paths, assign_cores()?, true, Some(training::WAITING_CALLS))?;
    build_runtime()?.block_on(training::run(&context))
}

/// Pins this program to the core of load generators. Must run before any thread is started, because threads inherit it.
fn assign_cores() -> anyhow::Result<CoreAssignment> {
    let cores = CoreAssignment::detect()?;
    machine::pin_to_core(cores.load)?;
    Ok(cores)
}

fn build_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

fn find_program(path: &Path) -> anyhow::Result<PathBuf> {
    path.canonicalize().with_context(|| format!("there is no program at {}", path.display()))
}

fn find_folder(path: &Path) -> anyhow::Result<PathBuf> {
    path.canonicalize().with_context(|| format!("there is no folder {}", path.display()))
}

/// Measures rows one after the other, and saves their results unless two builds are compared. A failed row does not
/// stop the others.
fn measure_rows(rows: &[&BenchRow], options: MeasureOptions) -> anyhow::Result<()> {
    let root = find_folder(&options.root)?;
    let onrush = find_program(&options.onrush)?;
    let beside = options.beside.as_deref().map(find_program).transpose()?;
    let paths = BenchPaths { root, onrush, wasmtime: options.wasmtime, seaweedfs: options.seaweedfs };
    let context = BenchContext::new(paths, assign_cores()?, options.quick, options.waiting_calls)?;
    std::fs::create_dir_all(&options.results)?;
    let mut failed = Vec::new();
    for row in rows {
        eprintln!("bench: {} -- {}", row.name, row.title);
        let start = Instant::now();
        let ticks_at_start = CpuTicks::read()?;
        match measure(&context, row, beside.as_deref()) {
            Ok(result) => {
                let facts = MachineFacts::gather(&context, ticks_at_start)?;
                let saved = SavedResult { row: row.name.to_owned(), quick: context.quick, facts, result };
                if beside.is_none() {
                    saved.write(&options.results)?;
                }
                println!("{}", report::format_run(&saved));
                eprintln!("bench: {} took {} s", row.name, start.elapsed().as_secs());
            }
            Err(error) => {
                eprintln!("bench: {} failed: {error:#}", row.name);
                if beside.is_none() {
                    // The saved result is that of an earlier build, and this one may not reach it.
                    results::delete(&options.results, row.name)?;
                }
                failed.push(row.name);
            }
        }
    }
    if !failed.is_empty() {
        bail!("{} of {} rows failed: {}", failed.len(), rows.len(), failed.join(", "));
    }
    Ok(())
}

fn measure(context: &BenchContext, row: &BenchRow, beside: Option<&Path>) -> anyhow::Result<RowResult> {
    let time_limit = BenchRow::time_limit(context.quick);
    // Each row has its own runtime: everything that it has started ends with it, even after a timeout.
    build_runtime()?.block_on(async {
        let measurement = match beside {
            Some(other) => Box::pin(build_comparison::compare(context, row.name, other)) as Measurement<'_>,
            None => (row.measure)(context),
        };
        let result = tokio::time::timeout(time_limit, measurement).await;
        result.unwrap_or_else(|_| bail!("the measurement did not end within {time_limit:?}"))
    })
}
