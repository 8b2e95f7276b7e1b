//! Whether this machine can run a node.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener, UdpSocket},
    path::Path,
};

use onrush_system::{DiskSpace, Inodes};
use rustix::process::{Resource, getrlimit};

use super::{Finding, limits::check_inodes};
use crate::output::format_bytes;

/// Open files for the default number of connections of all listeners, and a quarter for other purposes.
const MIN_FILES: u64 = 30_038;

/// Memory mappings for the default number of instances on a large machine, and as many for the node itself.
const MIN_MAPPINGS: u64 = 57_344;

/// Connections that wait in the kernel in a burst.
const MIN_BACKLOG: u64 = 4_096;

/// Addresses that instances of WebAssembly need at least.
const MIN_ADDRESSES: u64 = 32 << 30;

/// A node with less free space soon stores no more artifacts.
const MIN_DISK: u64 = 1 << 30;

/// What follows from a missing layer depends on the node's `--process-isolation`, which this machine does not tell.
const WITHOUT_ISOLATION: &str = "`onrush dev` runs programs without it, although images need bubblewrap, and `onrush \
                                 start` needs it by default. To isolate programs";

pub(super) async fn check(data_dir: &Path) -> Vec<Finding> {
    let mut findings = vec![
        check_open_files(getrlimit(Resource::Nofile).maximum),
        check_addresses(getrlimit(Resource::As).current),
        check_sysctl("mappings", "vm.max_map_count", MIN_MAPPINGS),
        check_sysctl("backlog", "net.core.somaxconn", MIN_BACKLOG),
        check_disk(data_dir),
    ];
    findings.extend(read_inodes(data_dir).map(|inodes| check_inodes("inodes", inodes)));
    findings.extend(check_ports());
    findings.extend(check_isolation().await);
    findings.push(check_control_groups(&fs::read_to_string("/sys/fs/cgroup/cgroup.controllers").unwrap_or_default()));
    findings
}

fn check_open_files(limit: Option<u64>) -> Finding {
    let found = limit.map_or_else(|| "no limit".to_owned(), |limit| limit.to_string());
    if limit.is_none_or(|limit| limit >= MIN_FILES) {
        return Finding::ok("open files", found);
    }
    let remedy =
        format!("Allow {MIN_FILES} or more (LimitNOFILE= of the service, or ulimit -n): each connection is one");
    Finding::wrong("open files", found, remedy)
}

fn check_addresses(limit: Option<u64>) -> Finding {
    match limit {
        Some(limit) if limit < MIN_ADDRESSES => {
            let remedy = "Remove the limit (ulimit -v unlimited): WebAssembly reserves addresses, not memory";
            Finding::wrong("address space", format_bytes(limit), remedy)
        }
        Some(limit) => Finding::ok("address space", format_bytes(limit)),
        None => Finding::ok("address space", "no limit"),
    }
}

fn check_sysctl(check: &str, name: &str, minimum: u64) -> Finding {
    let path = format!("/proc/sys/{}", name.replace('.', "/"));
    let value = fs::read_to_string(path).ok().and_then(|text| text.trim().parse::<u64>().ok());
    match value {
        Some(value) if value < minimum => {
            let remedy =
                format!("Raise it: sysctl -w {name}={minimum}, and the same in /etc/sysctl.d for later starts");
            Finding::wrong(check, format!("{name} is {value}"), remedy)
        }
        Some(value) => Finding::ok(check, format!("{name} is {value}")),
        None => Finding::ok(check, format!("{name} cannot be read here")),
    }
}

/// The data directory may not exist yet.
fn nearest_directory(data_dir: &Path) -> &Path {
    data_dir.ancestors().find(|path| path.is_dir()).unwrap_or(data_dir)
}

fn read_inodes(data_dir: &Path) -> Option<Inodes> {
    DiskSpace::of(nearest_directory(data_dir))?.inodes
}

