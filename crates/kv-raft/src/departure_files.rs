//! Deletes the directory of a former replica, and keeps its [`Departure`] in the file `GROUP.left`.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
};

use onrush_raft::{Departure, GroupId};
use onrush_system::sync_dir;

use crate::group_host::group_dir;

const DEPARTURE: &str = "left";
/// A departure that is being written, or a directory that is being deleted.
const UNFINISHED: &str = "tmp";

/// Stores the departure, and then deletes the replica. A crash leaves the directory complete or without its name.
pub(crate) fn delete_replica(dir: &Path, group: GroupId, departure: Departure) -> io::Result<()> {
    let replica = group_dir(dir, group);
    let unfinished = replica.with_extension(UNFINISHED);
    remove_any(&unfinished)?;

    let mut file = File::create(&unfinished)?;
    writeln!(file, "{departure}")?;
    file.sync_all()?;
    fs::rename(&unfinished, replica.with_extension(DEPARTURE))?;
    sync_dir(dir)?;

    fs::rename(&replica, &unfinished)?;
    sync_dir(dir)?;
    fs::remove_dir_all(&unfinished)
}

/// The departures in `dir`, which may not exist. Completes interrupted deletions.
pub(crate) fn read_departures(dir: &Path) -> io::Result<BTreeMap<GroupId, Departure>> {
    let mut departures = BTreeMap::new();
    if !dir.try_exists()? {
        return Ok(departures);
    }
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let Some(group) = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).map(GroupId) else { continue };
        match path.extension().and_then(|extension| extension.to_str()) {
            Some(DEPARTURE) => {
                let departure = fs::read_to_string(&path)?.parse();
                let invalid = |why| io::Error::new(io::ErrorKind::InvalidData, format!("{}: {why}", path.display()));
                departures.insert(group, departure.map_err(invalid)?);
            }
            Some(UNFINISHED) => remove_any(&path)?,
            Some(_) | None => {}
        }
    }
    Ok(departures)
}

fn remove_any(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_replica_leaves_only_its_departure() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["1/db", "2/db", "3.tmp/db"] {
            fs::create_dir_all(dir.path().join(name)).unwrap();
        }
        let departure: Departure = "4 2 17".parse().unwrap();
        delete_replica(dir.path(), GroupId(1), departure).unwrap();

        assert_eq!(read_departures(dir.path()).unwrap(), [(GroupId(1), departure)].into());
        let mut names: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["1.left", "2"]);
    }
}
