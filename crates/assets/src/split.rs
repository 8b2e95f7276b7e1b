//! Divides a site into parts, so that a change of some files leaves the other parts as they are. Pure.
//!
//! A run of files that is too heavy is cut in front of the path with the lowest hash, and so on in both halves. A cut
//! therefore depends on the names near it, and does not move when a file is added or removed elsewhere.

use std::{iter, ops::Range};

use crate::{SourceFile, archive::MAX_PARTS};

/// A part has at most this share of a site's weight, and on average half as much.
const MIN_PARTS: u64 = 128;

/// Lighter runs are not cut, because each part costs a request and a synced file on each node.
const MIN_WEIGHT_LIMIT: u64 = 512 << 10;

/// The weight of a file beside its size, for the work that even a small one causes.
const FILE_WEIGHT: u64 = 4 << 10;

/// The parts of a list of files, in their order. There is at least one.
pub(crate) fn split_files(files: &[SourceFile]) -> Vec<Range<usize>> {
    let weights: Vec<u64> = files.iter().map(|file| file.size + FILE_WEIGHT).collect();
    let ranks: Vec<u64> = files.iter().map(|file| rank_path(&file.path)).collect();

    let share = (weights.iter().sum::<u64>() / MIN_PARTS).max(MIN_WEIGHT_LIMIT);
    // Rounded down to four significant bits, so that most changes of the site leave it the same.
    let step = 1_u64 << (share.ilog2() - 3);
    let mut limit = share / step * step;
    loop {
        let parts = split_within(&weights, &ranks, limit);
        if parts.len() <= MAX_PARTS {
            return parts;
        }
        limit *= 2;
    }
}

/// Cuts a list of files into runs of at most `limit`, or of one file. `ranks` are the hashes of their names.
pub fn split_within(weights: &[u64], ranks: &[u64], limit: u64) -> Vec<Range<usize>> {
    // Cuts by rank alone would leave many slivers on the way to a file that needs a part of its own.
    let is_between_light_files = |at: usize| weights[at - 1].max(weights[at]) <= limit;

    let mut parts = Vec::new();
    let mut runs: Vec<_> = iter::once(0..weights.len()).collect();
    while let Some(run) = runs.pop() {
        let is_heavy = weights[run.clone()].iter().sum::<u64>() > limit;
        match (run.start + 1..run.end).min_by_key(|at| (is_between_light_files(*at), ranks[*at])) {
            Some(cut) if is_heavy => runs.extend([cut..run.end, run.start..cut]),
            _ => parts.push(run),
        }
    }
    parts
}

fn rank_path(path: &str) -> u64 {
    u64::from_le_bytes(blake3::hash(path.as_bytes()).as_bytes().first_chunk().copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn file(name: usize, size: u64) -> SourceFile {
        SourceFile { path: format!("/{name}.html"), location: <_>::default(), size, hash: [0; 32] }
    }

    /// The first path and the number of files of each part.
    fn describe_parts(files: &[SourceFile]) -> HashSet<(String, usize)> {
        split_files(files).into_iter().map(|part| (files[part.start].path.clone(), part.len())).collect()
    }

    #[test]
    fn an_added_or_removed_file_changes_less_than_a_hundredth_of_a_large_site() {
        let files: Vec<_> = (0..20_000).map(|name| file(name, 9_500)).collect();
        let before = describe_parts(&files);
        assert!(before.iter().all(|(_, count)| *count <= files.len() / 128));

        for at in [0, 7_000, 13_000, 19_999] {
            let mut added = files.clone();
            added.insert(at, file(20_000 + at, 9_500));
            let mut removed = files.clone();
            removed.remove(at);
            for changed in [added, removed] {
                let sent: usize = describe_parts(&changed).difference(&before).map(|(_, count)| count).sum();
                assert!(sent < files.len() / 100, "{at}: {sent}");
            }
        }
    }

    #[test]
    fn parts_cover_all_files_in_order_and_are_bounded() {
        for (count, large_every) in [(0, 1), (1, 1), (50, 99), (5_000, 99), (5_000, 30), (5_000, 1)] {
            let size = |name: usize| if name % large_every == large_every - 1 { 3 << 20 } else { 100 };
            let files: Vec<_> = (0..count).map(|name| file(name, size(name))).collect();
            let parts = split_files(&files);
            assert!(parts.len() <= MAX_PARTS && (parts.len() == 1) == (count <= 50), "{count}: {}", parts.len());
            assert!(parts.into_iter().flatten().eq(0..count));
        }
    }
}