fn check_disk(data_dir: &Path) -> Finding {
    let existing = nearest_directory(data_dir);
    let found = |free| format!("{} free for {}", format_bytes(free), data_dir.display());
    match DiskSpace::of(existing) {
        Some(DiskSpace { free, .. }) if free < MIN_DISK => {
            Finding::wrong("disk", found(free), "Make room, or choose another directory with --data-dir")
        }
        Some(DiskSpace { free, .. }) => Finding::ok("disk", found(free)),
        None => Finding::note("disk", "unknown", format!("The system does not say how full {} is", existing.display())),
    }
}

fn check_ports() -> Vec<Finding> {
    let is_tcp_free = |port| TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok();
    let is_udp_free = |port| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok();
    let ports = [
        ("gateway port", "--gateway", 8080, is_tcp_free(8080)),
        ("API port", "--api", 7070, is_tcp_free(7070)),
        ("peer port", "--peer", 7071, is_tcp_free(7071) && is_udp_free(7071)),
    ];
    let has_node = is_node_running();
    let findings = ports.into_iter().map(|(check, flag, port, is_free)| match (is_free, has_node) {
        (true, _) => Finding::ok(check, format!("{port} is free")),
        (false, true) => Finding::ok(check, format!("{port} is in use, and a node runs on this machine")),
        (false, false) => {
            let remedy = format!("Stop that program, or choose another port with `onrush start {flag} 0.0.0.0:PORT`");
            Finding::wrong(check, format!("{port} is in use by another program"), remedy)
        }
    });
    findings.collect()
}

/// Whether another process of this program runs.
fn is_node_running() -> bool {
    let own = std::process::id().to_string();
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter(|process| process.file_name() != own.as_str())
        .any(|process| fs::read_to_string(process.path().join("comm")).is_ok_and(|name| name.trim_end() == "onrush"))
}

/// Layers that isolate functions that are programs.
async fn check_isolation() -> Vec<Finding> {
    let Ok(init) = std::env::current_exe() else { return Vec::new() };
    let missing = onrush_sandbox::missing_sandbox_layers(&onrush_sandbox::Config::default(), &init).await;
    if missing.is_empty() {
        return vec![Finding::ok("isolation", "programs can run in sandboxes")];
    }
    let findings = missing.into_iter().map(|missing| {
        let remedy = format!("{WITHOUT_ISOLATION}: {}", missing.layer.how_to_enable());
        Finding::wrong(missing.layer.name(), missing.why, remedy)
    });
    findings.collect()
}

/// Only whether the host has what is needed: a service gets a group of its own, which this command does not have.
fn check_control_groups(controllers: &str) -> Finding {
    let missing: Vec<_> = ["cpu", "memory", "pids"]
        .into_iter()
        .filter(|name| !controllers.split_whitespace().any(|it| it == *name))
        .collect();
    if missing.is_empty() {
        return Finding::ok("cgroups", "version 2, with all controllers");
    }
    let remedy = format!(
        "{WITHOUT_ISOLATION}: boot with systemd.unified_cgroup_hierarchy=1, and give containers a delegated group"
    );
    Finding::wrong("cgroups", format!("version 2 lacks the controllers {}", missing.join(", ")), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::doctor::FindingState;

    #[test]
    fn low_limits_are_wrong() {
        for (finding, state) in [
            (check_open_files(Some(1_024)), FindingState::Wrong),
            (check_open_files(Some(524_288)), FindingState::Ok),
            (check_open_files(None), FindingState::Ok),
            (check_addresses(Some(8 << 30)), FindingState::Wrong),
            (check_addresses(None), FindingState::Ok),
            (check_control_groups("cpuset cpu io memory pids"), FindingState::Ok),
            (check_control_groups("memory pids"), FindingState::Wrong),
            (check_sysctl("mappings", "vm.max_map_count", u64::MAX), FindingState::Wrong),
            (check_sysctl("mappings", "vm.no_such_name", 1), FindingState::Ok),
            (check_disk(Path::new("/no/such/directory")), check_disk(Path::new("/")).state),
        ] {
            assert_eq!(finding.state, state, "{finding:?}");
        }
    }
}
