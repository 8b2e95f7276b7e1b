//! Control groups (cgroup v2): they limit what all processes of a program use together.
//!
//! A cgroup that has processes cannot distribute its resources to child cgroups. So the node's cgroup gets two
//! children: one for the node itself, and one with a child for each program. This is only done to a cgroup that
//! Onrush has for itself.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    thread::sleep,
    time::Duration,
};

use onrush_system::ControlGroup;
use parking_lot::Mutex;

/// The child of the node's cgroup for the node itself.
const NODE_CGROUP: &str = "onrush-node";
/// The child for all programs.
const PROGRAMS_CGROUP: &str = "onrush-programs";

const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];

/// The node's `cpu.weight`. The default, which all programs share, is 100.
const NODE_WEIGHT: &str = "1000";

/// How often it is tried to enable the controllers. It fails while other nodes are starting in the same cgroup and
/// have not left it yet.
const ENABLE_ATTEMPTS: u32 = 200;
const ENABLE_PAUSE: Duration = Duration::from_millis(10);

/// The cgroup in which programs get theirs.
pub(crate) struct ProgramCgroups {
    path: PathBuf,
    busy: BusyCgroups,
}

/// Cgroups that could not be removed yet, because their last processes were still ending.
type BusyCgroups = Arc<Mutex<Vec<PathBuf>>>;

/// How much a program may use.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CgroupLimits {
    pub(crate) memory: u64,
    pub(crate) processes: u32,
    pub(crate) cpu_percent: u32,
}

/// The cgroup of one program. Dropping it kills the processes in it.
pub(crate) struct ProgramCgroup {
    path: PathBuf,
    memory: u64,
    busy: BusyCgroups,
}

impl ProgramCgroups {
    /// Divides the cgroup of this process. Blocks.
    ///
    /// # Errors
    /// Why that is not possible. Nothing is changed then.
    pub(crate) fn claim() -> Result<Self, String> {
        let read = |path| fs::read_to_string(path).map_err(|error| format!("{path}: {error}"));
        let parent = find_parent(&read("/proc/self/cgroup")?, &read("/proc/self/mountinfo")?)?;
        let available =
            fs::read_to_string(parent.join("cgroup.controllers")).map_err(|error| describe(&parent, &error))?;
        let is_available = |controller: &str| available.split(' ').any(|it| it.trim() == controller);
        let missing: Vec<_> = CONTROLLERS.into_iter().filter(|controller| !is_available(controller)).collect();
        if !missing.is_empty() {
            let parent = parent.display();
            return Err(format!("the control group {parent} lacks the controllers {}", missing.join(", ")));
        }
        let node = parent.join(NODE_CGROUP);
        let programs = parent.join(PROGRAMS_CGROUP);
        create(&node).map_err(|error| describe(&node, &error))?;
        for attempts_left in (0..ENABLE_ATTEMPTS).rev() {
            move_processes(&parent, &node)?;
            match enable_controllers(&parent) {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy && attempts_left > 0 => sleep(ENABLE_PAUSE),
                outcome => {
                    outcome.map_err(|error| describe(&parent, &error))?;
                    break;
                }
            }
        }
        let divided =
            create(&programs).and_then(|()| enable_controllers(&programs)).and_then(|()| set_node_weight(&node));
        divided.map_err(|error| describe(&programs, &error))?;
        remove_stale(&programs);
        let cgroups = Self { path: programs, busy: BusyCgroups::default() };
        // Only an attempt shows whether limits can be set.
        let smallest = CgroupLimits { memory: 1 << 20, processes: 1, cpu_percent: 100 };
        drop(cgroups.create_for_program(smallest).map_err(|error| describe(&cgroups.path, &error))?);
        Ok(cgroups)
    }

    /// Creates the cgroup of a program, without processes.
    pub(crate) fn create_for_program(&self, limits: CgroupLimits) -> io::Result<ProgramCgroup> {
        self.busy.lock().retain(|path| !try_remove(path));
        // The name begins with the node's process id, so that other nodes can tell whether it is stale.
        let prefix = format!("{}-", std::process::id());
        let path = tempfile::Builder::new().prefix(&prefix).tempdir_in(&self.path)?.keep();
        let cgroup = ProgramCgroup { path, memory: limits.memory, busy: Arc::clone(&self.busy) };
        cgroup.set("memory.max", &limits.memory.to_string())?;
        cgroup.set("memory.oom.group", "1")?;
        cgroup.set("pids.max", &limits.processes.to_string())?;
        cgroup.set("cpu.max", &format!("{} 100000", u64::from(limits.cpu_percent) * 1_000))?;
        match cgroup.set("memory.swap.max", "0") {
            // The kernel has no support for swap.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            outcome => outcome?,
        }
        Ok(cgroup)
    }
}

impl ProgramCgroup {
    /// Adds a process. The processes that it starts from now on belong to the cgroup too.
    pub(crate) fn add_process(&self, process: i32) -> io::Result<()> {
        self.set("cgroup.procs", &process.to_string())
    }

    /// Why the kernel killed the processes, if it did because of a limit.
    pub(crate) fn kill_reason(&self) -> Option<String> {
        let events = fs::read_to_string(self.path.join("memory.events")).ok()?;
        let was_killed = events.lines().filter_map(|line| line.strip_prefix("oom_kill ")).any(|count| count != "0");
        was_killed.then(|| format!("it exceeded its memory limit of {} MiB", self.memory >> 20))
    }

