//! Measures folders that are caches, and finds the entries beyond their limits. Other processes may change them
//! meanwhile, so what vanishes is skipped.

use std::{
    cmp::Reverse,
    fs::{self, DirEntry, Metadata},
    path::{Path, PathBuf},
};

/// The least that a file or a folder counts, since it takes a block of the disk.
pub const BLOCK_BYTES: u64 = 4 << 10;

fn list_entries(folder: &Path) -> impl Iterator<Item = (PathBuf, Metadata)> + use<> {
    let describe = |entry: DirEntry| Some((entry.path(), entry.metadata().ok()?));
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(describe)
}

/// The size of everything below a folder. Follows no links.
pub fn measure_folder(root: &Path) -> u64 {
    let mut bytes = 0;
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for (path, metadata) in list_entries(&folder) {
            bytes += metadata.len().max(BLOCK_BYTES);
            folders.extend(metadata.is_dir().then_some(path));
        }
    }
    bytes
}

/// The entries of a folder that were modified least recently, and have to go for the others to fit into `max_bytes`.
/// The newest one always stays. Only those count for which `is_counted` holds.
pub fn list_surplus(folder: &Path, max_bytes: u64, is_counted: impl Fn(&Path) -> bool) -> Vec<PathBuf> {
    let mut entries: Vec<_> = list_entries(folder).filter(|(path, _)| is_counted(path)).collect();
    entries.sort_by_cached_key(|(_, metadata)| Reverse(metadata.modified().ok()));

    let mut bytes = 0;
    let first_beyond = entries.iter().position(|(path, metadata)| {
        bytes += metadata.len().max(BLOCK_BYTES) + if metadata.is_dir() { measure_folder(path) } else { 0 };
        bytes > max_bytes
    });
    let kept = first_beyond.map_or(entries.len(), |position| position.max(1));
    entries.into_iter().skip(kept).map(|(path, _)| path).collect()
}
