//! How much memory this process may use: what the machine has, or less where a control group allows less.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::ControlGroup;

/// Tells how much memory this process may use.
///
/// A control group's limit holds for all groups below it, so that of the systemd unit, of its slice and of the
/// container count alike.
#[derive(Debug)]
pub struct MemoryLimit {
    root: PathBuf,
    /// The lines of `/proc/self/mountinfo` that are about control groups. A host of containers has thousands of
    /// others.
    mounts: String,
}

/// How much of a memory limit is still available.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryHeadroom {
    /// The limit in bytes.
    pub limit: u64,
    /// Bytes that are free, or that the kernel can reclaim from its caches.
    pub available: u64,
}

impl MemoryLimit {
    /// Finds where control groups are.
    pub fn new() -> Self {
        Self::below(PathBuf::from("/"))
    }

    /// Bytes that this process may use now; none where the system does not tell.
    ///
    /// Limits change while a process runs, and so does the group that it is in: ask again rather than keep the
    /// answer. A few files of the kernel are read, which do not block.
    pub fn bytes(&self) -> Option<u64> {
        let machine = self.read(Path::new("/proc/meminfo")).and_then(|text| total(&text));
        let memberships = self.read(Path::new("/proc/self/cgroup")).unwrap_or_default();
        let groups = ControlGroup::of_controller("memory", &memberships, &self.mounts);
        groups.iter().filter_map(|group| self.of_group(group)).chain(machine).min()
    }

    /// The headroom of the machine, and of each control group with a limit. Other processes count too.
    pub fn headrooms(&self) -> Vec<MemoryHeadroom> {
        let machine = self.read(Path::new("/proc/meminfo")).and_then(|text| {
            Some(MemoryHeadroom { limit: total(&text)?, available: number_after(&text, "MemAvailable:")? * 1_024 })
        });
        let memberships = self.read(Path::new("/proc/self/cgroup")).unwrap_or_default();
        let mut headrooms = Vec::from_iter(machine);
        for group in ControlGroup::of_controller("memory", &memberships, &self.mounts) {
            headrooms.extend(group.with_ancestors().filter_map(|folder| self.headroom_of(folder, group.is_unified)));
        }
        headrooms
    }

    fn headroom_of(&self, folder: &Path, is_unified: bool) -> Option<MemoryHeadroom> {
        let read_number = |name: &str| self.read(&folder.join(name))?.trim().parse::<u64>().ok();
        let limit = limit_files(is_unified).iter().filter_map(|name| read_number(name)).min()?;
        let used = read_number(if is_unified { "memory.current" } else { "memory.usage_in_bytes" })?;
        let statistics = self.read(&folder.join("memory.stat")).unwrap_or_default();
        let caches = if is_unified {
            ["inactive_file ", "active_file "]
        } else {
            ["total_inactive_file ", "total_active_file "]
        };
        let cached: u64 = caches.into_iter().filter_map(|key| number_after(&statistics, key)).sum();
        Some(MemoryHeadroom { limit, available: limit.saturating_sub(used.saturating_sub(cached)) })
    }

    fn below(root: PathBuf) -> Self {
        let mut limit = Self { root, mounts: String::new() };
        let mounts = limit.read(Path::new("/proc/self/mountinfo")).unwrap_or_default();
        limit.mounts = mounts.split_inclusive('\n').filter(|line| line.contains(" - cgroup")).collect();
        limit
    }

    /// The lowest limit of a group and those above it.
    fn of_group(&self, group: &ControlGroup) -> Option<u64> {
        let names = limit_files(group.is_unified);
        let files = group.with_ancestors().flat_map(|folder| names.iter().map(move |name| folder.join(name)));
        // A group without a limit has the word `max` there.
        let limits = files.filter_map(|file| self.read(&file)?.trim().parse().ok());
        // Version 1 also tells the limits of groups that cannot be seen from here, such as that of a container's pod.
        let hidden = (!group.is_unified).then(|| self.read(&group.folder.join("memory.stat"))).flatten();
        limits.chain(hidden.and_then(|text| number_after(&text, "hierarchical_memory_limit"))).min()
    }

    fn read(&self, path: &Path) -> Option<String> {
        fs::read_to_string(self.root.join(path.trim_prefix("/"))).ok()
    }
}

impl Default for MemoryLimit {
    fn default() -> Self {
        Self::new()
    }
}

/// Above `memory.high` the kernel slows a process down until it stands still; at `memory.max` it kills.
const fn limit_files(is_unified: bool) -> &'static [&'static str] {
    if is_unified { &["memory.max", "memory.high"] } else { &["memory.limit_in_bytes"] }
}

fn total(meminfo: &str) -> Option<u64> {
    number_after(meminfo, "MemTotal:").map(|kib| kib * 1_024)
}