    fn set(&self, file: &str, value: &str) -> io::Result<()> {
        fs::write(self.path.join(file), value)
    }
}

impl Drop for ProgramCgroup {
    fn drop(&mut self) {
        self.set("cgroup.kill", "1").ok();
        if !try_remove(&self.path) {
            self.busy.lock().push(std::mem::take(&mut self.path));
        }
    }
}

/// Removes a cgroup. False if it still has processes.
fn try_remove(cgroup: &Path) -> bool {
    !fs::remove_dir(cgroup).is_err_and(|error| error.kind() == io::ErrorKind::ResourceBusy)
}

/// The cgroup to divide, from the kernel's lists of this process's cgroups and mounts.
fn find_parent(memberships: &str, mounts: &str) -> Result<PathBuf, String> {
    let own = ControlGroup::unified(memberships, mounts).ok_or("this host has no cgroup v2")?.folder;
    // A process that a node or `onrush dev` started is in the node's child already.
    Ok(own.parent().filter(|_| own.ends_with(NODE_CGROUP)).map_or_else(|| own.clone(), Path::to_owned))
}

/// Moves all processes of `parent` to `target`, if all of them are Onrush or what starts it in a container.
fn move_processes(parent: &Path, target: &Path) -> Result<(), String> {
    // The root cgroup is the only one that may have both processes and children with controllers.
    if !parent.join("cgroup.type").try_exists().unwrap_or(true) {
        return Ok(());
    }
    let name_of = |process: &str| fs::read_to_string(format!("/proc/{process}/comm")).ok();
    let processes = fs::read_to_string(parent.join("cgroup.procs")).map_err(|error| describe(parent, &error))?;
    let own_name = name_of("self");
    // The first process of a container, and `tini`, which starts the node in Onrush's image, where it may have another
    // number.
    let is_ours = |process: &str, name: &String| process == "1" || name == "tini\n" || Some(name) == own_name.as_ref();
    // A process without a name has ended.
    let foreign =
        processes.lines().find_map(|process| Some((process, name_of(process).filter(|name| !is_ours(process, name))?)));
    if let Some((process, name)) = foreign {
        let parent = parent.display();
        let name = name.trim_end();
        return Err(format!("the control group {parent} also contains another program: {name} (process {process})"));
    }
    for process in processes.lines() {
        match fs::write(target.join("cgroup.procs"), process) {
            Err(error) if error.raw_os_error() != Some(libc::ESRCH) => return Err(describe(target, &error)),
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

/// Lets the children of a cgroup have limits.
fn enable_controllers(cgroup: &Path) -> io::Result<()> {
    fs::write(cgroup.join("cgroup.subtree_control"), CONTROLLERS.map(|one| format!("+{one}")).join(" "))
}

fn set_node_weight(node: &Path) -> io::Result<()> {
    fs::write(node.join("cpu.weight"), NODE_WEIGHT)
}

fn create(cgroup: &Path) -> io::Result<()> {
    match fs::create_dir(cgroup) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Removes the cgroups of nodes that have ended. The kernel keeps those with processes.
fn remove_stale(programs: &Path) {
    for cgroup in fs::read_dir(programs).into_iter().flatten().flatten() {
        let name = cgroup.file_name();
        let node = name.to_str().and_then(|name| name.split('-').next()).unwrap_or_default();
        if cgroup.path().is_dir() && !Path::new("/proc").join(node).is_dir() {
            fs::remove_dir(cgroup.path()).ok();
        }
    }
}

fn describe(cgroup: &Path, error: &io::Error) -> String {
    format!("the control group {}: {error}", cgroup.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cgroup_of_the_node_is_found() {
        let mounts =
            "21 20 0:19 / /proc rw - proc proc rw\n25 20 0:22 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n";
        for (memberships, expected) in [
            ("0::/system.slice/onrush.service\n", "/sys/fs/cgroup/system.slice/onrush.service"),
            ("5:memory:/x\n0::/\n", "/sys/fs/cgroup"),
            ("0::/user.slice/run-7.scope/onrush-node\n", "/sys/fs/cgroup/user.slice/run-7.scope"),
        ] {
            assert_eq!(find_parent(memberships, mounts).unwrap().to_str(), Some(expected), "{memberships}");
        }
        assert!(find_parent("5:memory:/x\n", mounts).is_err());
        let version_1 = "36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n";
        assert!(find_parent("0::/\n", version_1).is_err());
    }

    #[test]
    fn a_containers_first_process_is_moved_and_a_cgroup_with_other_programs_is_refused() {
        let parent = tempfile::tempdir().unwrap();
        let node = parent.path().join(NODE_CGROUP);
        let own = std::process::id();
        fs::create_dir(&node).unwrap();
        fs::write(parent.path().join("cgroup.type"), "domain\n").unwrap();
        let mut foreign = std::process::Command::new("sleep").arg("1000").spawn().unwrap();
        let move_these = |processes: String| {
            fs::write(parent.path().join("cgroup.procs"), processes).unwrap();
            move_processes(parent.path(), &node)
        };
        let container = move_these(format!("1\n{own}\n"));
        let shared = move_these(format!("{own}\n{}\n", foreign.id()));
        foreign.kill().unwrap();
        foreign.wait().unwrap();
        assert_eq!(container, Ok(()));
        assert!(shared.unwrap_err().contains("sleep"));
    }
}
