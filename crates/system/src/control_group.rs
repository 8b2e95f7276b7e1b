//! Where this process is among Linux control groups, version 1 or 2.

use std::path::{Path, PathBuf};

/// The control group of this process in one hierarchy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlGroup {
    /// Where the hierarchy is mounted, which is the topmost group that can be seen.
    pub mount: PathBuf,
    /// The folder of the group, `mount` or below it.
    pub folder: PathBuf,
    /// Whether the hierarchy is of version 2.
    pub is_unified: bool,
}

impl ControlGroup {
    /// The groups that may have a controller, such as `memory`: with both versions mounted there are two. `memberships`
    /// is `/proc/self/cgroup`, `mounts` is `/proc/self/mountinfo`.
    pub fn of_controller(controller: &str, memberships: &str, mounts: &str) -> Vec<Self> {
        [Self::unified(memberships, mounts), Self::find(memberships, mounts, Some(controller))]
            .into_iter()
            .flatten()
            .collect()
    }

    /// The group of version 2.
    pub fn unified(memberships: &str, mounts: &str) -> Option<Self> {
        Self::find(memberships, mounts, None)
    }

    /// The group itself and those above it, up to the topmost one that can be seen.
    pub fn with_ancestors(&self) -> impl Iterator<Item = &Path> {
        self.folder.ancestors().take_while(|folder| folder.starts_with(&self.mount))
    }

    fn find(memberships: &str, mounts: &str, controller: Option<&str>) -> Option<Self> {
        let path = memberships.lines().find_map(|line| membership(line, controller))?;
        let (root, mount) = mounts.lines().find_map(|line| mount_of(line, controller))?;
        // A container may have only its own group mounted. Where the group is outside of that, the mounted one is the
        // nearest.
        let below = Path::new(path).strip_prefix(&root).unwrap_or(Path::new(""));
        let is_hidden = below.components().any(|part| part.as_os_str() == "..");
        let folder = if is_hidden { mount.clone() } else { mount.join(below).components().collect() };
        Some(Self { mount, folder, is_unified: controller.is_none() })
    }
}

/// The path in a line such as `4:memory:/x`, or `0::/x` for version 2.
fn membership<'a>(line: &'a str, controller: Option<&str>) -> Option<&'a str> {
    let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
    let fits = controller.map_or(controllers.is_empty(), |wanted| controllers.split(',').any(|one| one == wanted));
    fits.then_some(path)
}

/// The group that is mounted and where, from a line such as `36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup
/// rw,memory`.
fn mount_of(line: &str, controller: Option<&str>) -> Option<(PathBuf, PathBuf)> {
    let (place, kind) = line.split_once(" - ")?;
    let mut place = place.split(' ').skip(3);
    let root = place.next()?;
    let mount = place.next()?;
    let mut kind = kind.split(' ');
    let name = kind.next()?;
    let options = kind.nth(1)?;
    let fits = match controller {
        None => name == "cgroup2",
        Some(wanted) => name == "cgroup" && options.split(',').any(|option| option == wanted),
    };
    fits.then(|| (unescape(root), unescape(mount)))
}

/// systemd has backslashes in the names of groups, which the kernel writes as octal numbers here.
fn unescape(path: &str) -> PathBuf {
    path.replace(r"\040", " ").replace(r"\134", r"\").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIFIED: &str = "25 20 0:22 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";

    fn group(mount: &str, folder: &str, is_unified: bool) -> ControlGroup {
        ControlGroup { mount: mount.into(), folder: folder.into(), is_unified }
    }

    #[test]
    fn a_unit_is_found_with_all_groups_above_it() {
        let found = ControlGroup::unified("0::/system.slice/onrush.service/onrush-node\n", UNIFIED).unwrap();
        assert_eq!(found, group("/sys/fs/cgroup", "/sys/fs/cgroup/system.slice/onrush.service/onrush-node", true));
        let all: Vec<_> = found.with_ancestors().map(|folder| folder.to_str().unwrap()).collect();
        assert_eq!(
            all,
            [
                "/sys/fs/cgroup/system.slice/onrush.service/onrush-node",
                "/sys/fs/cgroup/system.slice/onrush.service",
                "/sys/fs/cgroup/system.slice",
                "/sys/fs/cgroup",
            ]
        );
    }

    #[test]
    fn a_container_is_found_with_and_without_a_namespace_of_its_own() {
        let own_namespace = ControlGroup::unified("0::/\n", UNIFIED).unwrap();
        assert_eq!(own_namespace, group("/sys/fs/cgroup", "/sys/fs/cgroup", true));
        let of_host = "36 32 0:33 /docker/a\\134x2d1 /sys/fs/cgroup/memory ro master:9 - cgroup cgroup rw,memory\n";
        let found = ControlGroup::of_controller("memory", "4:memory:/docker/a\\x2d1/b\n1:cpu:/\n", of_host);
        assert_eq!(found, [group("/sys/fs/cgroup/memory", "/sys/fs/cgroup/memory/b", false)]);
        let outside = ControlGroup::of_controller("memory", "4:memory:/elsewhere\n", of_host);
        assert_eq!(outside, [group("/sys/fs/cgroup/memory", "/sys/fs/cgroup/memory", false)]);
        let moved_out = ControlGroup::unified("0::/../other\n", UNIFIED).unwrap();
        assert_eq!(moved_out, group("/sys/fs/cgroup", "/sys/fs/cgroup", true));
    }

    #[test]
    fn both_versions_can_be_mounted_at_once() {
        let mounts = "33 32 0:30 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                      42 32 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let found = ControlGroup::of_controller("memory", "4:memory:/a\n1:cpu:/b\n0::/c\n", mounts);
        let unified = group("/sys/fs/cgroup/unified", "/sys/fs/cgroup/unified/c", true);
        assert_eq!(found, [unified, group("/sys/fs/cgroup/memory", "/sys/fs/cgroup/memory/a", false)]);
        assert!(ControlGroup::of_controller("memory", "", "").is_empty());
    }
}