fn number_after(text: &str, key: &str) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(key))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIFIED: &str = "25 20 0:22 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n";
    const VERSION_1: &str = "36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n";

    fn write(path: &Path, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// The limit on a machine of 2,000 KiB where these files are below `/sys/fs/cgroup`.
    fn limit(memberships: &str, mounts: &str, files: &[(&str, &str)]) -> u64 {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| write(&root.path().join(path), text);
        write("proc/meminfo", "MemTotal:       2000 kB\nMemFree: 1 kB\n");
        write("proc/self/cgroup", memberships);
        write("proc/self/mountinfo", mounts);
        files.iter().for_each(|(path, text)| write(&format!("sys/fs/cgroup/{path}"), text));
        MemoryLimit::below(root.path().to_owned()).bytes().unwrap()
    }

    #[test]
    fn the_headroom_of_a_group_includes_its_caches() {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("proc/meminfo", "MemTotal: 2000 kB\nMemFree: 1 kB\nMemAvailable: 500 kB\n"),
            ("proc/self/cgroup", "0::/unit/node\n"),
            ("proc/self/mountinfo", UNIFIED),
            ("sys/fs/cgroup/unit/node/memory.max", "max\n"),
            ("sys/fs/cgroup/unit/memory.max", "1000\n"),
            ("sys/fs/cgroup/unit/memory.current", "900\n"),
            ("sys/fs/cgroup/unit/memory.stat", "anon 600\ninactive_file 200\nactive_file 100\n"),
        ] {
            write(&root.path().join(path), text);
        }
        let machine = MemoryHeadroom { limit: 2_048_000, available: 512_000 };
        let unit = MemoryHeadroom { limit: 1_000, available: 400 };
        assert_eq!(MemoryLimit::below(root.path().to_owned()).headrooms(), [machine, unit]);
    }

    #[test]
    fn without_a_limit_it_is_the_machines_memory() {
        assert_eq!(limit("", "", &[]), 2_048_000);
        assert_eq!(limit("0::/a\n", UNIFIED, &[("a/memory.max", "max\n"), ("a/memory.high", "max\n")]), 2_048_000);
        let unlimited = "9223372036854771712\n";
        assert_eq!(limit("4:memory:/a\n", VERSION_1, &[("memory/a/memory.limit_in_bytes", unlimited)]), 2_048_000);
    }

    #[test]
    fn the_limit_of_the_unit_counts_for_a_node_in_a_group_below_it() {
        let node = "0::/system.slice/onrush.service/onrush-node\n";
        let own = ("system.slice/onrush.service/onrush-node/memory.max", "max\n");
        let unit = ("system.slice/onrush.service/memory.max", "8192\n");
        let slice = ("system.slice/memory.max", "4096\n");
        assert_eq!(limit(node, UNIFIED, &[own, unit]), 8_192);
        assert_eq!(limit(node, UNIFIED, &[own, unit, slice]), 4_096, "the lowest one counts");
        let throttled = ("system.slice/onrush.service/memory.high", "1024\n");
        assert_eq!(limit(node, UNIFIED, &[own, unit, slice, throttled]), 1_024);
    }

    #[test]
    fn the_limit_of_a_container_counts() {
        assert_eq!(limit("0::/\n", UNIFIED, &[("memory.max", "8192\n")]), 8_192);
        let host_namespace = "36 32 0:33 /docker/1 /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n";
        let files = [("memory/memory.limit_in_bytes", "5000\n")];
        assert_eq!(limit("4:memory:/docker/1\n", host_namespace, &files), 5_000);
        let pod = ("memory/memory.stat", "cache 0\nhierarchical_memory_limit 3000\nhierarchical_memsw_limit 1\n");
        assert_eq!(limit("4:memory:/docker/1\n", host_namespace, &[files[0], pod]), 3_000, "of a group out of sight");
    }

    #[test]
    fn a_limit_that_changes_is_seen() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| write(&root.path().join(path), text);
        write("proc/self/mountinfo", UNIFIED);
        write("proc/self/cgroup", "0::/unit\n");
        write("sys/fs/cgroup/unit/memory.max", "8192\n");
        let limit = MemoryLimit::below(root.path().to_owned());
        assert_eq!(limit.bytes(), Some(8_192));
        write("sys/fs/cgroup/unit/memory.max", "4096\n");
        assert_eq!(limit.bytes(), Some(4_096));
        write("proc/self/cgroup", "0::/unit/onrush-node\n");
        assert_eq!(limit.bytes(), Some(4_096), "the node has moved to a group of its own");
    }

    #[test]
    fn this_machine_tells_how_much_may_be_used() {
        assert!(MemoryLimit::new().bytes().unwrap() > 16 << 20);
    }
}
