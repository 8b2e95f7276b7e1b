//! Facts about a run that a reader needs to judge its figures: the machine, the versions, and how busy the machine
//! was.

use std::{fs, path::Path, process::Command};

use serde::{Deserialize, Serialize};

use crate::{context::BenchContext, machine::CpuTicks, peers::nats};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct MachineFacts {
    pub(crate) processor: String,
    pub(crate) cores: usize,
    /// The version of Linux.
    pub(crate) kernel: String,
    /// `YYYY-MM-DD`.
    pub(crate) date: String,
    /// The measured commit, with a `+` if there were uncommitted changes.
    pub(crate) commit: String,
    /// The versions of all compared programs. Onrush is first.
    pub(crate) versions: Vec<String>,
    /// The share of the machine that other processes used meanwhile, in percent.
    pub(crate) others_percent: f64,
    /// The load average at the end.
    pub(crate) load_average: String,
}

impl MachineFacts {
    /// Gathers the facts at the end of a run that began at `start`.
    pub(crate) fn gather(context: &BenchContext, start: CpuTicks) -> anyhow::Result<Self> {
        let others_percent = CpuTicks::read()?.others_percent_since(start);
        let cpuinfo = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
        let processor = cpuinfo.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or("unknown");
        let root = &context.paths.root;
        let changes = first_line(Command::new("git").args(["status", "--porcelain", "-uno"]).current_dir(root));
        let commit = first_line(Command::new("git").args(["rev-parse", "--short=10", "HEAD"]).current_dir(root));
        Ok(Self {
            processor: processor.trim_start_matches(['\t', ' ', ':']).to_owned(),
            cores: std::thread::available_parallelism().map_or(0, usize::from).max(count_cores(&cpuinfo)),
            kernel: fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim().to_owned(),
            date: first_line(Command::new("date").args(["-u", "+%Y-%m-%d"])),
            commit: if changes.is_empty() { commit } else { format!("{commit}+") },
            versions: program_versions(context),
            others_percent: (others_percent * 10.0).round() / 10.0,
            load_average: fs::read_to_string("/proc/loadavg").unwrap_or_default().trim().to_owned(),
        })
    }

    /// The output of `onrush --version`, which names the commit.
    pub(crate) fn build(&self) -> &str {
        self.versions.first().map_or("", String::as_str)
    }
}

fn count_cores(cpuinfo: &str) -> usize {
    cpuinfo.lines().filter(|line| line.starts_with("processor")).count()
}

fn program_versions(context: &BenchContext) -> Vec<String> {
    let wasmtime = context.paths.wasmtime.as_deref().unwrap_or(Path::new("wasmtime"));
    let versions = [
        first_line(Command::new(&context.paths.onrush).arg("--version")),
        first_line(Command::new(wasmtime).arg("--version")),
        first_line(Command::new("nginx").arg("-v")),
        first_line(Command::new("etcd").arg("--version")),
        nats::version(),
        seaweedfs_version(context),
    ];
    versions.into_iter().filter(|version| !version.is_empty()).collect()
}

/// Its output does not contain its name.
fn seaweedfs_version(context: &BenchContext) -> String {
    let Some(program) = &context.paths.seaweedfs else { return String::new() };
    format!("SeaweedFS {}", first_line(Command::new(program).arg("version")))
}

/// The first line of a program's output. Empty if the program is not installed.
fn first_line(command: &mut Command) -> String {
    let Ok(output) = command.output() else { return String::new() };
    let text = if output.stdout.is_empty() { output.stderr } else { output.stdout };
    String::from_utf8_lossy(&text).lines().next().unwrap_or_default().trim().to_owned()
}
