//! Where components keep their files in the data directory.

use std::path::PathBuf;

use onrush_catalog_raft::DataDir;

pub(crate) struct DataPaths {
    pub(crate) artifacts: PathBuf,
    pub(crate) audit_log: PathBuf,
    pub(crate) compiled_code: PathBuf,
    /// The numbers of calls of the last 24 hours.
    pub(crate) day: PathBuf,
    /// The executable of the engine `v8`.
    pub(crate) engines: PathBuf,
    /// The Raft groups of key-value stores.
    pub(crate) groups: PathBuf,
    /// What functions have printed.
    pub(crate) logs: PathBuf,
    /// The content of objects.
    pub(crate) objects: PathBuf,
    /// The variants of pictures, and the component that makes them.
    pub(crate) pictures: PathBuf,
    /// Unpacked functions that are programs.
    pub(crate) programs: PathBuf,
    /// Which purges the caches on disk have had.
    pub(crate) purges: PathBuf,
    /// An empty file that exists from the start of a restore until it has succeeded.
    pub(crate) restore_marker: PathBuf,
}

pub(crate) fn data_paths(dir: &DataDir) -> DataPaths {
    let dir = dir.path();
    DataPaths {
        artifacts: dir.join("artifacts"),
        audit_log: dir.join("audit"),
        compiled_code: dir.join("compiled"),
        day: dir.join("day.json"),
        engines: dir.join("engines"),
        groups: dir.join("groups"),
        logs: dir.join("logs"),
        objects: dir.join("objects"),
        pictures: dir.join("pictures"),
        programs: dir.join("programs"),
        purges: dir.join("purges"),
        restore_marker: dir.join("restore-unfinished"),
    }
}
