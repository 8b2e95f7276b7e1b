//! Benchmarks: every figure that Onrush claims, measured beside a comparable system in the same run.
//!
//! Knows: how to start the systems, to load them fairly, and to measure their CPU time; and the thresholds and
//! targets. Does not know: anything inside a node. It uses the command line, the gateway and the API.
//!
//! Modules depend only on their own group below and on the groups above it.
#![allow(clippy::print_stdout, reason = "a command line")]

// Figures.
mod number_format;
mod statistics;

// The machine, its processes, and what loads them.
mod context; // paths, cores, and how long to measure
mod core_speed; // the speed of a core, which changes with the host's other guests
mod load; // load generators
mod machine; // cores, CPU time and steal time
mod plain_server; // a minimal web server
mod server_process; // a measured server: its process, CPU time and memory

// The systems.
mod cluster; // clusters of Onrush
mod peers; // the systems that it is compared with

// Results and methods.
mod claim; // a figure with its threshold and target
mod machine_facts; // the machine, versions and date of a result
mod methods; // measuring methods that several rows share
mod results; // what a row measured, saved as JSON

// The rows of the table, and what runs them.
mod build_comparison; // two builds on the workload of a row
mod command_line;
mod report; // saved results as Markdown
mod rows;
mod training; // the load from which a release is optimised

use std::process::ExitCode;

use clap::Parser as _;

use crate::command_line::BenchArguments;

fn main() -> ExitCode {
    match command_line::run(BenchArguments::parse()) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}
