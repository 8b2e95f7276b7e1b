//! A process and its descendants, as `/proc` shows them. Its files are not on a disk, so reading them does not block.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::{
    fs::{AtFlags, CWD, StatxFlags, statx},
    process::{Pid, Signal},
};

/// Maximum number of threads that are looked at.
const MAX_THREADS: usize = 1_024;

/// The unit of the times in `stat`, which is fixed for programs (`USER_HZ`).
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// The processes of a program at one moment, parents before their children.
#[derive(Default)]
pub struct ProcessTree(Vec<TreeProcess>);

struct TreeProcess {
    pid: Pid,
    parent: Option<Pid>,
    threads: Vec<u32>,
}

/// What the scheduler has counted for a thread since its start.
#[derive(Debug, Clone, Copy, Default)]
pub struct ThreadTimes {
    /// Time on a core.
    pub computing: Duration,
    /// Time in which it was ready to run, and waited for a core.
    pub run_delay: Duration,
    /// It has a core, or waits for one.
    pub is_runnable: bool,
}

impl ProcessTree {
    /// The present descendants of this process.
    pub fn read(root: Pid) -> Self {
        let mut processes = Vec::new();
        let mut pending = vec![(root, None)];
        let mut threads_left = MAX_THREADS;
        while let Some((pid, parent)) = pending.pop() {
            let entries = fs::read_dir(folder_of(pid).join("task")).into_iter().flatten().flatten();
            let threads = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
            let threads: Vec<u32> = threads.take(threads_left).collect();
            threads_left -= threads.len();

            for thread in &threads {
                let children = read_file(pid, &format!("task/{thread}/children"));
                let children = children.split_whitespace().filter_map(|child| Pid::from_raw(child.parse().ok()?));
                pending.extend(children.map(|child| (child, Some(pid))));
            }
            processes.push(TreeProcess { pid, parent, threads });
        }
        Self(processes)
    }

    /// The ids of all processes.
    pub fn pids(&self) -> impl Iterator<Item = Pid> {
        self.0.iter().map(|process| process.pid)
    }

    /// The times of all threads, by their ids. Empty if the kernel does not count them.
    pub fn thread_times(&self) -> impl Iterator<Item = (u32, ThreadTimes)> {
        self.threads().filter_map(|(pid, thread)| {
            let (computing, run_delay) = read_schedstat(pid, thread)?;
            let is_runnable = parse_state(&read_file(pid, &format!("task/{thread}/stat"))) == Some('R');
            Some((thread, ThreadTimes { computing, run_delay, is_runnable }))
        })
    }

    /// Only [`ThreadTimes::run_delay`], for half the cost.
    pub fn run_delays(&self) -> impl Iterator<Item = (u32, Duration)> {
        self.threads().filter_map(|(pid, thread)| Some((thread, read_schedstat(pid, thread)?.1)))
    }

    fn threads(&self) -> impl Iterator<Item = (Pid, u32)> {
        self.0.iter().flat_map(|process| process.threads.iter().map(|thread| (process.pid, *thread)))
    }

    /// The processor time of all processes, and of the children that they have waited for.
    pub fn processor_time(&self) -> Duration {
        self.pids().filter_map(|pid| parse_processor_time(&read_file(pid, "stat"))).sum()
    }

    /// Whether a process has a child that runs the same executable, as the master of a pre-fork server does. Shells
    /// do not count: they only wait for their children.
    pub fn has_workers(&self) -> bool {
        self.0.iter().any(|process| {
            process.parent.is_some_and(|parent| executable(parent) == executable(process.pid)) && !is_shell(process.pid)
        })
    }

    /// The processes that a signal for the program would miss, because only shells without a handler for it are above
    /// them. `init` is the root, if that is not the program itself.
    pub fn behind_shells(&self, init: Option<Pid>, signal: Signal) -> Vec<Pid> {
        let mut shells = Vec::new();
        let mut behind = Vec::new();
        for &TreeProcess { pid, parent, .. } in &self.0 {
            let is_behind_shell = parent.is_some_and(|parent| shells.contains(&parent));
            if (is_behind_shell || parent == init) && is_shell(pid) && !has_handler(pid, signal) {
                shells.push(pid);
            } else if is_behind_shell {
                behind.push(pid);
            }
        }
        behind
    }

    /// The command of each process, with NUL between its words.
    pub fn command_lines(&self) -> impl Iterator<Item = String> {
        let lines = self.pids().filter_map(|pid| fs::read(folder_of(pid).join("cmdline")).ok());
        lines.map(|line| String::from_utf8_lossy(&line).into_owned())
    }

