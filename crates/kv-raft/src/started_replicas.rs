//! The file `groups.started` beside the directory of the groups: the replicas that have run on this node.
//!
//! A voter that starts again without its replica has forgotten what it acknowledged, and could elect a leader that
//! lacks it. Each line has a group's name, and the [`Departure`] that the node knew when the replica started. A
//! later departure shows that the node has deleted the replica itself, which builds without this file do too.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use onrush_raft::{Departure, GroupId};
use onrush_system::replace_file;

use crate::StoreGroup;

pub(crate) type StartedReplicas = BTreeMap<GroupId, Option<Departure>>;

pub(crate) fn path(groups_dir: &Path) -> PathBuf {
    groups_dir.with_extension("started")
}

/// Lines that cannot be read are skipped. Their replicas enter themselves again when they start.
pub(crate) fn read(groups_dir: &Path) -> io::Result<StartedReplicas> {
    let bytes = match fs::read(path(groups_dir)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    let mut started = StartedReplicas::new();
    for line in String::from_utf8_lossy(&bytes).lines() {
        let (name, departure) = line.split_once(' ').unwrap_or((line, ""));
        if let Some(group) = StoreGroup::ALL.map(StoreGroup::id).into_iter().find(|id| StoreGroup::name(*id) == name) {
            started.insert(group, departure.parse().ok());
        }
    }
    Ok(started)
}

/// Enters a replica. Must precede its first acknowledgement.
pub(crate) fn add(groups_dir: &Path, group: GroupId, departure: Option<Departure>) -> io::Result<()> {
    let mut started = read(groups_dir)?;
    if started.insert(group, departure) == Some(departure) {
        return Ok(());
    }
    write(groups_dir, &started)
}

/// Forgets all replicas, for a node that forms its groups anew.
#[cfg(feature = "rocksdb")]
pub(crate) fn clear(groups_dir: &Path) -> io::Result<()> {
    write(groups_dir, &StartedReplicas::new())
}

fn write(groups_dir: &Path, started: &StartedReplicas) -> io::Result<()> {
    let mut text = Vec::new();
    for (group, departure) in started {
        match departure {
            Some(departure) => writeln!(text, "{} {departure}", StoreGroup::name(*group))?,
            None => writeln!(text, "{}", StoreGroup::name(*group))?,
        }
    }
    replace_file(&path(groups_dir), &text)
}

/// Whether a replica without files was lost, and not deleted after the node had left its group.
pub(crate) fn is_lost(at_start: Option<Departure>, current: Option<Departure>) -> bool {
    current.is_none() || current == at_start
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_departure_after_the_start_explains_a_missing_replica() {
        let [first, second] = ["1 1 5", "2 1 9"].map(|text| text.parse::<Departure>().ok());
        let dir = tempfile::tempdir().unwrap();
        let groups = dir.path().join("groups");
        add(&groups, GroupId(1), None).unwrap();
        add(&groups, GroupId(3), first).unwrap();
        assert_eq!(read(&groups).unwrap(), [(GroupId(1), None), (GroupId(3), first)].into());

        assert!(is_lost(None, None) && is_lost(first, first) && is_lost(first, None));
        assert!(!is_lost(None, first) && !is_lost(first, second));
    }
}
