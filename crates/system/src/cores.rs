//! How many cores this process may use.

use std::{fs, path::Path, thread::available_parallelism};

use crate::ControlGroup;

/// The cores of the process's affinity mask, or the quota of its control groups if that is less. Unlike
/// [`available_parallelism`], it is not rounded, and can be less than 1.
pub fn available_cores() -> f64 {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let groups = ControlGroup::of_controller("cpu", &read("/proc/self/cgroup"), &read("/proc/self/mountinfo"));
    let allowed = rustix::thread::sched_getaffinity(None).map(|cores| cores.count() as usize);
    let allowed = allowed.or_else(|_| available_parallelism().map(usize::from)).unwrap_or(1);
    groups.iter().flat_map(ControlGroup::with_ancestors).filter_map(read_quota).fold(allowed as f64, f64::min)
}

/// The quota of one group, in cores. Version 2 has both numbers in one file.
fn read_quota(folder: &Path) -> Option<f64> {
    let texts = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"].map(|name| fs::read_to_string(folder.join(name)));
    let mut numbers = texts.iter().flatten().flat_map(|text| text.split_whitespace()).map(str::parse::<u32>);
    Some(f64::from(numbers.next()?.ok()?) / f64::from(numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_of_both_versions_are_fractions_of_cores() {
        let cases: [(&[_], _); 5] = [
            (&[("cpu.max", "50000 100000\n")], Some(0.5)),
            (&[("cpu.max", "max 100000\n")], None),
            (&[("cpu.cfs_quota_us", "150000\n"), ("cpu.cfs_period_us", "100000\n")], Some(1.5)),
            (&[("cpu.cfs_quota_us", "-1\n"), ("cpu.cfs_period_us", "100000\n")], None),
            (&[], None),
        ];
        for (files, expected) in cases {
            let folder = tempfile::tempdir().unwrap();
            files.iter().for_each(|(name, text)| fs::write(folder.path().join(name), text).unwrap());
            assert_eq!(read_quota(folder.path()), expected, "{files:?}");
        }
    }
}