    /// The regular files that processes have opened for writing on the mount that is their root.
    pub fn files_open_for_writing(&self) -> Vec<PathBuf> {
        let mount_of =
            |path: &Path| statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID).ok().map(|it| it.stx_mnt_id);
        let mut files = BTreeSet::new();
        for folder in self.pids().map(folder_of) {
            let root = mount_of(&folder.join("root"));
            for link in fs::read_dir(folder.join("fd")).into_iter().flatten().flatten().map(|entry| entry.path()) {
                // The permissions of the link are the mode in which the file was opened.
                let is_written = link.symlink_metadata().is_ok_and(|link| link.mode() & 0o200 != 0);
                if is_written && link.is_file() && mount_of(&link) == root {
                    files.extend(fs::read_link(link));
                }
            }
        }
        files.into_iter().collect()
    }

    /// The memory that all processes use, without files that they have mapped.
    pub fn anonymous_bytes(&self) -> u64 {
        self.pids().filter_map(resident_bytes).sum()
    }

    /// The same, but a page that several processes share counts once. Blocks.
    pub fn proportional_bytes(&self) -> u64 {
        let of_process = |pid| sum_sizes(&read_file(pid, "smaps_rollup"), ["Pss_Anon:", "Pss_Shmem:"]);
        self.pids().filter_map(|pid| of_process(pid).or_else(|| resident_bytes(pid))).sum()
    }
}

fn executable(pid: Pid) -> Option<PathBuf> {
    fs::read_link(folder_of(pid).join("exe")).ok()
}

fn is_shell(pid: Pid) -> bool {
    executable(pid).is_some_and(|path| ["sh", "dash", "bash", "busybox"].iter().any(|shell| path.ends_with(shell)))
}

fn has_handler(pid: Pid, signal: Signal) -> bool {
    let status = read_file(pid, "status");
    let caught = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigCgt:")?.trim(), 16).ok());
    caught.is_some_and(|signals| signals & (1 << (signal.as_raw() - 1)) != 0)
}

fn resident_bytes(pid: Pid) -> Option<u64> {
    sum_sizes(&read_file(pid, "status"), ["RssAnon:", "RssShmem:"])
}

/// The sum of the lines with these names, in bytes.
fn sum_sizes(text: &str, names: [&str; 2]) -> Option<u64> {
    let size =
        |name| text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse::<u64>().ok();
    names.into_iter().map(size).sum::<Option<u64>>().map(|kibibytes| kibibytes * 1_024)
}

/// Whether the process exists and is not a zombie.
pub fn is_alive(pid: Pid) -> bool {
    parse_state(&read_file(pid, "stat")).is_some_and(|state| !matches!(state, 'Z' | 'X'))
}

/// The state follows the name, which may contain anything.
fn parse_state(stat: &str) -> Option<char> {
    stat.rsplit_once(") ")?.1.chars().next()
}

/// The sum of `utime`, `stime`, `cutime` and `cstime`.
fn parse_processor_time(stat: &str) -> Option<Duration> {
    let ticks = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
    ticks.map(|ticks| Some(CLOCK_TICK * ticks.parse::<u32>().ok()?)).sum()
}

/// How long a thread has computed, and how long it has waited for a core.
fn read_schedstat(pid: Pid, thread: u32) -> Option<(Duration, Duration)> {
    let text = read_file(pid, &format!("task/{thread}/schedstat"));
    let mut times = text.split_whitespace().filter_map(|nanos| nanos.parse().ok()).map(Duration::from_nanos);
    times.next().zip(times.next())
}

fn folder_of(pid: Pid) -> PathBuf {
    PathBuf::from(format!("/proc/{}", pid.as_raw_nonzero()))
}

/// Empty if the process has ended.
fn read_file(pid: Pid, name: &str) -> String {
    fs::read_to_string(folder_of(pid).join(name)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead as _, BufReader},
        process::{Command, Stdio},
    };

    use super::*;

    /// The tree of a program once it has printed a line. The program ends with its input.
    fn inspect(program: &str, arguments: &[&str]) -> (usize, bool) {
        let mut child =
            Command::new(program).args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
        let tree = ProcessTree::read(Pid::from_child(&child));
        let found = (tree.pids().count(), tree.has_workers());
        assert!(tree.anonymous_bytes() > 0 && tree.thread_times().count() == found.0);
        child.wait().unwrap();
        found
    }

    #[test]
    fn a_forked_child_is_a_worker_unless_it_is_a_shell() {
        assert_eq!(inspect("perl", &["-e", "$| = 1; print qq(\\n) if fork; <STDIN>; wait"]), (2, true));
        assert_eq!(inspect("sh", &["-c", "(echo; read -r line); true"]), (2, false));
    }
}
